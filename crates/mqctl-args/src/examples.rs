//! The examples below the help texts: three commands each, which a test parses.

pub(crate) mod access;
pub(crate) mod backup;
pub(crate) mod connection;
pub(crate) mod exchange;
pub(crate) mod job;
pub(crate) mod queue;
pub(crate) mod schedule;
pub(crate) mod search;
pub(crate) mod standby;
pub(crate) mod stats;
pub(crate) mod transaction;
pub(crate) mod vhost;

pub(crate) const TOPIC: &str = "\
Examples:
  mqctl topic create orders --partitions 3 --config retention.ms=1d
  mqctl topic describe orders
  mqctl topic delete orders --dry-run";

pub(crate) const PRODUCE: &str = "\
Examples:
  mqctl produce orders 'one order' 'another' -k customer-7 -H source=shop
  mqctl produce orders --file orders.tsv --text -f '%k\\t%v\\n' -z zstd
  mqctl consume orders -o start:end -f json | mqctl produce copy -f json

Input format: %v value, %k key, %p partition, %h headers (a=1,b=2), %d timestamp (as TIME in consume -o), each up to \
the text after it; \\n \\r \\t \\\\ \\0 \\xHH as in C. json: one object per line, with \
\"value\" and, optionally, \"key\", \"headers\", \"timestamp_ms\" and \"partition\". A line with \"topic\" or \"offset\" is a \
copy, which is partitioned by its key unless -p or --keep-partitions is given. Headers are an object, such as \
{\"a\":\"1\"}, or a list as consume prints it.";

pub(crate) const CONSUME: &str = "\
Examples:
  mqctl consume orders -g billing
  mqctl consume orders -o start:end -f '%p/%o %k=%v\\n'
  mqctl consume orders payments -o @-1h -n 10 --output json

Format: %t topic, %p partition, %o offset, %k key, %v value, %h headers, %H with AMQP headers unpacked, %% a percent \
sign; \\n \\r \\t \\\\ \\0 \\xHH as in C. Times are in ms since 1970: %d is the timestamp set by the producer, and %a \
is the append time, which -o @TIME uses. %a requires a lookup per record, so it is slow for many records.

The command of --exec gets the variables MQ_TOPIC, MQ_PARTITION, MQ_OFFSET, MQ_TIMESTAMP_MS and MQ_KEY (unset if the \
key is null, contains a zero byte or exceeds 32 KiB), and from a queue MQ_ATTEMPT, MQ_FENCE_EPOCH and MQ_FENCE_NUMBER. \
In a queue, exit status 65 rejects the record, and any other failure retries it. A group member stops at the first \
failure. With -n, mqctl exits with 1 if any command has failed.";

pub(crate) const MIRROR: &str = "\
Examples:
  mqctl mirror --from kafka://kafka1:9092,kafka2:9092 --dry-run
  mqctl mirror --from kafka://kafka1:9092 --follow
  mqctl mirror --from kafka://kafka1:9093 --from-ca ca.crt --from-user mirror orders payments

Each committed record is copied once, with its offset, key, timestamp and headers. After an \
interruption, run the same command to resume; progress is stored in the group mqctl-mirror. No other client may write \
to the topics in mq during the copy. Groups resume at their first unread record, unless they have members in mq or \
their offsets have changed there. To migrate, stop the Kafka producers and consumers, run this once more without \
--follow, and start them on mq.";

pub(crate) const CLUSTER: &str = "\
Examples:
  mqctl cluster info
  mqctl cluster health -w
  mqctl cluster drain 2 --dry-run";

pub(crate) const PARTITION: &str = "\
Examples:
  mqctl partition list --under-replicated
  mqctl partition move orders/0 --to 2,3,4
  mqctl partition transfer orders/0 --to 2";

pub(crate) const PARTITION_MOVE: &str = "\
Examples:
  mqctl partition move orders/0 --to 2,3,4 --dry-run
  mqctl partition move orders/0 --to 2,3,4
  mqctl partition move orders/0 --to 4,2,3 --no-wait

The partition remains available for reads and writes. The old replicas are kept until the new ones have caught up.";

pub(crate) const PARTITION_RECOVER: &str = "\
Examples:
  mqctl partition recover orders/0 --dry-run
  mqctl partition recover orders/0
  mqctl partition recover orders/0 --give-up --yes

The partition resumes from the surviving replica with the longest log, and new records reuse the offsets of lost \
ones. If the missing brokers can return with their data, wait for them. Otherwise make sure that they are stopped.";

pub(crate) const PARTITION_TRANSFER: &str = "\
Examples:
  mqctl partition transfer orders/0
  mqctl partition transfer orders/0 --to 2
  mqctl partition transfer orders/0 --to 2 --dry-run -o json

The transfer lasts until the next election. To set the preferred leader, list it first in mqctl partition move.";

pub(crate) const EXPLAIN: &str = "\
Examples:
  mqctl explain partition orders/0
  mqctl explain partition orders/0 -o json
  mqctl explain partition orders/0 --brokers 10.0.0.7:9650";

pub(crate) const PARTITION_LIST: &str = "\
Examples:
  mqctl partition list
  mqctl partition list orders --moving
  mqctl partition list --leaderless --under-replicated -o json";

pub(crate) const LOG: &str = "\
Examples:
  mqctl log verify ./mq-data
  mqctl log dump ./mq-data --quorum 1024
  mqctl log verify ./mq-data -o json";

pub(crate) const BENCH: &str = "\
Examples:
  mqctl bench produce bench --create --partitions 4
  mqctl bench consume bench
  mqctl bench e2e bench --rate 2000 --for 30s";

pub(crate) const BENCH_PRODUCE: &str = "\
Examples:
  mqctl bench produce bench --create --partitions 4 --connections 4
  mqctl bench produce bench --records 1000000 --record-size 100B -z zstd --payload text
  mqctl bench produce bench --for 1m --rate 5000 --linger 0ms -o json

The records stay in the topic; mqctl topic delete bench removes them. Throughput counts acknowledged \
records and the bytes of their values; 1 MB is 1000000 bytes.";

pub(crate) const BENCH_CONSUME: &str = "\
Examples:
  mqctl bench consume bench
  mqctl bench consume bench --connections 4 -o json
  mqctl bench consume bench --from end --for 30s

Records sent by mqctl bench are checked for corruption, loss, duplication and reordering.";

pub(crate) const BENCH_END_TO_END: &str = "\
Examples:
  mqctl bench e2e bench --create
  mqctl bench e2e bench --rate 10000 --for 1m --record-size 200B
  mqctl bench e2e bench --rate 1 --records 100 -o json";

pub(crate) const GENERATE: &str = "\
Examples:
  mqctl generate certs certs --brokers mq1,mq2,mq3
  mqctl generate certs certs --clients billing
  mqctl generate completion bash > /etc/bash_completion.d/mqctl";

pub(crate) const COMPLETION: &str = "\
Examples:
  mqctl generate completion bash > /etc/bash_completion.d/mqctl
  mqctl generate completion zsh > \"${fpath[1]}/_mqctl\"
  mqctl generate completion fish > ~/.config/fish/completions/mqctl.fish";

pub(crate) const MAN: &str = "\
Examples:
  mqctl generate man ~/.local/share/man/man1
  mqctl generate man /usr/local/share/man/man1
  mqctl generate man ./man";

pub(crate) const HEALTHCHECK: &str = "\
Examples:
  mqctl healthcheck
  mqctl healthcheck --timeout 1s -o json
  mqctl healthcheck --brokers 10.0.0.7:9650";

pub const ROOT: &str = "\
Examples:
  mqctl topic create orders --partitions 3
  echo hello | mqctl produce orders
  mqctl consume orders -o start:end -f '%p/%o %v\\n'

Exit codes: 0 done, 1 an error, 2 a usage error, 3 or 4 a difference in apply --check, 10 not healthy.";

pub(crate) const VERSION: &str = "\
Examples:
  mqctl version
  mqctl version -o json
  mqctl --version";

pub(crate) const TOPIC_CREATE: &str = "\
Examples:
  mqctl topic create orders
  mqctl topic create orders payments --partitions 6
  mqctl topic create orders --if-not-exists --config retention.ms=1d";

pub(crate) const TOPIC_LIST: &str = "\
Examples:
  mqctl topic list
  mqctl topic list --pattern 'orders-.*'
  mqctl topic list -o json";

pub(crate) const TOPIC_DESCRIBE: &str = "\
Examples:
  mqctl topic describe orders
  mqctl topic describe orders -o wide
  mqctl topic describe orders -o json";

pub(crate) const TOPIC_ALTER: &str = "\
Examples:
  mqctl topic alter orders --set retention.ms=1d
  mqctl topic alter orders --unset retention.ms
  mqctl topic alter orders --partitions 12 --dry-run";

pub(crate) const TOPIC_DEFAULTS: &str = "\
Examples:
  mqctl topic defaults
  mqctl topic defaults --set max.message.bytes=10MiB --dry-run
  mqctl topic defaults --unset retention.ms";

pub(crate) const TOPIC_DELETE: &str = "\
Examples:
  mqctl topic delete orders --dry-run
  mqctl topic delete orders --yes
  mqctl topic delete orders --purge --yes";

pub(crate) const TOPIC_TRIM: &str = "\
Examples:
  mqctl topic trim orders --to @-7d --dry-run
  mqctl topic trim orders --to end --yes
  mqctl topic trim orders --to 1000 --partition 0 --yes";

pub(crate) const TRASH: &str = "\
Examples:
  mqctl topic trash list
  mqctl topic trash restore orders
  mqctl topic trash purge orders --yes";

pub(crate) const TRASH_LIST: &str = "\
Examples:
  mqctl topic trash list
  mqctl topic trash list -o wide
  mqctl topic trash list -o json";

pub(crate) const TRASH_RESTORE: &str = "\
Examples:
  mqctl topic trash restore orders
  mqctl topic trash restore 6f9c2d1e-0b7a-4c53-9a51-3f2b8d7e6c10
  mqctl topic trash restore orders -o json";

pub(crate) const TRASH_PURGE: &str = "\
Examples:
  mqctl topic trash purge orders --dry-run
  mqctl topic trash purge orders --yes
  mqctl topic trash purge 6f9c2d1e-0b7a-4c53-9a51-3f2b8d7e6c10 --yes";

pub(crate) const CLUSTER_INFO: &str = "\
Examples:
  mqctl cluster info
  mqctl cluster info -o wide
  mqctl cluster info -o json";

pub(crate) const CLUSTER_HEALTH: &str = "\
Examples:
  mqctl cluster health
  mqctl cluster health -w
  mqctl cluster health -o json";

pub(crate) const CLUSTER_CAN_STOP: &str = "\
Examples:
  mqctl cluster can-stop 2
  mqctl cluster can-stop 2 --wait 10m
  mqctl --local /var/lib/mq cluster can-stop --self -o json

Only exit code 0 means that the broker can be stopped. Quorums configured with one or two voters become unavailable \
when it stops; they are listed, but do not fail the check. The check reserves nothing, so check one broker at a time.";

pub(crate) const CLUSTER_DISKS: &str = "\
Examples:
  mqctl cluster disks
  mqctl cluster disks 2 --partitions -n 20
  mqctl cluster disks -o json

TOTAL and FREE refer to the file system. A broker rejects records when less than RESERVE is free. LOGS is the size of \
the log entries, excluding indexes, snapshots and preallocated space.";

pub(crate) const DEBUG_BUNDLE: &str = "\
Examples:
  mqctl debug bundle
  mqctl debug bundle --file incident.json --timeout 2m
  mqctl --local /var/lib/mq debug bundle

The file is JSON. It contains no passwords, tokens, keys or records, but does contain topic, group and user names and \
client addresses. Failed and denied requests are listed under \"problems\".";

pub(crate) const CLUSTER_BROKERS: &str = "\
Examples:
  mqctl cluster brokers
  mqctl cluster brokers -o wide
  mqctl cluster brokers -o json";

pub(crate) const CLUSTER_DRAIN: &str = "\
Examples:
  mqctl cluster drain 2 --dry-run
  mqctl cluster drain 2
  mqctl cluster drain --self --leaders-only --timeout 20s

A broker remains drained across restarts until you run mqctl cluster undrain.";

pub(crate) const CLUSTER_UNDRAIN: &str = "\
Examples:
  mqctl cluster undrain 2
  mqctl cluster undrain 2 --dry-run
  mqctl cluster undrain --self --leaders-only --brokers 10.0.0.7:9650";

pub(crate) const CLUSTER_REMOVE: &str = "\
Examples:
  mqctl cluster remove 2 --dry-run
  mqctl cluster remove 2
  mqctl cluster remove 2 --yes --no-wait

Drain a running broker first. The replicas of a broker that is down are copied from the others.";

pub(crate) const CLUSTER_REBALANCE: &str = "\
Examples:
  mqctl cluster rebalance --dry-run
  mqctl cluster rebalance
  mqctl cluster rebalance --timeout 6h -o json";

pub(crate) const CLUSTER_RAISE_LEVEL: &str = "\
Examples:
  mqctl cluster raise-level --dry-run
  mqctl cluster raise-level
  mqctl cluster raise-level --yes

Upgrade all brokers first, one at a time. Until the level is raised, each can be rolled back to its old version.";

pub(crate) const LOG_DUMP: &str = "\
Examples:
  mqctl log dump ./mq-data
  mqctl log dump ./mq-data --quorum 1024 -o json
  mqctl log dump ./mq-data --records --topic orders | mqctl produce orders -f json --keep-partitions";

pub(crate) const LOG_VERIFY: &str = "\
Examples:
  mqctl log verify ./mq-data
  mqctl log verify ./mq-data --quorum 1024
  mqctl log verify ./mq-data -o json";

pub(crate) const LOG_REPAIR: &str = "\
Examples:
  mqctl log repair ./mq-data --dry-run
  mqctl log repair ./mq-data
  mqctl log repair ./mq-data --yes -o json

Nothing is deleted: truncated data stays in the old files, or is moved to quarantine/ in the data directory, which \
you may empty later. Exit codes: 0 no problems remain, 10 a problem was not repaired.";

pub(crate) const GROUP: &str = "\
Examples:
  mqctl group list
  mqctl group describe billing
  mqctl group seek billing --to @-1h --dry-run";

pub(crate) const GROUP_LIST: &str = "\
Examples:
  mqctl group list
  mqctl group list --pattern 'bill.*' -o wide
  mqctl group list -o json";

pub(crate) const GROUP_DESCRIBE: &str = "\
Examples:
  mqctl group describe billing
  mqctl group describe billing -o wide
  mqctl group describe billing -o json

LAG is the number of uncommitted records, and BEHIND is the age of the oldest one. A dash means none or unknown.";

pub(crate) const GROUP_SEEK: &str = "\
Examples:
  mqctl group seek billing --to earliest --dry-run
  mqctl group seek billing --to @2026-01-31T12:00 --topic orders
  mqctl group seek billing --by 1 --topic orders --partition 3

Stop the members first. Without --dry-run the offsets are reset immediately; mqctl group undo reverts the change.";

pub(crate) const GROUP_HISTORY: &str = "\
Examples:
  mqctl group history billing
  mqctl group history billing orders/3 -n 10
  mqctl group history billing -o json

Consecutive commits are shown as one change. To revert to the state before a change, seek to its FROM offset.";

pub(crate) const GROUP_UNDO: &str = "\
Examples:
  mqctl group undo billing --dry-run
  mqctl group undo billing
  mqctl group undo billing -o json

Commits made since the seek are also reverted. An undo is itself a seek, so a second undo reverts the first.";

pub(crate) const GROUP_REMOVE_MEMBER: &str = "\
Examples:
  mqctl group remove-member billing worker-2 --dry-run
  mqctl group remove-member billing worker-2
  mqctl group remove-member billing worker-2 -o json

Records that the member has not committed are consumed again. A member that is still running rejoins the group.";

pub(crate) const GROUP_DELETE: &str = "\
Examples:
  mqctl group delete billing --dry-run
  mqctl group delete billing
  mqctl group delete billing --yes -o json";

pub(crate) const EXPLAIN_GROUP: &str = "\
Examples:
  mqctl explain group billing
  mqctl explain group billing -o wide
  mqctl explain group billing -o json";

pub(crate) const APPLY: &str = "\
Examples:
  mqctl apply cluster.toml --dry-run
  mqctl apply cluster.toml --prune --yes -o json
  mqctl apply cluster.toml --check

Nothing changes unless the whole file is valid. A principal that the file names loses the roles, ACLs and quota that \
the file lacks. Objects that are not in the file are reported and kept. A change that can delete records, such as a \
shorter retention, needs confirmation.";

pub(crate) const EXPORT: &str = "\
Examples:
  mqctl export
  mqctl export cluster.toml
  mqctl --local mq-data export cluster.toml

Passwords are not exported. For AMQP exchanges and queues, use mqctl definitions export.";
