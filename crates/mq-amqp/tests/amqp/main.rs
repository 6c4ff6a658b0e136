//! The AMQP port of brokers in this process, frame by frame.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

mod acting_users;
mod alarm;
mod arguments;
mod client;
mod cluster;
mod connections;
mod consuming;
mod dead_letters;
mod delays;
mod exclusive;
mod hosts;
mod isolation;
mod logins;
mod memory;
mod namesakes;
mod permissions;
mod prefetch;
mod publishing;
mod replies;
mod rules;
mod running;
mod shares;
mod transactions;
mod trash;
mod user_ids;

pub(crate) use mq_testkit::within;
