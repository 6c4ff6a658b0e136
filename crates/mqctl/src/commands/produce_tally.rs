//! Counts what became of the records of `mqctl produce`, and prints the report: stored, not stored, or unknown.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use mq_client::{Ack, ClientError, Delivery, Stored, v1};
use tokio::sync::mpsc;

use crate::{
    json::{MissingRecords, Produced, ProducedPartition, known},
    output::{counted, print_message},
    session::Session,
};

/// The most records sent whose acks were not processed yet.
pub(super) const DELIVERIES_MAX: usize = 65_536;

/// The most failures printed for people; JSON output has all of them.
const REASONS_SHOWN_MAX: usize = 10;
/// The most partitions that the summary names; JSON output has all of them.
const PARTITIONS_SHOWN_MAX: usize = 8;

/// A record that was sent and not yet acknowledged.
pub(super) struct SentRecord {
    /// The record's number in the input, from 1.
    pub(super) number: u64,
    pub(super) delivery: Delivery,
    pub(super) size_bytes: usize,
}

/// Why `produce` stopped sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopReason {
    /// All of the input was sent.
    EndOfInput,
    /// A record was not acknowledged.
    DeliveryFailed,
    /// The user pressed ctrl-C.
    Interrupted,
}

/// The counters, shared by the task that collects acks and the one that reports.
#[derive(Clone)]
pub(super) struct SharedTally(Arc<Mutex<Tally>>);

/// How many records have an outcome.
pub(super) struct Progress {
    /// Records that were acknowledged or have failed.
    pub(super) completed: u64,
    /// Records that were sent and have no outcome yet.
    pub(super) pending: u64,
}

#[derive(Default)]
struct Tally {
    verbose: bool,
    sent: u64,
    acknowledged: u64,
    bytes: u64,
    missing: Vec<MissingRecords>,
    topic: String,
    partitions: BTreeMap<i32, ProducedPartition>,
}

/// Awaits the ack of each record in turn. After the first failure the queue takes no more records; those already in it
/// are still awaited.
pub(super) async fn collect_acks(mut queue: mpsc::Receiver<SentRecord>, tally: SharedTally) {
    while let Some(sent) = queue.recv().await {
        if !tally.await_ack(sent).await {
            queue.close();
        }
    }
}

impl SharedTally {
    pub(super) fn new(topic: &str, verbose: bool) -> SharedTally {
        SharedTally(Arc::new(Mutex::new(Tally { verbose, topic: topic.to_owned(), ..Tally::default() })))
    }

    fn lock(&self) -> MutexGuard<'_, Tally> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts one more record as sent, and returns its number in the input, from 1.
    pub(super) fn count_sent(&self) -> u64 {
        let mut tally = self.lock();
        tally.sent += 1;
        tally.sent
    }

    /// Awaits and counts the outcome of a record. Returns whether it was acknowledged.
    pub(super) async fn await_ack(&self, sent: SentRecord) -> bool {
        let SentRecord { number, delivery, size_bytes } = sent;
        match delivery.await {
            Ok(ack) => {
                self.lock().acknowledge(ack, size_bytes);
                true
            }
            Err(error) => {
                self.lock().add_failure(number, &error);
                false
            }
        }
    }

    /// Counts the records of one call that has stored them all. `sizes` has the size of each, in bytes.
    pub(super) fn count_stored(&self, stored: &Stored, sizes: &[usize]) {
        let mut tally = self.lock();
        for ((&partition, &offset), &size_bytes) in stored.partitions.iter().zip(&stored.offsets).zip(sizes) {
            tally.sent += 1;
            tally.acknowledge(
                Ack { partition, offset, durability: v1::Durability::MajorityFsync },
                size_bytes,
            );
        }
    }

    /// How many records have an outcome.
    pub(super) fn progress(&self) -> Progress {
        let tally = self.lock();
        let completed = tally.acknowledged + tally.missing_count(|_| true);
        Progress { completed, pending: tally.sent - completed }
    }

    /// Whether any record that was sent is not acknowledged.
    pub(super) fn has_unacknowledged(&self) -> bool {
        let tally = self.lock();
        tally.acknowledged < tally.sent
    }

    /// Prints the report: for people on stderr and, if asked for, as JSON on stdout.
    pub(super) fn report(&self, session: &Session, ended: &anyhow::Result<StopReason>) -> anyhow::Result<()> {
        let mut tally = self.lock();
        tally.missing.sort_by_key(|missing| missing.first_record);
        session.say(&tally.summary());
        let sent = tally.sent;
        match ended {
            Ok(StopReason::Interrupted) => {
                session.say(&format!("interrupted after record {sent} of the input"));
            }
            Ok(StopReason::DeliveryFailed) | Err(_) if sent > 0 => {
                session.say(&format!("stopped after record {sent} of the input"));
            }
            _ => {}
        }
        for missing in tally.missing.iter().take(REASONS_SHOWN_MAX) {
            print_message(&format!("mqctl: {}: {}", missing.records(), missing.error));
        }
        let rest = tally.missing.len().saturating_sub(REASONS_SHOWN_MAX);
        if rest > 0 {
            print_message(&format!("mqctl: and {rest} times more; -o json names all records"));
        }
        if let Err(error) = ended {
            print_message(&format!("mqctl: {error:#}"));
        }
        session.output.print_json(&tally.produced(ended))
    }
}

impl Tally {
    fn acknowledge(&mut self, ack: Ack, size_bytes: usize) {
        self.acknowledged += 1;
        self.bytes += size_bytes as u64; // usize is at most 64 bits wide
        let Ack { partition, offset, durability } = ack;
        let entry = self.partitions.entry(partition).or_insert(ProducedPartition {
            partition,
            records: 0,
            first_offset: known(offset),
            last_offset: known(offset),
        });
        entry.records += 1;
        entry.first_offset = entry.first_offset.min(known(offset));
        entry.last_offset = entry.last_offset.max(known(offset));
        if self.verbose {
            let at = known(offset).map_or("an unknown offset".to_owned(), |offset| offset.to_string());
            let level = durability.as_str_name().trim_start_matches("DURABILITY_").to_lowercase();
            print_message(&format!("{}/{partition} @ {at} {level}", self.topic));
        }
    }

    /// Merges a failure into the previous one if their records are adjacent and the errors equal: they were in one
    /// batch.
    fn add_failure(&mut self, number: u64, error: &ClientError) {
        let (unknown, error) = (error.outcome_unknown(), error.to_string());
        match self.missing.last_mut() {
            Some(last)
                if last.last_record + 1 == number && last.unknown == unknown && last.error == error =>
            {
                last.last_record = number;
            }
            _ => self.missing.push(MissingRecords {
                first_record: number,
                last_record: number,
                unknown,
                error,
            }),
        }
    }

    /// Records that were certainly not stored.
    fn failed(&self) -> u64 {
        self.missing_count(|missing| !missing.unknown)
    }

    fn missing_count(&self, is_counted: impl Fn(&MissingRecords) -> bool) -> u64 {
        let counted = self.missing.iter().filter(|missing| is_counted(missing));
        counted.map(|missing| missing.last_record - missing.first_record + 1).sum()
    }

    /// Records that may have been stored: those without an answer, and those whose error leaves it open.
    fn unknown(&self) -> u64 {
        self.sent - self.acknowledged - self.failed()
    }

    fn summary(&self) -> String {
        let ranges = self.partitions.values().map(|entry| {
            let offsets = match (entry.first_offset, entry.last_offset) {
                (Some(first), Some(last)) if first == last => format!("offset {first}"),
                (Some(first), Some(last)) => format!("offsets {first}-{last}"),
                _ => counted(entry.records, "record"),
            };
            format!("partition {}: {offsets}", entry.partition)
        });
        let ranges: Vec<String> = ranges.collect();
        let (records, bytes) = (counted(self.acknowledged, "record"), counted(self.bytes, "byte"));
        let mut summary = format!("{records}, {bytes} to {}", self.topic);
        if ranges.len() > PARTITIONS_SHOWN_MAX {
            summary += &format!(" ({} partitions; -o json has their offsets)", ranges.len());
        } else if !ranges.is_empty() {
            summary += &format!(" ({})", ranges.join("; "));
        }
        if self.failed() > 0 {
            summary += &format!("; {} not stored", self.failed());
        }
        if self.unknown() > 0 {
            summary += &format!("; {} sent, but whether stored is unknown", self.unknown());
        }
        summary
    }

    fn produced(&self, ended: &anyhow::Result<StopReason>) -> Produced {
        let partitions = self.partitions.values().map(|entry| ProducedPartition { ..*entry });
        Produced {
            topic: self.topic.clone(),
            records: self.acknowledged,
            bytes: self.bytes,
            failed: self.failed(),
            unknown: self.unknown(),
            partitions: partitions.collect(),
            missing: self.missing.clone(),
            stopped_after_record: (!matches!(ended, Ok(StopReason::EndOfInput))).then_some(self.sent),
            error: ended.as_ref().err().map(|error| format!("{error:#}")),
        }
    }
}

#[cfg(test)]
mod tests;
