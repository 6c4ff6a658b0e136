//! The tests of `mqctl`, in one program: each further one would cost the time to link it.

// What the tests run, and what they run it against.
mod broker;
mod data_directory;
mod kafka;
#[path = "../../../mq-client/tests/peer/mod.rs"]
mod peer;
mod program;

mod against_a_peer;
mod bench;
mod bench_reading;
mod bench_sending;
mod bundle;
mod cluster;
mod command_line;
mod connections;
mod consume;
mod disks;
mod endpoints;
mod exchanges;
mod formats;
mod groups;
mod jobs;
mod json_shapes;
mod log;
mod log_repair;
mod mirror;
mod operating;
mod produce;
mod queues;
mod saved_input;
mod schedules;
#[cfg(target_os = "linux")]
mod search;
mod settling;
mod terminal;
mod topics;
mod transactions;
mod typed_input;
