//! The protocol between brokers, by its bytes and its decisions.

mod admission;
mod authentication;
mod condition;
mod frames;
mod inquiry;
mod outbox;
mod recovery;
