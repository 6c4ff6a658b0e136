//! The examples below the help texts of the commands about queues.

pub(crate) const QUEUE: &str = "\
Examples:
  mqctl queue list
  mqctl queue peek jobs workers --state dead
  mqctl queue redrive jobs workers

A queue distributes a topic's records among a group's consumers. Each record goes to one consumer, and is redelivered \
until it is settled. The first consumer creates the queue, for example mqctl consume jobs --queue workers.";

pub(crate) const LIST: &str = "\
Examples:
  mqctl queue list
  mqctl queue list jobs
  mqctl queue list -o json

OLDEST is the age of the oldest record that is ready or locked. A dash means none or unknown.";

pub(crate) const DESCRIBE: &str = "\
Examples:
  mqctl queue describe jobs workers
  mqctl queue describe jobs -o wide
  mqctl queue describe jobs workers -o json

FIRST is the oldest unsettled offset. TRIMMED counts records deleted from the log before they were settled. \
DELIVERED, REDELIVERED and DISCARDED are counted since the partition's leader was elected.";

pub(crate) const PEEK: &str = "\
Examples:
  mqctl queue peek jobs workers
  mqctl queue peek jobs workers --state dead -n 100
  mqctl queue peek jobs workers -p 2 --from 1000 -o json

FAILED is the number of failed delivery attempts. Tables truncate long values; JSON shows them in full.";

pub(crate) const ALTER: &str = "\
Examples:
  mqctl queue alter jobs workers --set lock.ms=300000 --set attempts.max=10
  mqctl queue alter jobs auditors --set start=latest
  mqctl queue alter jobs workers --unset lock.ms";

pub(crate) const PAUSE: &str = "\
Examples:
  mqctl queue pause jobs
  mqctl queue pause jobs workers
  mqctl queue pause jobs workers --for 30s

Producers can still send, and TTLs and length limits still apply. --for does not shorten a pause without an end.";

pub(crate) const RESUME: &str = "\
Examples:
  mqctl queue resume jobs
  mqctl queue resume jobs workers
  mqctl queue resume jobs workers -o json";

pub(crate) const REASONS: &str = "\
Examples:
  mqctl queue reasons jobs
  mqctl queue reasons jobs workers
  mqctl queue reasons jobs workers -o json

To act on one row, pass its --cause and --reason to mqctl queue peek, redrive or purge --dead.";

pub(crate) const REDRIVE: &str = "\
Examples:
  mqctl queue redrive jobs workers
  mqctl queue redrive jobs workers -p 2 --offset 17,18
  mqctl queue redrive jobs workers --reason timeout -o json

Redriving resets the records' attempt counts. To list dead letters, run mqctl queue peek --state dead.
To list recently discarded records, run mqctl explain queue.";

pub(crate) const RELEASE: &str = "\
Examples:
  mqctl queue release jobs workers -p 2 --offset 17,18
  mqctl queue release jobs workers --dry-run
  mqctl queue release jobs workers --yes -o json

Without --offset, all locks are released after confirmation. A client library signals the handler of such a record, \
but the record may still be processed twice. To list locks, run mqctl queue peek --state locked.";

pub(crate) const TAKE_OVER: &str = "\
Examples:
  mqctl queue take-over jobs
  mqctl queue take-over jobs workers
  mqctl queue take-over jobs workers -o json

Dead letters are forwarded with the permissions of the user who set their target, and forwarding pauses if that user \
lacks a permission. Check the target first with mqctl queue describe: anyone who can read it can read the dead \
letters.";

pub(crate) const CANCEL: &str = "\
Examples:
  mqctl queue cancel jobs workers --offset 17
  mqctl queue cancel jobs workers -p 2 --offset 17,18
  mqctl queue cancel jobs workers --offset 17 -o json

A client library signals the handler of a cancelled record. Other consumers are not interrupted.";

pub(crate) const PURGE: &str = "\
Examples:
  mqctl queue purge jobs workers --dry-run
  mqctl queue purge jobs workers --yes
  mqctl queue purge jobs workers --dead --yes

Locked records are not purged. Other queues and consumers of the topic are not affected.";

pub(crate) const DELETE: &str = "\
Examples:
  mqctl queue delete jobs workers --dry-run
  mqctl queue delete jobs workers
  mqctl queue delete jobs workers --yes -o json

The queue's consumers receive an error. A consumer that starts later recreates the queue, and receives all records \
still in the topic. A topic created by an AMQP queue declaration (group amqp) is deleted with the queue.";

pub(crate) const EXPLAIN: &str = "\
Examples:
  mqctl explain queue jobs workers
  mqctl explain queue jobs
  mqctl explain queue jobs workers -o json

Unless a retention limit is set, a topic keeps its log from the oldest record that a queue has not settled.";

pub(crate) const BENCH: &str = "\
Examples:
  mqctl bench queue bench --create --partitions 1
  mqctl bench queue bench --rate 2000 --for 30s
  mqctl bench queue bench --records 1000000 --record-size 100B -o json

The benchmark creates its own queue and deletes it afterwards; the records stay in the topic. A record is counted \
when its acknowledgement is durable, and \"end to end\" is the latency up to that point. Without --rate, most of that \
time is spent in the backlog. Every record is verified, and none may be missing.";

pub(crate) const RECALL: &str = "\
Examples:
  mqctl queue recall reminders --offset 7
  mqctl queue recall reminders -p 2 --offset 7
  mqctl queue recall reminders --offset 7 -o json

A record can be recalled until it is due. Readers of the log still see it.";
