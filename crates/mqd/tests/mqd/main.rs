//! `mqd` seen from outside: its configuration, its demo, and its life as a process.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

mod config_run;
mod configuration;
mod demo;
mod drop_in;
mod image;
mod launch;
mod memory;
mod open_files;
mod pauses;
mod peer_port;
mod process;
mod web_pages;
