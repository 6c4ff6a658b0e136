//! The tests of an authority without a broker around it.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

mod audit;
mod downloads;
mod fixture;
mod logins;
mod provider;
mod quotas;
mod rules;
mod sasl;
mod tickets;
mod tokens;
