//! The client through its public interface, against a fake broker (`peer`) or a real one (`broker`).

mod broker;
mod messages;
// The tests of mqctl include this file too.
#[path = "../peer/mod.rs"]
mod peer;

mod admin;
mod calls_and_reading;
mod consuming;
mod consuming_and_sending;
mod failover;
mod handlers;
mod jobs;
mod keyed;
mod order;
mod partitioner;
mod processing;
mod producing;
mod queues;
mod reading;
mod topics;
mod unreachable;
