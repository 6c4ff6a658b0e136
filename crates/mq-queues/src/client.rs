//! The rules of the broker's own clients of queues: code that keeps promises about loss, duplicates and order.
//!
//! Each is a state machine without I/O. It takes the time and the outcomes of its requests, and says what to send and whom
//! to answer. The shell and the simulator run the same machines, each in a small loop of its own.

pub mod consumer;
pub mod copies;
pub mod credit;
pub mod dead_letters;
pub mod dispatcher;
pub mod half;
pub mod holder;
mod pace;
pub mod publisher;
pub mod tenure;
#[cfg(test)]
mod tests;
