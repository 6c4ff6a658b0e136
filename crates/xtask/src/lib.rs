//! The checks and chores of the repository: the commands of `cargo xtask`.
//!
//! This is a library only so that tests can feed each check with bad input. Nothing here is part of a broker.

mod cargo;
pub mod changes;
pub mod chaos;
pub mod chart;
mod compose;
pub mod console;
mod demo;
pub mod dist;
pub mod fuzz;
pub mod gate;
mod installs;
pub mod layers;
pub mod lint;
pub mod long;
pub mod mutants;
pub mod mutate;
pub mod outcome;
pub mod search;
pub mod soak;
mod static_build;
pub mod steps;
pub mod test_runner;
pub mod tidy;
mod variant;
pub mod watch;
