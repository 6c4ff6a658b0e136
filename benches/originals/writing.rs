//! Producers: `mqctl bench` and Kafka's `ProducerPerformance`.

use crate::pair::{LARGE_BATCHES, PARTITIONS_COUNT, Pair};
use crate::turns::{Records, Round, cpu_times, rates};
use anyhow::Result;
use mq_benches::client::reserved;
use mq_benches::report::Entry;
use std::io::Write;
use std::time::Instant;

/// How many records a plain write has, which makes 4 MiB.
const PLAIN_WRITE_RECORDS_COUNT: usize = 4_096;

pub(crate) fn large_records(pair: &Pair, entry: &mut Entry) -> Result<()> {
    pair.create_topic("large", 1)?;
    let many = Records::new(pair.run, 1_000_000);
    let [mq, plain, kafka] =
        pair.by_turns([&|| pair.mqctl_produces("large", many), &|| write_plain_file(pair, many), &|| {
            pair.java_produces(&pair.kafka, "large", Records::new(pair.run, 400_000), LARGE_BATCHES)
        }])?;
    let [_, limit] = rates(("mq", &mq), ("write + fdatasync, 4 MiB", &plain), Some(0.9));
    entry.rows.extend(rates(("mq", &mq), ("Kafka", &kafka), None));
    entry.rows.push(limit);
    Ok(())
}

/// The file stays: a disk may be slow for a while after a deletion.
pub(crate) fn write_plain_file(pair: &Pair, records: Records) -> Result<Round> {
    let bytes =
        Vec::from_iter(rand::random_iter::<u8>().take(records.size_bytes)).repeat(PLAIN_WRITE_RECORDS_COUNT);
    let writes_count = records.count / PLAIN_WRITE_RECORDS_COUNT;
    let path = pair.mq.dir.join(format!("plain-{}", rand::random::<u64>()));
    let mut file = reserved(&path, (writes_count * bytes.len()) as u64)?;
    Round::of(&[], records, || {
        let began = Instant::now();
        for _ in 0..writes_count {
            file.write_all(&bytes)?;
            file.sync_data()?;
        }
        Ok((writes_count * PLAIN_WRITE_RECORDS_COUNT) as f64 / began.elapsed().as_secs_f64())
    })
}

pub(crate) fn small_records(pair: &Pair, entry: &mut Entry) -> Result<()> {
    pair.create_topic("small", 1)?;
    let records = |count| Records { size_bytes: 100, ..Records::new(pair.run, count) };
    let [mq, kafka] = pair.by_turns([&|| pair.mqctl_produces("small", records(10_000_000)), &|| {
        pair.java_produces(&pair.kafka, "small", records(2_500_000), LARGE_BATCHES)
    }])?;
    entry.rows.extend(rates(("mq", &mq), ("Kafka", &kafka), Some(12.0)));
    Ok(())
}

pub(crate) fn java_defaults(pair: &Pair, entry: &mut Entry) -> Result<()> {
    pair.create_topic("defaults", PARTITIONS_COUNT)?;
    let records = Records::new(pair.run, 120_000);
    let [mq, kafka, unawaited] = pair.by_turns([
        &|| pair.java_produces(&pair.mq, "defaults", records, ""),
        &|| pair.java_produces(&pair.kafka, "defaults", records, ""),
        &|| pair.java_produces(&pair.mq, "defaults", records, "acks=0"),
    ])?;
    let [_, limit] = rates(("mq", &mq), ("mq with acks=0", &unawaited), None);
    entry.rows.extend(rates(("mq", &mq), ("Kafka", &kafka), Some(4.0)));
    entry.rows.push(limit);
    entry.rows.extend(cpu_times(("mq", &mq), ("Kafka", &kafka), None));
    Ok(())
}

pub(crate) fn large_batches(pair: &Pair, entry: &mut Entry, java_ratio_max: f64) -> Result<()> {
    pair.create_topic("batches", PARTITIONS_COUNT)?;
    let java = |side| pair.java_produces(side, "batches", Records::new(pair.run, 250_000), LARGE_BATCHES);
    let mqctl = || pair.mqctl_produces("batches", Records::new(pair.run, 600_000));
    let [mq, kafka, native] = pair.by_turns([&|| java(&pair.mq), &|| java(&pair.kafka), &mqctl])?;
    entry.rows.extend(rates(("mq, Java", &mq), ("Kafka", &kafka), None));
    entry.rows.extend(cpu_times(("mq, Java", &mq), ("Kafka", &kafka), Some(java_ratio_max)));
    entry.rows.extend(cpu_times(("mq, mqctl", &native), ("Kafka", &kafka), Some(0.25)));
    Ok(())
}
