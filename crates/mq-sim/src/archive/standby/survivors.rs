//! The primary's producers reconnect to the promoted cluster with their ids and sequences, and write beside new producers.
//! Some have got their ids after the last backup.
//!
//! | rule | |
//! |---|---|
//! | I1 | Every batch that the promoted cluster acknowledges is stored. |
//! | I2 | The promoted cluster gives out no producer id that the primary has given out. |
//! | I3 | Each partition continues in a higher term than its original has had, so fencing tokens keep rising. |

use super::Pair;
use crate::clients::Sequences;
use crate::time::EPOCH_WALL_MS;
use crate::{payload, sometimes};
use futures::FutureExt;
use futures::future::BoxFuture;
use mq_checker::history;
use mq_model::api::{Acks, Error, Outcome, Produce, Reply, Request};
use mq_model::controller;
use mq_types::batch::{Offer, ProducerIdentity, Provenance};
use mq_types::{Offset, QuorumId};
use std::ops::Range;

/// How many new producers begin, and how many of the primary's first ids and of its last ones continue.
const PRODUCERS_COUNT: usize = 4;
/// How many partitions they write to.
const PARTITIONS_COUNT_MAX: usize = 2;
/// A new producer writes more records than an old one has, so that it would pass that one's sequence if it had its id.
const NEW_RECORDS_COUNT_MAX: u64 = 200;
const OLD_RECORDS_COUNT: u64 = 2;
/// In the history, the producers of the primary have lower numbers.
const FIRST_WRITER: u32 = 1 << 20;

/// One batch, which its producer repeats until it is acknowledged.
struct Write {
    quorum: QuorumId,
    identity: ProducerIdentity,
    values: Vec<Vec<u8>>,
    /// As on the Kafka port, a batch may resume its producer once its sequence has been refused.
    offer: Option<Offer>,
}

impl Write {
    fn new(writer: usize, quorum: QuorumId, identity: ProducerIdentity, records_count: u64) -> Write {
        let producer = history::Producer { run: 0, id: FIRST_WRITER + writer as u32, epoch: 0 };
        let values = (0..records_count).map(|number| payload::value(producer, number, 20)).collect();
        Write { quorum, identity, values, offer: None }
    }

    fn request(&self) -> Request {
        let batch = payload::batch(&self.values, EPOCH_WALL_MS, Some(self.identity));
        let batch = batch.with_provenance(Provenance { offer: self.offer, ..Provenance::default() });
        Request::Produce(Produce {
            quorum: self.quorum,
            batch,
            acks: Acks::Majority,
            expected_next_offset: None,
        })
    }
}

/// A request on its way, with the broker and the incarnation of the process that has sent it.
type Pending = (usize, crate::event_queue::Incarnation, BoxFuture<'static, Outcome>);

impl Pair<'_> {
    /// Checks I1 to I3. The faults must have ended.
    pub(super) fn continue_clients(&mut self) -> Result<(), String> {
        let copies = self.copies();
        self.check_terms(&copies)?;

        let all_old = self.primary.clients.producer_sequences();
        let mut old = all_old.clone();
        if old.len() > 2 * PRODUCERS_COUNT {
            old.drain(PRODUCERS_COUNT..old.len() - PRODUCERS_COUNT);
        }
        let blocks = self.take_producer_ids()?;

        let is_used = |(from, _): &(QuorumId, QuorumId)| old.iter().any(|it| it.next.contains_key(from));
        for (from, to) in copies.into_iter().filter(is_used).take(PARTITIONS_COUNT_MAX) {
            self.write_side_by_side(&old, &blocks, from, to)?;
        }

        match all_old.iter().find(|old| blocks.iter().any(|ids| ids.contains(&old.producer_id))) {
            Some(old) => Err(format!("I2: producer id {} is given out again in {blocks:?}", old.producer_id)),
            None => Ok(()),
        }
    }

    /// The quorums of each partition on the primary and on the promoted cluster.
    fn copies(&self) -> Vec<(QuorumId, QuorumId)> {
        let (primary, promoted) = (self.primary.newest_image(), self.standby.newest_image());
        let mut copies = Vec::new();
        for old in primary.topics.values() {
            let new = promoted.topics.get(&self.restore.new_id(old.id));
            if let Some(new) = new.filter(|new| new.deleted_at_ms.is_none()) {
                copies.extend(
                    old.partitions.iter().zip(&new.partitions).map(|(from, to)| (from.quorum, to.quorum)),
                );
            }
        }
        copies
    }

    fn check_terms(&mut self, copies: &[(QuorumId, QuorumId)]) -> Result<(), String> {
        for (from, to) in copies {
            let old = self.primary.context.archive().judge.leaders.get(from).map(|view| view.term);
            let new = self.standby.context.archive().judge.leaders.get(to).map(|view| view.term);
            if let Some((old, new)) = old.zip(new).filter(|(old, new)| new <= old) {
                return Err(format!("I3: quorum {to} has term {new}, and its original has had term {old}"));
            }
        }
        Ok(())
    }

    fn take_producer_ids(&mut self) -> Result<Vec<Range<i64>>, String> {
        let (mut blocks, mut pending) = (Vec::new(), None);
        self.until("new producers get no ids", |pair| {
            let outcome =
                pair.ask(&mut pending, || Request::Controller(controller::Request::AllocateProducerIds));
            if let Some(Ok(Reply::Controller(controller::Reply::ProducerIds(ids)))) = outcome {
                blocks.push(ids);
            }
            Ok(blocks.len() == PRODUCERS_COUNT)
        })?;
        Ok(blocks)
    }

    /// The new producers write first, as those do that were restarted while the others were quiet.
    fn write_side_by_side(
        &mut self,
        old: &[Sequences],
        blocks: &[Range<i64>],
        from: QuorumId,
        to: QuorumId,
    ) -> Result<(), String> {
        let next_of = |old: &Sequences| old.next.get(&from).copied().unwrap_or(0);
        let count = old.iter().map(next_of).max().unwrap_or(0) + OLD_RECORDS_COUNT;
        let new = blocks.iter().enumerate().map(|(writer, ids)| {
            let identity = ProducerIdentity { id: ids.start, epoch: 0, base_sequence: 0 };
            Write::new(writer, to, identity, count.min(NEW_RECORDS_COUNT_MAX))
        });
        self.write_all(new.collect())?;

        let continued = old.iter().zip(PRODUCERS_COUNT..).map(|(old, writer)| {
            let base_sequence = next_of(old) as i32;
            let identity = ProducerIdentity { id: old.producer_id, epoch: old.epoch, base_sequence };
            Write::new(writer, to, identity, OLD_RECORDS_COUNT)
        });
        self.write_all(continued.collect())?;
        sometimes!("standby: a producer of the primary continued");
        Ok(())
    }

    fn write_all(&mut self, writes: Vec<Write>) -> Result<(), String> {
        let mut unanswered = Vec::from_iter(writes.into_iter().map(|write| (write, None)));
        self.until("a producer cannot continue", |pair| {
            for (mut write, mut pending) in std::mem::take(&mut unanswered) {
                match pair.ask(&mut pending, || write.request()) {
                    Some(Ok(Reply::Produced(produced))) => pair.check_stored(&write, produced.base_offset)?,
                    // Clients take this error for an acknowledgement.
                    Some(Err(Error::DuplicateSequence { .. })) => pair.check_stored(&write, None)?,
                    Some(Err(Error::OutOfOrderSequence { .. } | Error::UnknownProducer { .. })) => {
                        write.offer = Some(Offer::Repeated);
                        unanswered.push((write, pending));
                    }
                    _ => unanswered.push((write, pending)),
                }
            }
            Ok(unanswered.is_empty())
        })
    }

    /// Sends the request through any broker, unless it is pending. Returns its outcome once there is one.
    fn ask(&mut self, pending: &mut Option<Pending>, request: impl FnOnce() -> Request) -> Option<Outcome> {
        let Some((index, incarnation, answer)) = pending else {
            let index = self.random.below(self.standby.brokers.len() as u64) as usize;
            let broker = &mut self.standby.brokers[index];
            if broker.process.is_some() {
                *pending = Some((index, broker.incarnation, broker.shell().call(request())));
            }
            return None;
        };

        let is_process_gone = self.standby.brokers[*index].incarnation != *incarnation;
        let outcome = if is_process_gone { None } else { answer.now_or_never() };
        if is_process_gone || outcome.is_some() {
            *pending = None;
        }
        outcome
    }

    /// The judge sees each batch when it is committed, so compaction and retention hide none.
    fn check_stored(&self, write: &Write, base_offset: Option<Offset>) -> Result<(), String> {
        let sent = payload::batch(&write.values, EPOCH_WALL_MS, None);
        let contents =
            |batch| Vec::from_iter(payload::decoded(batch).map(|it| (it.key, it.value, it.headers)));
        let log = self.standby.context.history.batches().log(write.quorum);
        let is_stored = log.iter().map(|committed| &committed.batch).any(|batch| {
            batch.producer() == Some(write.identity)
                && base_offset.is_none_or(|offset| offset == batch.base_offset())
                && contents(batch) == contents(sent.batch())
        });
        if is_stored {
            return Ok(());
        }
        let Write { quorum, identity, .. } = write;
        Err(format!(
            "I1: quorum {quorum} has acknowledged {identity:?} at {base_offset:?}, and not stored it"
        ))
    }
}
