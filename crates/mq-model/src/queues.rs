//! What can be asked about a queue, the replies, and what is stored of its records. The rules are in `mq-queues`.

mod dead_path;
mod discards;
mod jobs;
mod reply;
mod request;
mod status;

pub use crate::store::queues::queue_command::Change;
pub use crate::store::queues::reply::Reply;
pub use crate::store::queues::request::Operation;
pub use crate::store::queues::{
    Ack, Acknowledge, Borrow, Cause, ConditionalAction, ConditionalChange, ConsumerId, ConsumerSummary,
    Death, DeathFilter, Deferral, Delivery, Discard, DiscardCause, DiscardHistory, DiscardRecords, Discards,
    Ending, Failures, FoundJob, FoundJobs, Item, JobChange, JobName, JobQuery, JobRef, JobResult, JobState,
    JobStatus, JobStatuses, KeptLock, KeptLocks, KeyRest, KeyRests, Loan, LoanId, LossCause, LostLock,
    Member, NewJob, NewJobs, OffsetRange, Offsets, Peek, Peeked, Prefetch, PrefetchChange, Presence,
    Progress, ProvisionalRollback, Pull, Pulled, QueueCommand, QueueCommands, Recall, ReplacedJobs, Request,
    Resolve, Role, RunningJob, Selection, Session, Status, StoredJob, StoredOutcome, Summary, Token, Tokens,
    Totals, TtlChange, TtlPeriod, Verdict,
};
pub use dead_path::{DEAD_PATH_HEADER, DeadPath};
pub use jobs::{JOB_ID_HEADER, JOBS, PROGRESS_BYTES_MAX, RESULT_BYTES_MAX};
pub use mq_queue_filter::{Condition, TEXT_BYTES_MAX as FILTER_BYTES_MAX};
pub use mq_types::queue_header::{DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER};
pub use reply::ACK_AGE_BOUNDS_MS;
pub use request::{IDLE_WAIT_MS_MAX, LEASE_MS, PEEK_ITEMS_MAX, PULL_WAIT_MS_MAX};

use crate::Feature;
use mq_types::Level;

/// The header of a record that was appended again, with the offset of its original.
pub const COPY_OF_HEADER: &str = "mq-copy-of";

/// The header of such a copy that says when its original was appended: ms since the Unix epoch, in decimal digits.
pub const APPENDED_AT_HEADER: &str = "mq-appended-at";

/// [`mq_types::Batch::mark_as_copy`]. An older broker would show the copies to readers of the log.
pub const HIDDEN_COPIES: Feature = Feature { name: "a copy that only queues read", level: Level::SIXTEENTH };

/// [`Verdict::Postpone`]. An older leader would take the unknown verdict for a renewal.
pub const POSTPONEMENT: Feature = Feature { name: "postponing a record", level: Level::SIXTEENTH };
