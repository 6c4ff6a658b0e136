//! The rules of idempotency keys: all attempts of a call store its records once, and get the same answer.
//!
//! The first attempt *claims* the key. That stores where the records go, and gives the call a producer of its own. Every
//! attempt sends the same batches under that producer, so the partitions recognise repeats as they do for any idempotent
//! producer. An attempt that has all offsets *settles* the call, and later ones are answered from here.
//!
//! An atomic call also has a transaction, under the key's name. The entry that commits it completes the call, and its
//! `members` if it is shared.
//!
//! From level 16, partitions keep the keys of calls that are not atomic. A broker first *closes* the table to such calls, so that
//! a broker with older metadata cannot store a call here that a partition has too.

mod idle_producers;
mod members;
mod pace;

use super::draft::Draft;
use super::transactions::{begin_for_call, decide_for_call, ending_of, info_of, time_out};
use idle_producers::IdleProducers;
use mq_model::api::{Error, RETRY_SOON_MS, invalid};
use mq_model::groups::facts::{Fact, KeyClock, KeyStored};
use mq_model::groups::keys::{
    Claim, ClaimOutcome, KeyId, KeyRequests, KeyStatus, KeyStatuses, KeyedCall, PlannedBatch, Settle,
    Settlement,
};
use mq_model::groups::{Ending, Marker, Producer, TransactionPhase};
use mq_model::keys::reused_key;
use mq_model::shares::Warning;
use mq_types::planted;
use pace::Pace;

/// How long a key may outlast its window, in ms. So one entry removes many keys.
const EXPIRY_DELAY_MS: u64 = 1_000;
/// How often the clock is stored while there are keys, in ms. The next leader goes on from there.
const CLOCK_INTERVAL_MS: u64 = 10_000;

/// What a leader keeps about keys, for its term only.
pub(crate) struct KeyRules {
    /// The clock of keys at the beginning of the term. All keys of earlier terms were claimed before.
    first_ms: u64,
    first_monotonic_ms: u64,
    idle: IdleProducers,
    pace: Pace,
}

impl KeyRules {
    pub(crate) fn new(draft: &Draft) -> KeyRules {
        KeyRules {
            first_ms: draft.state.keys.clock_ms + 1,
            first_monotonic_ms: draft.monotonic_ms,
            idle: IdleProducers::default(),
            pace: Pace::default(),
        }
    }

    /// The wall clock would let a jump end the window early.
    fn now_ms(&self, draft: &Draft) -> u64 {
        if planted!("keys_expire_by_wall_clock") {
            return draft.wall_ms.unsigned_abs();
        }
        self.first_ms + draft.monotonic_ms.saturating_sub(self.first_monotonic_ms)
    }

    /// Carries out the requests of several calls. A claim that is refused does not affect the others.
    pub(crate) fn settle_and_claim(
        &mut self,
        draft: &mut Draft,
        KeyRequests { settles, claims }: KeyRequests,
    ) -> Result<KeyStatuses, Error> {
        draft.check_image()?;
        for settle in settles {
            if let Some(call) = settled_call(draft, settle.key, settle.producer, settle.batches) {
                self.complete(draft, settle.producer, call);
            }
        }

        let claim = |claim: Claim| ClaimOutcome { status: self.claim(draft, &claim.key.name(), claim).ok() };
        Ok(KeyStatuses { outcomes: claims.into_iter().map(claim).collect() })
    }

    /// A reply that has neither a producer, a complete call nor an ending asks for a new producer id.
    pub(crate) fn claim(&mut self, draft: &mut Draft, name: &str, claim: Claim) -> Result<KeyStatus, Error> {
        draft.check_image()?;
        let closes_table = claim.closes_table;
        let (call, ending) = self.call_and_ending(draft, name, claim)?;

        // Only now, because a claim that is refused must change nothing.
        if closes_table && draft.state.keys.closed_at_ms == 0 {
            let now_ms = self.now_ms(draft);
            draft.record("", Fact::KeyClock(KeyClock { now_ms, expired_before_ms: 0, closed_at_ms: now_ms }));
        }
        Ok(KeyStatus { call, ending, is_drained: draft.state.keys.is_drained() })
    }

    fn call_and_ending(
        &mut self,
        draft: &mut Draft,
        name: &str,
        claim: Claim,
    ) -> Result<(Option<KeyedCall>, Option<Ending>), Error> {
        let known = draft.state.keys.get(claim.key);
        let shared_name = known.as_ref().and_then(|call| call.shared_in).map(KeyId::name);
        let name = shared_name.as_deref().unwrap_or(name);

        if let Some(transaction) = info_of(draft, name) {
            if transaction.key.is_none() {
                return Err(invalid(
                    "idempotency_key",
                    format!("a producer has its transactional id {name:?}"),
                ));
            }
            // The transaction has outlasted its key, or has the records of other calls too. No attempt can continue it.
            let is_shared = shared_name.is_some() && !planted!("member_continues_shared_call");
            if (known.is_none() || is_shared) && transaction.phase() == TransactionPhase::Open {
                time_out(draft, name);
            }
        }

        let ending = ending_of(draft, name);
        if ending.is_some() && !known.as_ref().is_some_and(|call| call.is_complete) {
            return Ok((None, ending));
        }

        let is_same = |digest| digest == claim.digest || Some(digest) == claim.former_digest;
        let call = match known {
            Some(call) if !is_same(call.digest) && !planted!("other_records_get_first_answer") => {
                return Err(reused_key());
            }
            Some(call) => Some(self.claim_again(draft, call, claim)),
            None => self.claim_first(draft, name, claim)?,
        };
        Ok((call, ending))
    }

    fn claim_first(
        &mut self,
        draft: &mut Draft,
        name: &str,
        claim: Claim,
    ) -> Result<Option<KeyedCall>, Error> {
        let Claim { key, digest, plan, participants, producer_id, members, .. } = claim;
        let Some(plan) = plan else { return Ok(None) };
        if participants.is_none() && draft.state.keys.closed_at_ms > 0 && !planted!("closed_table_takes_keys")
        {
            let problem =
                "the cluster's level has been raised, and this broker is about to learn that".to_owned();
            return Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
        }
        let Some(producer) = self.idle.peek(producer_id) else { return Ok(None) };

        let call = KeyedCall {
            key,
            digest,
            user: draft.payer.user.clone(),
            claimed_at_ms: self.now_ms(draft),
            plan,
            producer: Some(producer),
            members: members.iter().map(|member| member.key).collect(),
            ..KeyedCall::default()
        };
        let members = members::new_members(draft, &call, members)?;
        let will_be_packed = participants.is_none();
        self.pace.admit(draft, &call, &members, will_be_packed)?;
        if let Some(participants) = participants {
            begin_for_call(draft, name, key, producer, participants)?;
        }

        self.idle.take(producer);
        record_call(draft, &call);
        for member in &members {
            record_call(draft, member);
        }
        Ok(Some(call))
    }

    fn claim_again(&mut self, draft: &mut Draft, mut call: KeyedCall, claim: Claim) -> KeyedCall {
        if call.is_complete {
            return call;
        }
        if let Some(plan) = claim.plan.filter(|_| planted!("repeat_follows_its_own_plan")) {
            call.plan = plan;
        }

        if call.producer.is_some() && !planted!("repeat_gets_another_producer") {
            if !call.is_repeated {
                call.is_repeated = true;
                record_call(draft, &call);
            }
        } else if let Some(producer) = self.idle.peek(claim.producer_id) {
            self.idle.take(producer);
            call.producer = Some(producer);
            record_call(draft, &call);
        }
        call
    }

    pub(crate) fn settle(&mut self, draft: &mut Draft, name: &str, settle: Settle) -> KeyStatus {
        let settlement = settle.settlement();
        let Settle { key, producer, batches, .. } = settle;

        match (settlement, settled_call(draft, key, producer, batches)) {
            (Settlement::Commit, Some(mut call)) => {
                let is_committed = decide_for_call(draft, name, producer, true);
                if is_committed || planted!("aborted_call_counts_as_complete") {
                    members::complete(draft, &mut call);
                    record_call(draft, &KeyedCall { is_complete: true, ..call });
                }
            }
            (Settlement::Commit | Settlement::Abort, _) => _ = decide_for_call(draft, name, producer, false),
            (Settlement::Stored, Some(call)) => self.complete(draft, producer, call),
            // Another attempt may have appended what this one has not, and only this producer would show that.
            (_, Some(call)) if call.is_repeated && !planted!("refusal_speaks_for_all_attempts") => {}
            (_, Some(call)) => {
                if settlement == Settlement::Refused {
                    self.give_back(producer, &call);
                }
                if call.plan.stored_count() == 0 {
                    draft.record("", Fact::KeyForgotten(key));
                } else {
                    record_call(draft, &call);
                }
            }
            (_, None) => {}
        }
        KeyStatus { call: draft.state.keys.get(key), ending: ending_of(draft, name), is_drained: false }
    }

    /// All batches of a call that is not atomic are stored.
    fn complete(&mut self, draft: &mut Draft, producer: Producer, call: KeyedCall) {
        self.give_back(producer, &call);
        match call.plan.batches[..] {
            [PlannedBatch { base_offset: Some(base_offset), .. }] => {
                draft.record("", Fact::KeyStored(KeyStored { key: call.key, base_offset }));
            }
            _ => record_call(draft, &KeyedCall { is_complete: true, ..call }),
        }
    }

    /// All markers of an atomic call's transaction are committed. After an abort nothing is stored, so the key is free.
    pub(crate) fn transaction_ended(&mut self, draft: &mut Draft, key: KeyId, marker: Marker) {
        let Some(call) = draft.state.keys.get(key) else { return };
        if call.is_complete {
            self.give_back(marker.producer, &call);
        } else {
            members::forget(draft, &call);
            draft.record("", Fact::KeyForgotten(key));
        }
    }

    /// Only a producer that this leader has given out is used again. If a repair has cut the coordinator's log, nobody knows
    /// which epochs an earlier leader has used, and a partition would take new records for a repeat.
    fn give_back(&mut self, producer: Producer, call: &KeyedCall) {
        if call.claimed_at_ms >= self.first_ms {
            self.idle.give_back(producer);
        }
    }

    /// Forgets the keys whose window has passed.
    pub(crate) fn tick(&mut self, draft: &mut Draft) {
        let now_ms = self.now_ms(draft);
        self.pace.forget_rested(now_ms);

        let keys = &draft.state.keys;
        let Some(oldest_ms) = keys.oldest_ms() else { return };
        let expired_before_ms = now_ms.saturating_sub(draft.options.key_window_ms);
        if oldest_ms + EXPIRY_DELAY_MS < expired_before_ms || keys.clock_ms + CLOCK_INTERVAL_MS <= now_ms {
            draft.record("", Fact::KeyClock(KeyClock { now_ms, expired_before_ms, closed_at_ms: 0 }));
            draft.end_decision();
        }
    }

    /// Says so if calls were slowed down lately.
    pub(crate) fn warning(&self, draft: &Draft, subject: String) -> Option<Warning> {
        self.pace.warning(draft, subject, self.now_ms(draft))
    }
}

/// The call with the offsets that an attempt has reported, and without its producer. `None`: the attempt comes late, and
/// must not speak for a later call with its key.
fn settled_call(
    draft: &Draft,
    key: KeyId,
    producer: Producer,
    batches: Vec<PlannedBatch>,
) -> Option<KeyedCall> {
    let own = draft.state.keys.get(key).filter(|call| call.producer == Some(producer));
    let mut call = own.filter(|call| call.plan.batches.len() == batches.len())?;
    call.plan.batches = batches;
    call.producer = None;
    Some(call)
}

/// Asserts what makes all attempts of a call get the same answer.
fn record_call(draft: &mut Draft, call: &KeyedCall) {
    assert!(!call.is_complete || call.producer.is_none(), "a complete call appends nothing more");
    if let Some(known) = draft.state.keys.get(call.key) {
        assert!(!known.is_complete, "the answer of a call never changes");
        assert!(known.digest == call.digest, "a key stands for one content");
        assert!(known.plan.routes == call.plan.routes, "all attempts follow the first plan");
        assert!(known.claimed_at_ms == call.claimed_at_ms, "a repeat does not move the window");
        let is_replaced = known.producer.zip(call.producer).is_some_and(|(old, new)| old != new);
        assert!(!is_replaced, "partitions recognise a repeat only under the same producer");
    } else {
        assert!(
            call.producer.is_some() != call.shared_in.is_some(),
            "a call begins with a producer, or shares one"
        );
        assert!(call.claimed_at_ms >= draft.state.keys.clock_ms, "the clock of keys never goes back");
    }
    draft.record("", Fact::KeyedCall(Box::new(call.clone())));
}
