//! The checks and chores of the repository: the commands of `cargo xtask`.
//!
//! This is a library only so that tests can feed each check with bad input. Nothing here is part of a broker.

pub mod background;
pub mod chaos;
pub mod dist;
pub mod fuzz;
pub mod layers;
pub mod long;
pub mod mutants;
pub mod mutate;
pub mod steps;
pub mod tidy;
mod variant;
