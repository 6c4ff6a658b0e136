//! The examples below the help texts of the commands about queues.

pub(crate) const QUEUE: &str = "\
Examples:
  mqctl queue list
  mqctl queue peek jobs workers --state dead
  mqctl queue redrive jobs workers

A queue is a topic that a group consumes by record: each goes to one consumer, and comes again until it is settled. \
The first consumer creates the queue, for example mqctl consume jobs --queue workers.";

pub(crate) const LIST: &str = "\
Examples:
  mqctl queue list
  mqctl queue list jobs
  mqctl queue list -o json

OLDEST is the age of the oldest record that is ready or locked. A dash: none, or unknown.";

pub(crate) const DESCRIBE: &str = "\
Examples:
  mqctl queue describe jobs workers
  mqctl queue describe jobs -o wide
  mqctl queue describe jobs workers -o json

FIRST is the oldest offset that is not settled. TRIMMED counts records that the log has lost before they were settled. \
DELIVERED, REDELIVERED and DISCARDED count since the partition's leader was elected.";

pub(crate) const PEEK: &str = "\
Examples:
  mqctl queue peek jobs workers
  mqctl queue peek jobs workers --state dead -n 100
  mqctl queue peek jobs workers -p 2 --from 1000 -o json

FAILED counts the attempts that have failed. Tables show the beginning of each value, JSON shows all.";

pub(crate) const ALTER: &str = "\
Examples:
  mqctl queue alter jobs workers --set lock.ms=300000 --set attempts.max=10
  mqctl queue alter jobs auditors --set start=latest
  mqctl queue alter jobs workers --unset lock.ms";

pub(crate) const REDRIVE: &str = "\
Examples:
  mqctl queue redrive jobs workers
  mqctl queue redrive jobs workers -p 2 --offset 17,18
  mqctl queue redrive jobs workers -o json

The records get all their attempts again. mqctl queue peek --state dead lists them.";

pub(crate) const TAKE_OVER: &str = "\
Examples:
  mqctl queue take-over jobs
  mqctl queue take-over jobs workers
  mqctl queue take-over jobs workers -o json

Dead letters move with the rights of the user who chose where they go, and pause when that user lacks one.
Look at the target first, with mqctl queue describe: whoever may read it gets the dead letters.";

pub(crate) const CANCEL: &str = "\
Examples:
  mqctl queue cancel jobs workers --offset 17
  mqctl queue cancel jobs workers -p 2 --offset 17,18
  mqctl queue cancel jobs workers --offset 17 -o json

A consumer that holds such a record already is not stopped.";

pub(crate) const PURGE: &str = "\
Examples:
  mqctl queue purge jobs workers --dry-run
  mqctl queue purge jobs workers --yes
  mqctl queue purge jobs workers --dead --yes

Records that consumers hold stay. Other queues and readers of the topic are not affected.";

pub(crate) const DELETE: &str = "\
Examples:
  mqctl queue delete jobs workers --dry-run
  mqctl queue delete jobs workers
  mqctl queue delete jobs workers --yes -o json

Its consumers get an error. One that starts later creates the queue anew, and gets all records that the topic still \
has. A topic that an AMQP client has created by declaring its queue (group amqp) is deleted with the queue.";

pub(crate) const EXPLAIN: &str = "\
Examples:
  mqctl explain queue jobs workers
  mqctl explain queue jobs
  mqctl explain queue jobs workers -o json

A topic with cleanup.policy=acked keeps its log from the oldest record that one of its queues has not settled.";

pub(crate) const BENCH: &str = "\
Examples:
  mqctl bench queue bench --create --partitions 1
  mqctl bench queue bench --rate 2000 --for 30s
  mqctl bench queue bench --records 1000000 --record-size 100B -o json

The bench makes a queue of its own, and deletes it at the end; the records stay in the topic. A record counts when the \
consumer's ack is durable, and \"end to end\" is the time until then. Without --rate, that time is mostly spent in the \
backlog. Each record is verified, and none may be missing.";

pub(crate) const RECALL: &str = "\
Examples:
  mqctl queue recall reminders --offset 7
  mqctl queue recall reminders -p 2 --offset 7
  mqctl queue recall reminders --offset 7 -o json

A record can be recalled until it is due. Readers of the log still see it.";
