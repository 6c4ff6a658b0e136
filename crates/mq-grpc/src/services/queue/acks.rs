//! The acks of one request: checks them, sorts them by partition, and reports those that have failed.

use crate::services::group::messages::not_negative;
use crate::status::{item_error, rejected};
use mq_broker::LockOrigin;
use mq_broker::api::{Error, invalid};
use mq_broker::queues::{Ack, JobResult, RESULT_BYTES_MAX, Token, Verdict};
use mq_broker::{BrokerSession, QueuePartition, TopicPartition};
use mq_proto::v1;
use std::collections::BTreeMap;

/// The most lock tokens in one request. A result that repeats all of them stays below the 4 MiB that clients accept.
const TOKENS_MAX_COUNT: usize = 10_000;
/// How much of the reason for a rejection goes to the leader, in characters. The leader keeps no more.
pub(super) const REASON_CHARS_MAX: usize = 200;
/// The memory of one lock token, from its request to its result, in bytes.
const TOKEN_HELD_BYTES: usize = 128;
/// The memory of an ack besides its tokens, or of its failure, in bytes.
const ACK_HELD_BYTES: usize = 2 << 10;
/// A job's result is held by its consumer, by the request to the leader, and by the entry.
const RESULT_COPIES_COUNT: usize = 3;

/// The acks of a request by partition, in their order.
#[derive(Default)]
pub(super) struct Acks(pub(super) BTreeMap<LockOrigin, Vec<Ack>>);

impl Acks {
    pub(super) fn parse(given: &[v1::Ack]) -> Result<Acks, Error> {
        let mut acks = Acks::default();
        acks.append(given).map(|()| acks)
    }

    /// Adds the acks of a later request. Consecutive acks of a partition with the same action become one.
    pub(super) fn append(&mut self, given: &[v1::Ack]) -> Result<(), Error> {
        let count: usize = given.iter().map(|ack| ack.lock_tokens.len()).sum();
        if count > TOKENS_MAX_COUNT {
            let problem =
                format!("there are {count}; expected {TOKENS_MAX_COUNT} at most: send several requests");
            return Err(invalid("lock_tokens", problem));
        }

        // All acks are checked first, so that a request that is refused has done nothing.
        let checked = given.iter().map(check).collect::<Result<Vec<_>, Error>>()?;
        for ((action, tokens), v1::Ack { result, .. }) in checked.into_iter().zip(given) {
            for (origin, token) in tokens {
                let acks = self.0.entry(origin).or_default();
                if !acks.last().is_some_and(|last| has_same_action(last, &action)) {
                    acks.push(action.clone());
                }
                let last = acks.last_mut().expect("there is an ack with this action");
                last.tokens.push(token);
                // One byte more tells the leader that the result is too large.
                let value =
                    result.as_ref().map(|value| value[..value.len().min(RESULT_BYTES_MAX + 1)].to_vec());
                last.results.extend(value.map(|value| JobResult { token, value }));
            }
        }
        Ok(())
    }

    /// The memory that the acks take until their result is sent, in bytes.
    pub(super) fn held_bytes(&self) -> usize {
        let held_bytes = |ack: &Ack| {
            ACK_HELD_BYTES
                + (ack.tokens.len() + ack.results.len()) * TOKEN_HELD_BYTES
                + ack.results_bytes() * RESULT_COPIES_COUNT
        };
        self.0.values().flatten().map(held_bytes).sum()
    }
}

/// The action of an ack, and its tokens.
fn check(ack: &v1::Ack) -> Result<(Ack, Vec<(LockOrigin, Token)>), Error> {
    let verdict = verdict(ack.action)?;
    if ack.delay_ms() > 0 && !matches!(verdict, Verdict::Release | Verdict::Renew) {
        let problem =
            "only RELEASE and RENEW take it; to have a record delivered later, use POSTPONE with postpone_ms";
        return Err(invalid("delay_ms", problem));
    }
    if ack.postpone_ms != 0 && verdict != Verdict::Postpone {
        return Err(invalid("postpone_ms", "only POSTPONE takes it; RELEASE and RENEW take delay_ms"));
    }
    if ack.result.is_some() && (verdict != Verdict::Accept || ack.lock_tokens.len() != 1) {
        return Err(invalid("result", "only ACCEPT with one lock token takes it"));
    }

    let action = Ack {
        delay_ms: ack.delay_ms.map(|delay_ms| not_negative("delay_ms", delay_ms)).transpose()?,
        postpone_ms: not_negative("postpone_ms", ack.postpone_ms)?,
        reason: ack.reason.chars().take(REASON_CHARS_MAX).collect(),
        ..Ack::new(verdict, Vec::new())
    };
    let tokens = ack.lock_tokens.iter().map(|bytes| LockOrigin::decode(bytes));
    Ok((action, tokens.collect::<Result<_, _>>()?))
}

fn has_same_action(one: &Ack, other: &Ack) -> bool {
    (one.verdict, one.delay_ms, one.postpone_ms, &one.reason)
        == (other.verdict, other.delay_ms, other.postpone_ms, &other.reason)
}

fn verdict(action: i32) -> Result<Verdict, Error> {
    match v1::AckAction::try_from(action) {
        Ok(v1::AckAction::Accept) => Ok(Verdict::Accept),
        Ok(v1::AckAction::Release) => Ok(Verdict::Release),
        Ok(v1::AckAction::Reject) => Ok(Verdict::Reject),
        Ok(v1::AckAction::Renew) => Ok(Verdict::Renew),
        Ok(v1::AckAction::Return) => Ok(Verdict::Return),
        Ok(v1::AckAction::Postpone) => Ok(Verdict::Postpone),
        Ok(v1::AckAction::Unspecified) | Err(_) => Err(invalid(
            "action",
            "it is missing or unknown; set ACCEPT, RELEASE, REJECT, RENEW, RETURN or POSTPONE",
        )),
    }
}

/// The partition that a lock token of this group comes from.
pub(in crate::services) fn resolve(
    broker: &BrokerSession,
    group: &str,
    origin: LockOrigin,
) -> Result<QueuePartition, Error> {
    let LockOrigin { topic, queue: queue_id, partition } = origin;
    let find = || {
        let by_id =
            TopicPartition { topic: String::new(), topic_id: Some(topic), partition: partition.into() };
        let queue = broker.queues().find(&broker.resolve_without_metrics(&by_id)?.topic.name, group)?;
        if queue.id != queue_id {
            let problem = "they belong to another group, or to a queue that was deleted since".to_owned();
            return Err(invalid("lock_tokens", problem));
        }
        queue.partition(partition.into())
    };
    find().map_err(|error| rejected(broker, error))
}

/// What to tell the client about acks of these tokens, if not all of them count. `outcome` has the lost tokens.
pub(super) fn failure(
    origin: LockOrigin,
    tokens: Vec<Token>,
    outcome: Result<Vec<Token>, Error>,
) -> Option<v1::AckFailure> {
    let (failed, error) = match outcome {
        Ok(lost) if lost.is_empty() => return None,
        Ok(lost) => (lost, Error::LockLost),
        Err(error) => (tokens, error),
    };
    let lock_tokens = origin.encode(failed.into_iter()).collect();
    Some(v1::AckFailure { lock_tokens, error: Some(item_error(&error)) })
}
