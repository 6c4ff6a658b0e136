//! Compares state files with a cluster, applies and exports them. Their syntax is in `mq-notation`. The broker checks the
//! permissions, and makes the changes.
//!
//! Reading order: `place` and `report` (the findings of a check), `import` (the steps of a checked file), `state`.
//! `mq-management` turns RabbitMQ's definitions into the same report and steps.

mod import;
mod place;
mod report;
mod state;

pub use import::{Import, Step, catch_up_as_administrator, on_own_thread};
pub use place::Place;
pub use report::Report;
pub use state::{StateOptions, change_topic, check_state, delete_user, export_state, put_user};
