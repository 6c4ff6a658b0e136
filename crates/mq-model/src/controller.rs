//! What can be asked of the controller, and its replies. The rules are in `mq-controller`.

mod changes;
mod request;
mod request_wire;
mod restore;

pub use crate::store::controller::archive_change::Action as ArchiveAction;
pub use crate::store::controller::queue_change::Action as QueueAction;
pub use crate::store::controller::step_change::Action as StepAction;
pub use crate::store::controller::{
    AddCompanion, ArchiveChange, Backups, BeginStep, ClosedQueue, ClosedTopic, Configure, DamageChange,
    Declare, FinishRestore, FollowedTopic, Forget, NewClaim, NewGaps, QueueChange, Recopy, RecoverPartition,
    StepChange,
};
pub use request::{Move, Reply, Request};
pub use restore::RestoredPartition;
