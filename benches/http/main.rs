//! Measures the HTTP API beside gRPC, and searches beside a producer. The README of the benchmarks explains the figures.

mod records;
mod search;

use anyhow::Result;
use mq_benches::bench;
use mq_benches::cluster::{Measure, measure_each};

/// The allocator of the broker. That of glibc is several times slower with large messages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const TOPIC: &str = "orders";
const RECORD_BYTES: usize = 1 << 10;

const MEASUREMENTS: [(&str, Measure); 3] =
    [("single records", records::single), ("batches", records::batches), ("search", search::measure)];

fn main() -> Result<()> {
    bench::main("http", |run| measure_each(run, 1, &MEASUREMENTS))
}

/// An order as JSON of [`RECORD_BYTES`], with some sixty fields.
fn order(number: usize) -> String {
    let items = Vec::from_iter((0..15).map(|item| {
        format!(
            r#"{{"sku":"s-{:06}","name":"green tea","count":2,"price":12.5}}"#,
            (number + item) % 1_000_000
        )
    }));
    format!(
        "{:RECORD_BYTES$}",
        format!(r#"{{"id":{number},"items":[{}],"total":{}}}"#, items.join(","), number % 500)
    )
}
