//! Waits for records, and for transient errors to pass. A reader holds no memory meanwhile.

use super::cursor::{Cursor, MemoryWait, Read};
use super::encoder::Encoder;
use crate::BrokerSession;
use crate::api::Error;
use crate::responses::{ResponsePermit, ResponseShare};
use futures::stream::{FuturesUnordered, StreamExt};
use mq_auth::Meter;
use mq_node::{RETRY_PAUSE, jittered};
use mq_types::ErrorReason;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// For how long a stream hides the transient errors of a partition. Longer than a failover.
const STALL_MAX: Duration = Duration::from_secs(5);

/// Whether a stream tries again without telling its client of the error. NOT_LEADER comes only to clients that have
/// asked for it, see [`BrokerSession::without_forwarding`].
pub fn is_transient(error: &Error) -> bool {
    error.reason().retriable() && error.reason() != ErrorReason::NotLeader
}

/// Since when all reads of a partition have failed.
#[derive(Default)]
pub(crate) struct Stall(Option<Instant>);

impl Stall {
    /// Notes the result of a read, and returns whether it is an error to retry without telling the client. An error that
    /// lasts is not hidden: another broker may be able to reach the leader.
    pub(crate) fn hides<T>(&mut self, read: &Result<T, Error>, now: Instant) -> bool {
        if read.as_ref().is_err_and(is_transient) {
            return self.is_brief(now);
        }
        self.0 = None;
        false
    }

    /// Notes a failed read, and returns whether the stall has only just begun.
    pub(super) fn is_brief(&mut self, now: Instant) -> bool {
        now - *self.0.get_or_insert(now) < STALL_MAX
    }
}

/// Waits until one of the partitions has records at its cursor, or has otherwise changed; at most `wait`.
///
/// # Errors
/// As for [`BrokerSession::readable_after`], with the index of the cursor.
pub async fn try_wait_for_any(
    broker: &BrokerSession,
    cursors: Vec<&Cursor>,
    wait: Duration,
) -> Result<(), (usize, Error)> {
    let mut at_hand = Vec::new();
    let mut at_hand_indexes = Vec::new();
    let mut waits = FuturesUnordered::new();
    for (index, cursor) in cursors.into_iter().enumerate() {
        if cursor.is_at_hand {
            at_hand.push((&cursor.partition, cursor.offset()));
            at_hand_indexes.push(index);
            continue;
        }
        waits.push(async move {
            broker.prefetch(&cursor.partition, cursor.offset()).await;
            broker
                .readable_after(&cursor.partition, cursor.offset(), wait)
                .await
                .map_err(|error| (index, error))
        });
    }

    tokio::select! {
        biased;
        waited = broker.any_readable_after(&at_hand), if !at_hand.is_empty() => {
            waited.map_err(|(number, error)| (at_hand_indexes[number], error))
        }
        Some(waited) = waits.next() => waited,
        () = sleep(wait) => Ok(()),
    }
}

/// The same as [`try_wait_for_any`], but an error is left to the next read, after a pause.
pub async fn wait_for_any(broker: &BrokerSession, cursors: Vec<&Cursor>, wait: Duration) {
    if Box::pin(try_wait_for_any(broker, cursors, wait)).await.is_err() {
        sleep(wait.min(jittered(RETRY_PAUSE))).await;
    }
}

/// Reads one partition as soon as it has records, or else at the deadline.
///
/// # Errors
/// As for [`Cursor::read_with_permit`]. Transient errors are retried for some seconds.
pub async fn long_poll(
    broker: &BrokerSession,
    memory: &Arc<ResponseShare>,
    mut cursor: Cursor,
    encoder: &mut dyn Encoder,
    bytes_max: usize,
    deadline: Instant,
) -> Result<(Read, ResponsePermit), Error> {
    let mut stall = Stall::default();
    loop {
        cursor.check_cuts(broker)?;
        let is_due = Instant::now() >= deadline;
        if is_due || !cursor.is_at_end(broker) {
            broker.wait_for_quota(Meter::BytesOut).await;
            // Boxed, so that a poll takes little memory while it waits.
            let read =
                Box::pin(cursor.read_with_permit(broker, memory, MemoryWait::InTime, encoder, bytes_max))
                    .await;
            if stall.hides(&read, Instant::now()) && !is_due {
                sleep(jittered(RETRY_PAUSE)).await;
                continue;
            }
            let (read, permit) = read?;
            if is_due || read.cursor.next > cursor.next {
                return Ok((read, permit));
            }
        }
        wait_for_any(broker, vec![&cursor], deadline.saturating_duration_since(Instant::now())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_are_hidden_until_they_have_lasted_five_seconds() {
        let mut stall = Stall::default();
        let start = Instant::now();
        let failed = Err(Error::NoLeader { retry_after_ms: 1 });
        let hidden = [(0, &failed), (4, &Ok(())), (6, &failed), (10, &failed), (11, &failed)]
            .map(|(seconds, read)| stall.hides(read, start + Duration::from_secs(seconds)));
        assert_eq!(hidden, [true, false, true, true, false]);
    }
}
