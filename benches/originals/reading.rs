//! Consumers: `mqctl bench`, Kafka's `ConsumerPerformance`, and a program that copies in transactions.

use crate::java::last_numbers;
use crate::pair::{LARGE_BATCHES, PARTITIONS_COUNT, Pair};
use crate::turns::{Records, Round, cpu_times, rates};
use anyhow::{Context, Result};
use mq_benches::report::Entry;
use rustix::fs::{Advice, fadvise};
use std::fs::{self, File};
use std::path::Path;

pub(crate) fn by_mqctl(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let records = Records::new(pair.run, 1_500_000);
    pair.create_topic("read", 1)?;
    pair.mqctl_produces("read", records)?; // so that each record is verified
    pair.java_produces(&pair.kafka, "read", records, LARGE_BATCHES)?;
    let ours = || pair.mqctl_bench("consume read", records);
    let [mq, kafka] = pair.by_turns([&ours, &|| pair.java_consumes(&pair.kafka, "read", records)])?;
    entry.rows.extend(rates(("mq", &mq), ("Kafka", &kafka), Some(4.0)));
    Ok(())
}

pub(crate) fn from_disk(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let records = fill(pair, "cold", 1, 1_000_000)?;
    let [mq, kafka] = pair.on_both(|side| {
        drop_cached(&side.dir)?;
        pair.java_consumes(side, "cold", records)
    })?;
    entry.rows.extend(rates(("mq", &mq), ("Kafka", &kafka), None));
    entry.rows.extend(cpu_times(("mq", &mq), ("Kafka", &kafka), Some(1.0)));
    Ok(())
}

pub(crate) fn copying(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let records = fill(pair, "source", PARTITIONS_COUNT, 200_000)?;
    pair.create_topic("copy", PARTITIONS_COUNT)?;
    let [mq, kafka] = pair.on_both(|side| {
        Round::of(&side.processes, records, || {
            let printed = pair.java.run(&format!("Copy {} source copy {}", side.address, records.count))?;
            last_numbers(&printed).pop().context("Copy has printed no rate")
        })
    })?;
    entry.rows.extend(rates(("mq", &mq), ("Kafka", &kafka), Some(1.5)));
    entry.rows.extend(cpu_times(("mq", &mq), ("Kafka", &kafka), None));
    Ok(())
}

fn fill(pair: &Pair, topic: &str, partitions_count: u32, records_count: usize) -> Result<Records> {
    let records = Records::new(pair.run, records_count);
    pair.create_topic(topic, partitions_count)?;
    for side in [&pair.mq, &pair.kafka] {
        pair.java_produces(side, topic, records, LARGE_BATCHES)?;
    }
    Ok(records)
}

/// Drops all files below a directory from the page cache. The broker may delete some meanwhile.
fn drop_cached(dir: &Path) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            drop_cached(&path)?;
        } else if let Ok(file) = File::open(path) {
            fadvise(file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
