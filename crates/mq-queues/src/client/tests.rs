//! Tests of the clients, by their requests and outcomes.

mod acks;
mod publisher;
mod shared_credit;
