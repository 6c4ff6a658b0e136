//! RabbitMQ's definitions and management API. This crate only translates. `mq-exchanges` and the
//! broker check the permissions, and make the changes.
//!
//! Reading order: `tables` and `fields` (JSON's values), `objects` and `users` (what both a file and a route describe),
//! `definitions`, `api`.

pub mod api;
pub mod definitions;
mod fields;
mod lossy_bindings;
mod objects;
mod properties;
mod tables;
mod topic_permissions;
mod users;

pub use properties::parse_properties;
pub use tables::{parse_table, table_text};
