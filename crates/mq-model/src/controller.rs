//! What can be asked of the controller, and its replies. The rules are in `mq-controller`.

mod changes;
mod request;
mod request_wire;
mod restore;

pub use crate::store::controller::archive_change::Action as ArchiveAction;
pub use crate::store::controller::queue_change::Action as QueueAction;
pub use crate::store::controller::{
    AddCompanion, ArchiveChange, Backups, ClosedQueue, ClosedTopic, Configure, DamageChange, Declare,
    FinishRestore, Forget, NewClaim, NewGaps, QueueChange, RecoverPartition,
};
pub use request::{BALANCED_BYTES, Move, Reply, Request};
pub use restore::RestoredPartition;
