//! Checks the first message of a worker's stream, and turns it into the options of a subscription.

use super::pull::record_count;
use crate::services::group::messages::not_negative;
use mq_broker::api::{Error, invalid};
use mq_broker::{Credit, LockOrigin, SubscribeOptions, WorkerOptions};
use mq_proto::v1;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The most records that one stream may hold.
const OUTSTANDING_MAX_COUNT: u64 = 65_536;
/// The most locks that a stream may take over. Records whose acks have had no result no longer count as outstanding.
const HELD_TOKENS_MAX_COUNT: usize = 2 * OUTSTANDING_MAX_COUNT as usize;
/// The hold time if neither the worker nor the queue has one, in ms.
const HOLD_DEFAULT_MS: u32 = 30 * 60_000;
/// A shorter id is unlikely to be random, and two workers with one id would take each other's locks.
const SESSION_ID_BYTES: RangeInclusive<usize> = 16..=128;

/// The options, with the upper bound as their credit.
pub(super) fn options(start: &v1::WorkStart) -> Result<SubscribeOptions, Error> {
    let worker = worker_options(start)?;

    let mut records = record_count("max_outstanding_records", start.max_outstanding_records)?;
    check_outstanding("max_outstanding_records", records)?;
    if start.max_outstanding_records == 0 {
        check_outstanding("concurrency", worker.concurrency)?;
        records = records.max(worker.concurrency);
    }
    let bytes = match not_negative("max_outstanding_bytes", start.max_outstanding_bytes)? {
        0 => Credit::UNLIMITED.bytes,
        bytes => bytes,
    };

    let lock_ms = not_negative("hold_ms", start.hold_ms)?;
    Ok(SubscribeOptions {
        credit: Credit { records, bytes },
        lock_ms,
        worker: Some(worker),
        ..SubscribeOptions::default()
    })
}

fn worker_options(start: &v1::WorkStart) -> Result<WorkerOptions, Error> {
    let id_bytes = start.session_id.len();
    let has_session = id_bytes > 0 || !start.held_lock_tokens.is_empty();
    if has_session && !SESSION_ID_BYTES.contains(&id_bytes) {
        let (least, most) = SESSION_ID_BYTES.into_inner();
        let problem = format!(
            "it has {id_bytes} bytes; expected a random text of {least} to {most} bytes, such as a UUID"
        );
        return Err(invalid("session_id", problem));
    }

    let held_count = start.held_lock_tokens.len();
    if held_count > HELD_TOKENS_MAX_COUNT {
        let problem = format!("it has {held_count} tokens; expected {HELD_TOKENS_MAX_COUNT} at most");
        return Err(invalid("held_lock_tokens", problem));
    }

    let mut held = BTreeMap::<_, Vec<_>>::new();
    // A token that is garbage fails when its ack is sent again, and must not cost the worker its session.
    for (origin, token) in start.held_lock_tokens.iter().filter_map(|bytes| LockOrigin::decode(bytes).ok()) {
        held.entry(origin).or_default().push(token);
    }

    Ok(WorkerOptions {
        concurrency: not_negative("concurrency", start.concurrency.unwrap_or(1))?,
        default_lock_ms: match not_negative("default_hold_ms", start.default_hold_ms)? {
            0 => HOLD_DEFAULT_MS,
            hold_ms => hold_ms,
        },
        session_name: has_session.then(|| start.session_id.clone()),
        stream_number: not_negative("stream_number", start.stream_number)?,
        held,
    })
}

fn check_outstanding(field: &'static str, count: u64) -> Result<(), Error> {
    if count > OUTSTANDING_MAX_COUNT {
        return Err(invalid(field, format!("it is {count}; expected {OUTSTANDING_MAX_COUNT} at most")));
    }
    Ok(())
}
