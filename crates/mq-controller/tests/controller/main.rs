//! Tests of the controller without an engine around it: requests, commands, the image and their bytes.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

mod access;
mod acting_users;
mod assignments;
mod balance;
mod commands;
mod coordinators;
mod cuts;
mod formats;
mod group_configs;
mod identifiers;
mod images;
mod log;
mod machine;
mod operations;
mod operator;
mod placement;
mod policies;
mod properties;
mod recovery;
mod requests;
mod schedules;
mod second_level;
mod shares;
mod topic_config;
mod topic_defaults;
