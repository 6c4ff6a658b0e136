//! Makes writes durable, a round at a time. `round` has the steps and their order; the other files serve single steps.

pub(crate) mod allocate;
pub(crate) mod appender;
pub(crate) mod cached_tail;
pub(crate) mod deleted_replicas;
pub(crate) mod merge;
pub(crate) mod round;
pub(crate) mod state_change;
pub(crate) mod sync_plan;
pub(crate) mod write_plan;
