//! Measures what security costs: the check of a rule, TLS, logins, and how soon a change of rules is in force.
//!
//! The README of the benchmarks explains the figures.

mod authority;
mod logins;
mod rules;
mod secured;
mod traffic;

use anyhow::Result;
use mq_benches::bench;
use mq_benches::cluster::{BROKERS, Measure, measure_each};

/// The allocator of the broker. That of glibc is several times slower with large messages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const TOPIC: &str = "orders";
/// The password of every user.
const PASSWORD: &str = "correct horse battery";

const ON_ONE_BROKER: [(&str, Measure); 3] = [
    ("TLS, one broker", traffic::measure),
    ("handshakes", logins::handshakes),
    ("1,000 logins at once", logins::wave),
];
const ON_THREE_BROKERS: [(&str, Measure); 2] =
    [("TLS, three brokers", traffic::measure), ("a removed rule", rules::removal)];

fn main() -> Result<()> {
    bench::main("security", |run| {
        let mut entries = authority::measure(run)?;
        entries.extend(measure_each(run, 1, &ON_ONE_BROKER)?);
        entries.extend(measure_each(run, BROKERS, &ON_THREE_BROKERS)?);
        Ok(entries)
    })
}
