//! A coordinator's requests and replies in backups and restores. The types are their own wire format, and part of backups.

pub use crate::store::groups::{HeldCommits, HoldCommits, SavedGroup, SavedGroups};
