//! A consumer's side of one partition: which locks it holds, and what its next pull must say.
//!
//! Pulls and replies may be lost, and leaders may change. Neither leaves a record locked for a consumer that does not
//! know of it, and a consumer that is quick keeps its records across a change of the leader.

use super::credit::Credit;
use crate::leader::taken::LOCKS_SEARCHED_PER_MS_COUNT;
use mq_model::queues::{Ack, ConsumerId, Presence, Pulled, Role, Token, Tokens, Verdict};
use std::collections::BTreeMap;

/// One consumer in one partition. Only one pull may be awaited at a time.
#[derive(Debug, Default)]
pub struct Holder {
    consumer: ConsumerId,
    label: String,
    sequence: u64,
    answered: u64,
    is_known: bool,
    held: BTreeMap<Token, Held>,
    /// The records and bytes of `held` that use up the consumer's credit.
    used: Credit,
    /// How many of `held` were adopted.
    adopted_count: usize,
    /// No lock expires before this time.
    next_expiry_ms: Option<u64>,
    /// The locks are not searched for expired ones before this time.
    next_search_ms: u64,
}

#[derive(Debug)]
struct Held {
    size_bytes: u32,
    lock_ms: u32,
    expires_ms: u64,
    uses_credit: bool,
    is_adopted: bool,
    /// A lost lock is not named to a new leader, which might grant it again after its handler was told to stop.
    is_lost: bool,
}

impl Holder {
    /// A consumer that holds nothing.
    pub fn new(consumer: ConsumerId, label: String) -> Holder {
        Holder { consumer, label, ..Holder::default() }
    }

    /// What the next pull says. The reply to the one before must not be used any more.
    pub fn presence(&mut self, role: Role) -> Presence {
        self.sequence += 1;
        let valid = self.held.iter().filter(|(_, held)| !held.is_lost).map(|(token, _)| *token);
        let held = (!self.is_known).then(|| Box::new(Tokens { tokens: valid.collect() }));
        let label = if self.is_known { String::new() } else { self.label.clone() };
        let Holder { consumer, sequence, answered, .. } = *self;
        Presence { consumer, sequence, answered, role: role.into(), held, label, ..Presence::default() }
    }

    /// Makes the next pull say all that a leader needs which does not know the consumer.
    pub(super) fn introduce_again(&mut self) {
        self.is_known = false;
    }

    /// Takes the reply to the latest pull.
    pub fn pulled(&mut self, pulled: &Pulled, now_ms: u64) {
        self.answered = self.sequence;
        self.is_known = !pulled.is_unknown;
        let (lock_ms, expires_ms) = (pulled.lock_ms, now_ms + u64::from(pulled.lock_ms));
        for delivery in &pulled.deliveries {
            let size_bytes = delivery.size_bytes;
            let held = Held {
                size_bytes,
                lock_ms,
                expires_ms,
                uses_credit: true,
                is_adopted: false,
                is_lost: false,
            };
            let replaced = self.held.insert(delivery.token, held);
            self.adopted_count -= usize::from(replaced.is_some_and(|held| held.is_adopted));
            self.used.replace_part(Credit::NONE, Credit { records: 1, bytes: size_bytes.into() });
            self.expire_by(expires_ms);
        }
    }

    /// Notes that a lock has ended without an ack. Returns false if that was known.
    pub(super) fn lose(&mut self, token: Token) -> bool {
        self.held.get_mut(&token).is_none_or(|held| !std::mem::replace(&mut held.is_lost, true))
    }

    /// Takes over locks whose sizes and deadlines only the leader knows.
    pub fn adopt(&mut self, tokens: &[Token]) {
        assert!(!self.has_pulled(), "the first pull names all locks that a session keeps");
        for token in tokens {
            let held = Held {
                size_bytes: 0,
                lock_ms: u32::MAX,
                expires_ms: u64::MAX,
                uses_credit: true,
                is_adopted: true,
                is_lost: false,
            };
            if self.held.insert(*token, held).is_none() {
                self.used.records += 1;
                self.adopted_count += 1;
            }
        }
    }

    /// An ack is about to be sent. Records that end give their credit back at once. Others do so when the ack is
    /// answered, so that they are ready again before the records behind them are asked for.
    pub fn acknowledging(&mut self, ack: &Ack, now_ms: u64) {
        for token in &ack.tokens {
            let Some(held) = self.held.get_mut(token) else { continue };
            match ack.verdict() {
                Verdict::Renew => {
                    let expires_ms = now_ms + u64::from(ack.delay_ms.unwrap_or(held.lock_ms));
                    held.expires_ms = expires_ms;
                    self.expire_by(expires_ms);
                }
                Verdict::Accept | Verdict::Reject => give_back(&mut self.used, held),
                Verdict::Release | Verdict::Return | Verdict::Postpone | Verdict::Unsent => {}
            }
        }
    }

    fn expire_by(&mut self, at_ms: u64) {
        self.next_expiry_ms = Some(self.next_expiry_ms.map_or(at_ms, |next_ms| next_ms.min(at_ms)));
    }

    /// Forgets locks that have ended: their ack was answered, or they are lost.
    pub fn forget(&mut self, tokens: &[Token]) {
        for token in tokens {
            if let Some(mut held) = self.held.remove(token) {
                give_back(&mut self.used, &mut held);
                self.adopted_count -= usize::from(held.is_adopted);
            }
        }
    }

    /// Acks that renew each lock until the time that it has anyway. Their answers name the locks that have ended.
    pub fn roll_call(&self, now_ms: u64) -> Vec<Ack> {
        let mut by_expiry = BTreeMap::<u64, Vec<Token>>::new();
        for (token, held) in self.held.iter().filter(|(_, held)| held.expires_ms > now_ms) {
            by_expiry.entry(held.expires_ms).or_default().push(*token);
        }
        let renew = |(expires_ms, tokens): (u64, _)| Ack {
            delay_ms: u32::try_from(expires_ms - now_ms).ok(),
            ..Ack::new(Verdict::Renew, tokens)
        };
        by_expiry.into_iter().map(renew).collect()
    }

    /// Forgets the locks that have expired.
    pub fn expire(&mut self, now_ms: u64) {
        let is_due = self.next_expiry_ms().is_some_and(|at_ms| at_ms <= now_ms);
        if !is_due || mq_types::planted!("credit_lost_when_a_lock_expires") {
            return;
        }
        self.next_search_ms = now_ms + self.held.len() as u64 / LOCKS_SEARCHED_PER_MS_COUNT;
        for (_, mut held) in self.held.extract_if(.., |_, held| held.expires_ms <= now_ms) {
            give_back(&mut self.used, &mut held);
            self.adopted_count -= usize::from(held.is_adopted);
        }
        self.next_expiry_ms = self.held.values().map(|held| held.expires_ms).min();
    }

    /// [`Holder::expire`] does nothing before this time; `None`: no lock can expire.
    pub fn next_expiry_ms(&self) -> Option<u64> {
        Some(self.next_expiry_ms?.max(self.next_search_ms))
    }

    /// How many records, and how many bytes, use up the consumer's credit.
    pub fn credit_used(&self) -> Credit {
        self.used
    }

    /// Whether the consumer holds no lock.
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Whether any of the locks that were [adopted](Holder::adopt) is still held.
    pub fn has_adopted_locks(&self) -> bool {
        self.adopted_count > 0
    }

    /// Whether a leader may have heard of the consumer.
    pub fn has_pulled(&self) -> bool {
        self.sequence > 0
    }
}

fn give_back(used: &mut Credit, held: &mut Held) {
    if std::mem::take(&mut held.uses_credit) {
        used.replace_part(Credit { records: 1, bytes: held.size_bytes.into() }, Credit::NONE);
    }
}
