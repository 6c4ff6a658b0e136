//! The rules of transactional ids: who may use one, and when its transactions begin, end and time out.
//!
//! A transaction is decided by one entry of this log. The next one begins only when all markers are committed, so no
//! partition ever has two transactions of one producer.

use super::{FULL_RETRY_MS, Leader};
use crate::api::Error;
use crate::groups::command::Fact;
use crate::groups::transactions::{PARTICIPANT_BYTES, TRANSACTION_BYTES, Transaction};
use crate::groups::{
    Action, End, Ending, Endings, Enlist, Init, Marker, Producer, Reply, TransactionDescription,
    TransactionInfo, TransactionPage, TransactionPhase, TransactionRequest,
};
use TransactionPhase::{Idle, Open};
use prost::Message;
use std::ops::Bound;
use std::sync::Arc;

/// After how long without a change an idle transactional id is forgotten, in ms: Kafka's default.
const UNUSED_ID_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
/// How many transactional ids a coordinator keeps. Some programs make a new one for each transaction, and must not take
/// the memory of groups. Beyond this, the older half is forgotten of those that have been idle for `IDLE_MS_MIN`.
pub(super) const IDS_MAX_COUNT: usize = 8_192;
pub(super) const IDLE_MS_MIN: u64 = 10 * 60 * 1_000;
/// For how long a decided transaction is left to the broker that its producer has called, in ms.
const ENDING_MS_MAX: u64 = 1_000;
/// How long a producer has to end its transaction after the coordinator was paused or had no leader, in ms; at most the
/// transaction's timeout.
const GRACE_MS_MAX: u64 = 5_000;
/// A page ends at so many transactions, or with the one that takes it beyond this size.
const PAGE_ITEMS_MAX: usize = 256;
const PAGE_BYTES: usize = 1 << 20;

impl Leader {
    pub(super) fn decide_transaction(&mut self, request: TransactionRequest) -> Result<Reply, Error> {
        let TransactionRequest { name, action } = request;
        // With an old image, the partitions of a new topic would pass for purged ones, and get no marker.
        self.check_image()?;
        match action
            .ok_or_else(|| Error::Unimplemented { what: "this request of a transaction".to_owned() })?
        {
            Action::Init(init) => self.init(&name, &init),
            Action::Enlist(enlist) => self.enlist(&name, enlist),
            Action::End(end) => self.end(&name, &end),
            Action::Complete(marker) => {
                if let Some(info) =
                    self.info(&name).filter(|info| is_ending(info) && info.marker == Some(marker))
                {
                    self.record_info(&name, TransactionInfo { phase: Idle.into(), ..info });
                }
                Ok(Reply::Done(()))
            }
            Action::Overdue(()) => Ok(Reply::Endings(self.overdue(&name))),
            Action::Describe(()) => {
                let found =
                    self.draft.transactions.by_id.get(&name).map(|transaction| TransactionDescription {
                        partitions: transaction.partitions.iter().copied().collect(),
                        info: transaction.info,
                        id: name,
                    });
                Ok(Reply::Transactions(TransactionPage { transactions: Vec::from_iter(found) }))
            }
            Action::List(()) => {
                let listed = self.ids_after(&name).take(PAGE_ITEMS_MAX).map(|(id, transaction)| {
                    TransactionDescription { id: id.clone(), info: transaction.info, partitions: Vec::new() }
                });
                Ok(Reply::Transactions(TransactionPage { transactions: listed.collect() }))
            }
            Action::ListStaged(()) => Ok(Reply::Endings(self.list_staged())),
            Action::Hold(hold) => Ok(Reply::Held(self.hold_commits(hold))),
            Action::Release(backup) => self.release_commits(backup).map(Reply::Released),
            Action::SaveGroups(()) => Ok(Reply::Saved(self.save_groups(&name))),
            Action::LoadGroup(saved) => self.load_group(&name, saved).map(Reply::Done),
            Action::StageOffsets(stage) => self.stage(stage),
            Action::Mark(marker) => {
                self.end_staged(&name, marker);
                Ok(Reply::Done(()))
            }
        }
    }

    /// Each producer gets a new id and not the next epoch. Partitions that have lost their producer tables refuse old ids.
    fn init(&mut self, id: &str, init: &Init) -> Result<Reply, Error> {
        let old = self.info(id);
        match (old, init.current) {
            (None, _) => self.admit_id(id)?,
            (Some(old), _) if old.producer.id == init.producer_id => {
                return Ok(self.unless_ending(id, Reply::Producer(old.producer))); // the request is repeated
            }
            (Some(old), Some(current)) if old.producer != current && old.previous != Some(current) => {
                return Err(fenced(id, &old, REPLACED));
            }
            _ => {}
        }
        // Flink takes epoch 0 for a sign that the transactional id was never used, and looks no further for open ones.
        let producer = Producer { id: init.producer_id, epoch: old.is_some().into() };
        let old = old.unwrap_or_default();
        let old = if old.phase() == Open { decided(old, false) } else { old };
        self.record_info(
            id,
            TransactionInfo { timeout_ms: init.timeout_ms, ..succeeded(old, init.current, producer) },
        );
        Ok(self.unless_ending(id, Reply::Producer(producer)))
    }

    /// Makes room for a new transactional id.
    fn admit_id(&mut self, id: &str) -> Result<(), Error> {
        self.admit_bytes(TRANSACTION_BYTES + id.len())?;
        if self.has_room_for_id() {
            return Ok(());
        }
        let mut unused = self.unused_ids(self.wall_ms, IDLE_MS_MIN);
        if unused.is_empty() {
            let problem = format!(
                "the coordinator has {} transactional ids in use, and keeps what is left of {IDS_MAX_COUNT} for other \
                 users; reuse those that you have",
                self.draft.transactions.by_id.len()
            );
            return Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS });
        }
        unused.sort_unstable();
        for (_, old) in &unused[..unused.len().div_ceil(2)] {
            self.record(old, Fact::TransactionExpired(()));
        }
        Ok(())
    }

    fn enlist(&mut self, id: &str, enlist: Enlist) -> Result<Reply, Error> {
        let Enlist { producer, participants: mut new, verify_only } = enlist;
        let mut info = self.info(id).ok_or(Error::UnknownProducer { producer_id: producer.id })?;
        check_producer(id, &info, producer)?;
        let known = &self.draft.transactions.by_id[id];
        new.partitions.retain(|partition| !known.partitions.contains(partition));
        new.groups.retain(|group| !known.groups.contains(group));
        let new_count = new.partitions.len() + new.groups.len();
        match info.phase() {
            Open if new_count == 0 => return Ok(Reply::Enlisted(info.number)),
            _ if verify_only => {
                let problem = "it has ended, or this partition or group was not added to it";
                return Err(Error::TransactionNotOpen { producer_id: producer.id, problem });
            }
            TransactionPhase::Ending => return Ok(self.unless_ending(id, Reply::Done(()))),
            Open | Idle => {}
        }
        self.check_partitions(new.partitions.iter().copied())?;
        self.admit_bytes(new_count * PARTICIPANT_BYTES + new.encoded_len())?;
        if info.phase() == Idle {
            let used_up = || fenced(id, &info, "has used up its numbers of transactions");
            let number = info.number.checked_add(1).ok_or_else(used_up)?;
            info = TransactionInfo {
                number,
                phase: Open.into(),
                previous: None,
                began_at_ms: self.wall_ms,
                ..info
            };
            self.record_info(id, info);
        }
        self.rely_on_image();
        self.record(id, Fact::Enlisted(new));
        Ok(Reply::Enlisted(info.number))
    }

    fn end(&mut self, id: &str, end: &End) -> Result<Reply, Error> {
        let End { producer, is_commit, successor } = *end;
        let mut info = self.info(id).ok_or(Error::UnknownProducer { producer_id: producer.id })?;
        let last_outcome = info.marker.filter(|last| last.producer == producer).map(|last| last.is_commit);
        if successor.is_some() && info.previous == Some(producer) && last_outcome == Some(is_commit) {
            return Ok(self.ended(id, info.producer));
        }
        // A producer that gives up its epoch can go on after a timeout: nothing of the old transaction can follow.
        let takes_timeout = successor.is_some() && !is_commit && info.producer == producer;
        if !takes_timeout {
            check_producer(id, &info, producer)?;
        }
        let not_open = |problem| Err(Error::TransactionNotOpen { producer_id: producer.id, problem });
        match (info.phase(), last_outcome) {
            (Open, _) => info = decided(info, is_commit),
            (_, Some(was_commit)) if was_commit != is_commit => {
                return not_open("it has ended the other way");
            }
            (_, Some(_)) => {}
            _ if is_commit => return not_open("none has begun"),
            (TransactionPhase::Ending, None) => return Ok(self.unless_ending(id, Reply::Done(()))),
            (Idle, None) => info.marker = decided(info, false).marker,
        }
        if let Some(successor) = successor {
            info = succeeded(info, Some(producer), successor);
        }
        if Some(info) != self.info(id) {
            self.record_info(id, info);
        }
        Ok(self.ended(id, info.producer))
    }

    /// Timeouts go by the wall clock, so that they do not begin anew with each leader. A clock that jumps, even
    /// backwards, aborts transactions early, which loses nothing that was acknowledged.
    fn has_run_out(&self, info: &TransactionInfo) -> bool {
        let timeout_ms = u64::from(info.timeout_ms.unsigned_abs());
        let open_ms = self.wall_ms.abs_diff(info.began_at_ms);
        let reachable_ms = self.monotonic_ms - self.reachable_since_ms;
        open_ms >= timeout_ms && reachable_ms >= timeout_ms.min(GRACE_MS_MAX)
    }

    fn overdue(&mut self, after: &str) -> Endings {
        let is_due = |info: &TransactionInfo| match info.phase() {
            Idle => false,
            Open if mq_types::planted!("transactions_never_time_out") => false,
            Open => self.has_run_out(info),
            TransactionPhase::Ending => self.wall_ms.abs_diff(info.changed_at_ms) >= ENDING_MS_MAX,
        };
        let due =
            self.ids_after(after).filter(|(_, transaction)| is_due(&transaction.info)).take(PAGE_ITEMS_MAX);
        let (due, mut page) = (Vec::from_iter(due.map(|(id, it)| (id.clone(), it.info))), Endings::default());
        let mut size_bytes = 0;
        for (id, info) in due {
            if info.phase() == Open {
                self.time_out(&id);
            }
            page.endings.extend(self.ending(&id).inspect(|ending| size_bytes += ending.encoded_len()));
            if size_bytes >= PAGE_BYTES {
                break;
            }
        }
        page
    }

    /// Aborts an open transaction without its producer, which is refused from then on.
    pub(super) fn time_out(&mut self, id: &str) {
        let info = self.draft.transactions.by_id[id].info;
        let has_timed_out = !mq_types::planted!("timeout_does_not_fence");
        self.record_info(id, TransactionInfo { has_timed_out, ..decided(info, false) });
    }

    /// Forgets the transactional ids that have not been used for long, by a wall clock that is believed.
    pub(super) fn expire_transactional_ids(&mut self, wall_ms: i64) {
        for (_, id) in self.unused_ids(wall_ms, UNUSED_ID_MS) {
            self.record(&id, Fact::TransactionExpired(()));
            self.end_decision();
        }
    }

    /// The ids that have been idle for so long, each with the time of its last change.
    pub(super) fn unused_ids(&self, wall_ms: i64, idle_ms: u64) -> Vec<(i64, String)> {
        let all = self.draft.transactions.by_id.iter().map(|(id, transaction)| (id, &transaction.info));
        let unused = all.filter(|(_, info)| {
            info.phase() == Idle && info.changed_at_ms.saturating_add_unsigned(idle_ms) <= wall_ms
        });
        unused.map(|(id, info)| (info.changed_at_ms, id.clone())).collect()
    }

    /// The reply to an end that is decided.
    fn ended(&self, id: &str, next: Producer) -> Reply {
        let with_markers = |ending| Reply::Endings(Endings { endings: vec![ending], ended: Some(next) });
        self.ending(id).map_or(Reply::Producer(next), with_markers)
    }

    fn unless_ending(&self, id: &str, reply: Reply) -> Reply {
        self.ending(id).map_or(reply, |ending| Reply::Endings(Endings { endings: vec![ending], ended: None }))
    }

    pub(super) fn ending(&self, id: &str) -> Option<Ending> {
        let transaction = self.draft.transactions.by_id.get(id).filter(|it| is_ending(&it.info))?;
        let quorums = transaction.partitions.iter().filter_map(|key| {
            Some(self.image.topics.get(&key.topic())?.partitions.get(key.partition().0 as usize)?.quorum.0)
        });
        Some(Ending {
            id: id.to_owned(),
            marker: transaction.info.marker?,
            quorums: quorums.collect(),
            groups: transaction.groups.iter().cloned().collect(),
        })
    }

    fn info(&self, id: &str) -> Option<TransactionInfo> {
        self.draft.transactions.by_id.get(id).map(|transaction| transaction.info)
    }

    fn ids_after(&self, id: &str) -> impl Iterator<Item = (&String, &Arc<Transaction>)> {
        self.draft.transactions.by_id.range::<str, _>((Bound::Excluded(id), Bound::Unbounded))
    }

    fn record_info(&mut self, id: &str, info: TransactionInfo) {
        self.record(id, Fact::Transaction(TransactionInfo { changed_at_ms: self.wall_ms, ..info }));
    }
}

const REPLACED: &str = "was replaced by a newer one; give each producer its own transactional id";

fn is_ending(info: &TransactionInfo) -> bool {
    info.phase() == TransactionPhase::Ending
}

fn decided(info: TransactionInfo, is_commit: bool) -> TransactionInfo {
    let marker = Marker { producer: info.producer, number: info.number, is_commit };
    TransactionInfo { phase: TransactionPhase::Ending.into(), marker: Some(marker), ..info }
}

fn succeeded(info: TransactionInfo, previous: Option<Producer>, producer: Producer) -> TransactionInfo {
    let number = if producer.id == info.producer.id { info.number } else { 0 };
    TransactionInfo { producer, previous, number, has_timed_out: false, ..info }
}

fn check_producer(id: &str, info: &TransactionInfo, producer: Producer) -> Result<(), Error> {
    if info.producer != producer {
        return Err(fenced(id, info, REPLACED));
    }
    if info.has_timed_out {
        return Err(fenced(
            id,
            info,
            "has kept a transaction open for longer than its timeout, or over a repair of a log, which has aborted it",
        ));
    }
    Ok(())
}

fn fenced(id: &str, info: &TransactionInfo, problem: &'static str) -> Error {
    Error::FencedTransaction { id: id.to_owned(), current_epoch: info.producer.epoch, problem }
}
