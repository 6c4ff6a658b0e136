//! The findings about a broker's memory.

use crate::health::finding::{Finding, Severity, broker_subject};
use crate::memory::{MemoryPool, Reading};
use mq_model::pressure::StateKind;
use mq_types::{BrokerId, FindingCode};
use std::cmp::Reverse;

/// How many uses of memory a message names.
const USES_NAMED_COUNT: usize = 4;
/// An alarm may last only a second, so health reports it for this long after it was raised, in ms.
const ALARM_REMEMBERED_MS: i64 = 60_000;

pub(super) fn findings(broker: BrokerId, memory: &MemoryPool) -> Vec<Finding> {
    let reading = memory.reading();
    let finding = |severity, code, message| {
        Finding::new(severity, code, broker_subject(broker), format!("it {message}"))
    };

    let alarm = reading.alarm_raised_at_ms.and_then(|at_ms| {
        let found = if reading.is_alarmed() {
            finding(Severity::Error, FindingCode::MemoryAlarm, alarm_message(memory, &reading))
        } else if (crate::wall_ms() - at_ms).abs() < ALARM_REMEMBERED_MS {
            let message = format!(
                "has blocked producers for lack of memory within the last minute; {}",
                largest_uses(memory, &reading)
            );
            finding(Severity::Warning, FindingCode::MemoryAlarm, message)
        } else {
            return None;
        };
        Some(found.since(Some(at_ms)))
    });
    let full = state_messages(memory, &reading)
        .map(|message| finding(Severity::Warning, FindingCode::StateFull, message));
    alarm.into_iter().chain(full).collect()
}

/// The present problems, each as the predicate of a sentence about the broker.
pub(crate) fn problems(memory: &MemoryPool) -> Vec<String> {
    let reading = memory.reading();
    let alarm = reading.is_alarmed().then(|| alarm_message(memory, &reading));
    alarm.into_iter().chain(state_messages(memory, &reading)).collect()
}

fn alarm_message(memory: &MemoryPool, reading: &Reading) -> String {
    format!(
        "uses {} of its memory limit of {}, so producers are blocked until that falls below {}; {}; reduce these, or raise \
         limits.memory_bytes_max",
        mib(reading.measured_bytes().unwrap_or(0)),
        mib(memory.limit().size_bytes().unwrap_or(0)),
        mib(memory.limit().alarm_bytes()),
        largest_uses(memory, reading)
    )
}

fn state_messages(memory: &MemoryPool, reading: &Reading) -> impl Iterator<Item = String> {
    let total_bytes = memory.limit().state_limits().total_bytes;
    StateKind::ALL.into_iter().filter(|kind| reading.pressure.is_full(*kind)).map(move |kind| {
        format!(
            "has no memory for more {}: they take {}, and all stored state takes {} of {}; {}, or raise \
             limits.memory_bytes_max",
            kind.description(),
            mib(reading.state[kind]),
            mib(reading.state.total()),
            mib(total_bytes),
            kind.advice()
        )
    })
}

fn largest_uses(memory: &MemoryPool, reading: &Reading) -> String {
    let mut uses =
        Vec::from_iter(memory.usage().into_iter().map(|(label, bytes)| (label.replace('_', " "), bytes)));
    uses.extend(StateKind::ALL.map(|kind| (kind.description().to_owned(), reading.state[kind])));

    let footprint = reading.footprint.unwrap_or_default();
    let counted_bytes: usize = uses.iter().map(|(_, bytes)| bytes).sum();
    let other_bytes = (footprint.heap_bytes as usize).saturating_sub(counted_bytes);
    uses.push(("connections and other memory".to_owned(), other_bytes));
    uses.push(("socket buffers".to_owned(), footprint.socket_bytes as usize));

    uses.retain(|(_, bytes)| *bytes >= 1 << 20);
    uses.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let named = uses.iter().take(USES_NAMED_COUNT).map(|(name, bytes)| format!("{name} ({})", mib(*bytes)));
    format!("the largest uses are {}", Vec::from_iter(named).join(", "))
}

fn mib(bytes: usize) -> String {
    format!("{} MiB", bytes >> 20)
}
