//! The rules of transactional ids: who may use one, and when its transactions begin, end and time out.
//!
//! A transaction is decided by one entry of this log. The next one begins only when all markers are committed, so no
//! partition ever has two transactions of one producer.

use super::draft::Draft;
use super::offsets::check_partitions;
use super::refusals::FULL_RETRY_MS;
use crate::state::transactions::{PARTICIPANT_BYTES, TRANSACTION_BYTES, Transaction};
use TransactionPhase::{Idle, Open};
use mq_model::api::{Error, invalid};
use mq_model::groups::facts::Fact;
use mq_model::groups::keys::KeyId;
use mq_model::groups::{
    End, Ending, Endings, Enlist, Init, Marker, Participants, Producer, Reply, TransactionDescription,
    TransactionInfo, TransactionPage, TransactionPhase,
};
use prost::Message;
use std::ops::Bound;
use std::sync::Arc;

/// After how long without a change an idle transactional id is forgotten, in ms: Kafka's default.
const UNUSED_ID_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
/// How many transactional ids a coordinator keeps. Some programs make a new one for each transaction, and must not take
/// the memory of groups. Beyond this, the older half is forgotten of those that have been idle for `IDLE_MS_MIN`.
pub(crate) const IDS_MAX_COUNT: usize = 8_192;
pub(crate) const IDLE_MS_MIN: u64 = 10 * 60 * 1_000;
/// For how long a decided transaction is left to the broker that its producer has called, in ms.
const ENDING_MS_MAX: u64 = 1_000;
/// How long a producer has to end its transaction after the coordinator was paused or had no leader, in ms; at most the
/// transaction's timeout.
const GRACE_MS_MAX: u64 = 5_000;
/// The timeout of an atomic call's transaction, in ms. Readers wait so long if its broker dies and nobody repeats the call.
const CALL_TIMEOUT_MS: u32 = 10_000;
/// A page ends at so many transactions, or with the one that takes it beyond this size.
const PAGE_ITEMS_MAX: usize = 256;
const PAGE_BYTES: usize = 1 << 20;

/// Each producer gets a new id and not the next epoch. Partitions that have lost their producer tables refuse old ids.
pub(crate) fn init_producer(draft: &mut Draft, id: &str, init: &Init) -> Result<Reply, Error> {
    check_not_of_call(draft, id)?;
    let old = info_of(draft, id);
    match (old, init.current) {
        (None, _) => admit_id(draft, id)?,
        (Some(old), _) if old.producer.id == init.producer_id => {
            return Ok(unless_ending(draft, id, Reply::Producer(old.producer))); // the request is repeated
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
    record_info(
        draft,
        id,
        TransactionInfo { timeout_ms: init.timeout_ms, ..succeeded(old, init.current, producer) },
    );
    Ok(unless_ending(draft, id, Reply::Producer(producer)))
}

/// Makes room for a new transactional id.
fn admit_id(draft: &mut Draft, id: &str) -> Result<(), Error> {
    draft.admit_bytes(TRANSACTION_BYTES + id.len())?;
    if draft.has_room_for_id() {
        return Ok(());
    }
    let mut unused = unused_ids(draft, draft.wall_ms, IDLE_MS_MIN);
    if unused.is_empty() {
        let problem = format!(
            "the coordinator has {} transactional ids in use, and keeps what is left of {IDS_MAX_COUNT} for other \
             users; reuse those that you have",
            draft.state.transactions.by_id.len()
        );
        return Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS });
    }
    unused.sort_unstable();
    for (_, old) in &unused[..unused.len().div_ceil(2)] {
        draft.record(old, Fact::TransactionExpired(()));
    }
    Ok(())
}

pub(crate) fn enlist_participants(draft: &mut Draft, id: &str, enlist: Enlist) -> Result<Reply, Error> {
    let Enlist { producer, participants: mut new, verify_only } = enlist;
    let mut info = info_of(draft, id).ok_or(Error::UnknownProducer { producer_id: producer.id })?;
    check_producer(id, &info, producer)?;
    let known = &draft.state.transactions.by_id[id];
    new.partitions.retain(|partition| !known.partitions.contains(partition));
    new.groups.retain(|group| !known.groups.contains(group));
    let new_count = new.partitions.len() + new.groups.len();
    match info.phase() {
        Open if new_count == 0 => return Ok(Reply::Enlisted(info.number)),
        _ if verify_only => {
            let problem = "it has ended, or this partition or group was not added to it";
            return Err(Error::TransactionNotOpen { producer_id: producer.id, problem });
        }
        TransactionPhase::Ending => return Ok(unless_ending(draft, id, Reply::Done(()))),
        Open | Idle => {}
    }
    check_partitions(draft, new.partitions.iter().copied())?;
    draft.admit_bytes(new_count * PARTICIPANT_BYTES + new.encoded_len())?;
    if info.phase() == Idle {
        let used_up = || fenced(id, &info, "has exhausted its transaction numbers");
        let number = info.number.checked_add(1).ok_or_else(used_up)?;
        info = TransactionInfo {
            number,
            phase: Open.into(),
            previous: None,
            began_at_ms: draft.wall_ms,
            ..info
        };
        record_info(draft, id, info);
    }
    draft.rely_on_image();
    draft.record(id, Fact::Enlisted(new));
    Ok(Reply::Enlisted(info.number))
}

pub(crate) fn end_transaction(draft: &mut Draft, id: &str, end: &End) -> Result<Reply, Error> {
    let End { producer, is_commit, successor, number } = *end;
    if is_commit {
        check_not_of_call(draft, id)?;
    }
    let mut info = info_of(draft, id).ok_or(Error::UnknownProducer { producer_id: producer.id })?;
    let last_outcome = info.marker.filter(|last| last.producer == producer).map(|last| last.is_commit);
    if successor.is_some() && info.previous == Some(producer) && last_outcome == Some(is_commit) {
        return Ok(reply_to_end(draft, id, info.producer));
    }
    // A producer that gives up its epoch can go on after a timeout: nothing of the old transaction can follow.
    let takes_timeout = successor.is_some() && !is_commit && info.producer == producer;
    if !takes_timeout {
        check_producer(id, &info, producer)?;
    }
    let not_open = |problem| Err(Error::TransactionNotOpen { producer_id: producer.id, problem });
    if number.is_some_and(|number| number != info.number) {
        return not_open("it has ended, and its producer has begun another");
    }
    match (info.phase(), last_outcome) {
        (Open, _) => info = decided(info, is_commit),
        (_, Some(was_commit)) if was_commit != is_commit => {
            return not_open("it has ended with the opposite outcome");
        }
        (_, Some(_)) => {}
        _ if is_commit => return not_open("none has begun"),
        (TransactionPhase::Ending, None) => return Ok(unless_ending(draft, id, Reply::Done(()))),
        (Idle, None) => info.marker = decided(info, false).marker,
    }
    if let Some(successor) = successor {
        info = succeeded(info, Some(producer), successor);
    }
    if Some(info) != info_of(draft, id) {
        record_info(draft, id, info);
    }
    Ok(reply_to_end(draft, id, info.producer))
}

/// Gives an atomic call a transactional id, with an open transaction.
pub(crate) fn begin_for_call(
    draft: &mut Draft,
    id: &str,
    key: KeyId,
    producer: Producer,
    participants: Participants,
) -> Result<(), Error> {
    check_partitions(draft, participants.partitions.iter().copied())?;
    let count = participants.partitions.len() + participants.groups.len();
    draft
        .admit_bytes(TRANSACTION_BYTES + id.len() + count * PARTICIPANT_BYTES + participants.encoded_len())?;
    admit_id(draft, id)?;

    let info = TransactionInfo {
        producer,
        timeout_ms: CALL_TIMEOUT_MS.min(draft.options.transaction_timeout_ms_max).cast_signed(),
        number: producer.number_of_call(),
        phase: Open.into(),
        began_at_ms: draft.wall_ms,
        key: Some(key),
        ..TransactionInfo::default()
    };
    record_info(draft, id, info);
    draft.rely_on_image();
    draft.record(id, Fact::Enlisted(participants));
    Ok(())
}

/// Decides the transaction of an atomic call. Returns false if this producer has no open one.
pub(crate) fn decide_for_call(draft: &mut Draft, id: &str, producer: Producer, is_commit: bool) -> bool {
    let Some(info) = info_of(draft, id) else { return false };
    let is_open = info.key.is_some() && info.producer == producer && info.phase() == Open;
    if is_open {
        record_info(draft, id, decided(info, is_commit));
    }
    is_open
}

/// A producer that took over the id of an atomic call could commit a part of that call.
fn check_not_of_call(draft: &Draft, id: &str) -> Result<(), Error> {
    if info_of(draft, id).is_some_and(|info| info.key.is_some()) {
        return Err(invalid("transactional_id", format!("{id:?} belongs to an atomic call")));
    }
    Ok(())
}

/// Timeouts go by the wall clock, so that they do not begin anew with each leader. A clock that jumps, even
/// backwards, aborts transactions early, which loses nothing that was acknowledged.
fn has_run_out(draft: &Draft, info: &TransactionInfo) -> bool {
    let timeout_ms = u64::from(info.timeout_ms.unsigned_abs());
    let open_ms = draft.wall_ms.abs_diff(info.began_at_ms);
    let reachable_ms = draft.monotonic_ms - draft.reachable_since_ms;
    open_ms >= timeout_ms && reachable_ms >= timeout_ms.min(GRACE_MS_MAX)
}

/// A standby has transactional ids only from its time as a primary. Their producers have since got other producer ids
/// from the present primary, and these entries would fence them for good after the next promotion.
fn forget_former_producers(draft: &mut Draft) {
    for (_, id) in unused_ids(draft, i64::MAX, 0).into_iter().take(PAGE_ITEMS_MAX) {
        draft.record(&id, Fact::TransactionExpired(()));
    }
}

pub(crate) fn overdue_transactions(draft: &mut Draft, after: &str) -> Endings {
    let is_standby = draft.image.catalog.standby().is_some();
    if is_standby {
        forget_former_producers(draft);
    }

    let is_due = |info: &TransactionInfo| match info.phase() {
        Idle => false,
        Open if mq_types::planted!("transactions_never_time_out") => false,
        Open => is_standby || has_run_out(draft, info),
        TransactionPhase::Ending => draft.wall_ms.abs_diff(info.changed_at_ms) >= ENDING_MS_MAX,
    };
    let due =
        ids_after(draft, after).filter(|(_, transaction)| is_due(&transaction.info)).take(PAGE_ITEMS_MAX);
    let (due, mut page) = (Vec::from_iter(due.map(|(id, it)| (id.clone(), it.info))), Endings::default());
    let mut size_bytes = 0;
    for (id, info) in due {
        if info.phase() == Open {
            time_out(draft, &id);
        }
        page.endings.extend(ending_of(draft, &id).inspect(|ending| size_bytes += ending.encoded_len()));
        if size_bytes >= PAGE_BYTES {
            break;
        }
    }
    page
}

/// Aborts an open transaction without its producer, which is refused from then on.
pub(crate) fn time_out(draft: &mut Draft, id: &str) {
    let info = draft.state.transactions.by_id[id].info;
    let has_timed_out = !mq_types::planted!("timeout_does_not_fence");
    record_info(draft, id, TransactionInfo { has_timed_out, ..decided(info, false) });
}

/// Forgets the transactional ids that have not been used for long, by a wall clock that is believed.
pub(crate) fn expire_transactional_ids(draft: &mut Draft, wall_ms: i64) {
    for (_, id) in unused_ids(draft, wall_ms, UNUSED_ID_MS) {
        draft.record(&id, Fact::TransactionExpired(()));
        draft.end_decision();
    }
}

/// The ids that have been idle for so long, each with the time of its last change.
pub(crate) fn unused_ids(draft: &Draft, wall_ms: i64, idle_ms: u64) -> Vec<(i64, String)> {
    let all = draft.state.transactions.by_id.iter().map(|(id, transaction)| (id, &transaction.info));
    let unused = all.filter(|(_, info)| {
        info.phase() == Idle && info.changed_at_ms.saturating_add_unsigned(idle_ms) <= wall_ms
    });
    unused.map(|(id, info)| (info.changed_at_ms, id.clone())).collect()
}

/// The reply to an end that is decided.
fn reply_to_end(draft: &Draft, id: &str, next: Producer) -> Reply {
    let with_markers = |ending| Reply::Endings(Endings { endings: vec![ending], ended: Some(next) });
    ending_of(draft, id).map_or(Reply::Producer(next), with_markers)
}

fn unless_ending(draft: &Draft, id: &str, reply: Reply) -> Reply {
    ending_of(draft, id)
        .map_or(reply, |ending| Reply::Endings(Endings { endings: vec![ending], ended: None }))
}

pub(crate) fn ending_of(draft: &Draft, id: &str) -> Option<Ending> {
    let transaction = draft.state.transactions.by_id.get(id).filter(|it| is_ending(&it.info))?;
    let quorums = transaction.partitions.iter().filter_map(|key| {
        Some(draft.image.topics.get(&key.topic())?.partitions.get(key.partition().0 as usize)?.quorum.0)
    });
    Some(Ending {
        id: id.to_owned(),
        marker: transaction.info.marker?,
        quorums: quorums.collect(),
        groups: transaction.groups.iter().cloned().collect(),
    })
}

pub(crate) fn info_of(draft: &Draft, id: &str) -> Option<TransactionInfo> {
    draft.state.transactions.by_id.get(id).map(|transaction| transaction.info)
}

fn ids_after<'a>(draft: &'a Draft, id: &str) -> impl Iterator<Item = (&'a String, &'a Arc<Transaction>)> {
    draft.state.transactions.by_id.range::<str, _>((Bound::Excluded(id), Bound::Unbounded))
}

fn record_info(draft: &mut Draft, id: &str, info: TransactionInfo) {
    draft.record(id, Fact::Transaction(TransactionInfo { changed_at_ms: draft.wall_ms, ..info }));
}

/// Ends a transaction whose markers are all committed. Returns the key if it was that of an atomic call.
pub(crate) fn complete(draft: &mut Draft, id: &str, marker: Marker) -> Option<KeyId> {
    let info = info_of(draft, id).filter(|info| is_ending(info) && info.marker == Some(marker))?;
    if info.key.is_some() {
        draft.record(id, Fact::TransactionExpired(()));
    } else {
        record_info(draft, id, TransactionInfo { phase: Idle.into(), ..info });
    }
    info.key
}

pub(crate) fn describe_transaction(draft: &Draft, id: String) -> TransactionPage {
    let found = draft.state.transactions.by_id.get(&id).map(|transaction| TransactionDescription {
        partitions: transaction.partitions.iter().copied().collect(),
        info: transaction.info,
        id,
    });
    TransactionPage { transactions: Vec::from_iter(found) }
}

pub(crate) fn list_transactions(draft: &Draft, after: &str) -> TransactionPage {
    let listed = ids_after(draft, after).take(PAGE_ITEMS_MAX).map(|(id, transaction)| {
        TransactionDescription { id: id.clone(), info: transaction.info, partitions: Vec::new() }
    });
    TransactionPage { transactions: listed.collect() }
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
            "has kept a transaction open for longer than its timeout, or during a log repair, which has aborted it",
        ));
    }
    Ok(())
}

fn fenced(id: &str, info: &TransactionInfo, problem: &'static str) -> Error {
    Error::FencedTransaction { id: id.to_owned(), current_epoch: info.producer.epoch, problem }
}
