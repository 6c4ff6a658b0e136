//! The rules of the broker's own clients of coordinators. Each is a state machine without I/O, which both shells run.

pub mod attempt;
pub mod finisher;
pub mod membership;
pub mod shared;
#[cfg(test)]
mod tests;
