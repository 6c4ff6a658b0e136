//! Slows down the guessing of passwords: after five failures, a pair of address and name must wait.
//!
//! If a name alone were locked, anybody could lock a service out by guessing at its name. A whole address waits only
//! after failures with many names, or one client with a wrong password would lock out everybody behind the same bridge.
//!
//! After a password change, some clients keep trying the old password, and must not lock out those that have the new one.
//! A wrong password that is repeated therefore counts once. SCRAM does not reveal the password, so there the failures of
//! such a user are *paced* instead: they delay the next attempts, but cause no refusal.

use crate::address::network_of;
use mq_types::Backoff;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

const FREE_FAILURES: u32 = 5;
/// The wait after each further failure.
const LOCKOUT_BACKOFF: Backoff = Backoff { first_ms: 1_000, max_ms: 60_000 };
/// Failures are forgotten after so long without another one.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(15 * 60);
/// How many pairs are remembered. Then those with the fewest failures are forgotten.
const PAIRS_MAX: usize = 50_000;
/// The failures that an address has free over all names. Each pair adds at most `FREE_FAILURES` to them.
const ADDRESS_FREE_FAILURES: u32 = 100;
/// An address is forgiven one failure in this time. Otherwise the typing mistakes behind a proxy would add up.
const ADDRESS_FORGIVEN_EVERY: Duration = Duration::from_secs(10);
/// How many addresses are remembered. Then those with the fewest failures are forgotten.
const ADDRESSES_MAX: usize = 50_000;

/// How many different wrong passwords of a pair are recognised when they are repeated.
const WRONG_PASSWORDS_MAX: usize = 8;
/// The time that each paced failure takes. Kafka delays a failure by as much, but only on its own connection.
const PACE: Duration = Duration::from_millis(100);
/// A paced attempt is refused instead of waiting longer. Kafka's clients give a login ten seconds.
const PACED_WAIT_MAX: Duration = Duration::from_secs(8);

/// An address, and the salt of a name. A new password has a new salt, and so ends the wait.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Pair(IpAddr, Vec<u8>);

impl Pair {
    pub(crate) fn new(ip: IpAddr, salt: &[u8]) -> Pair {
        Pair(network_of(ip), salt.to_vec())
    }
}

/// Why a password or a proof was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Wrong,
    /// The password was not looked at: the pair must wait for so long.
    MustWait(Duration),
    /// The same for the address, with any name.
    AddressMustWait(Duration),
}

/// The recent failures of one pair.
struct Failures {
    count: u32,
    last_at: Instant,
    /// Keyed hashes of the latest wrong passwords.
    fingerprints: Vec<u64>,
}

impl Failures {
    fn is_recent(&self) -> bool {
        self.last_at.elapsed() < FORGOTTEN_AFTER
    }
}

#[derive(Default)]
pub(crate) struct Lockout {
    failures: HashMap<Pair, Failures>,
    /// Has the key of the fingerprints.
    hasher: RandomState,
    /// When the next paced attempt of each pair may be answered.
    paced_until: HashMap<Pair, Instant>,
    /// When all failures of each address will be forgiven.
    forgiven_at: HashMap<IpAddr, Instant>,
}

impl Lockout {
    /// Fails while a pair or its address must wait. An attempt meanwhile does not make the wait longer.
    pub(crate) fn check(&self, pair: &Pair) -> Result<(), Failure> {
        if let Some(forgiven_at) = self.forgiven_at.get(&pair.0) {
            let free_until = Instant::now() + ADDRESS_FORGIVEN_EVERY * (ADDRESS_FREE_FAILURES - 1);
            if *forgiven_at > free_until {
                return Err(Failure::AddressMustWait(*forgiven_at - free_until));
            }
        }
        let Some(Failures { count: count @ FREE_FAILURES.., last_at, .. }) = self.failures.get(pair) else {
            return Ok(());
        };
        let wait = Duration::from_millis(LOCKOUT_BACKOFF.nth_ms(count - FREE_FAILURES));
        let left = wait.saturating_sub(last_at.elapsed());
        if left.is_zero() { Ok(()) } else { Err(Failure::MustWait(left)) }
    }

    /// Like [`Lockout::check`], but also fails for a password that the pair has recently found wrong. Such a repeat causes no
    /// wait, so hashing it again would let stale clients keep the hashing thread from those with the right password.
    pub(crate) fn check_password(&self, pair: &Pair, password: &[u8]) -> Result<(), Failure> {
        self.check(pair)?;
        let recent = self.failures.get(pair).filter(|failures| failures.is_recent());
        if recent.is_some_and(|failures| failures.fingerprints.contains(&self.hasher.hash_one(password))) {
            return Err(Failure::Wrong);
        }
        Ok(())
    }

    /// Notes the result of an attempt. A success forgets nothing: a service that logs in often would otherwise give
    /// a guesser at its address five new attempts each time.
    ///
    /// `password` is what the client has tried, if the mechanism reveals that.
    pub(crate) fn note(
        &mut self,
        pair: Pair,
        is_right: bool,
        password: Option<&[u8]>,
    ) -> Result<(), Failure> {
        if is_right {
            return Ok(());
        }
        if self.failures.len() >= PAIRS_MAX {
            let mut all = Vec::from_iter(self.failures.drain().filter(|(_, failures)| failures.is_recent()));
            all.sort_unstable_by_key(|(_, failures)| std::cmp::Reverse((failures.count, failures.last_at)));
            self.failures.extend(all.into_iter().take(PAIRS_MAX / 2));
        }

        let none = || Failures { count: 0, last_at: Instant::now(), fingerprints: Vec::new() };
        let mut failures = self.failures.remove(&pair).filter(Failures::is_recent).unwrap_or_else(none);
        let fingerprint = password.map(|password| self.hasher.hash_one(password));
        if fingerprint.is_none_or(|fingerprint| !failures.fingerprints.contains(&fingerprint)) {
            failures.count = failures.count.saturating_add(1);
            failures.last_at = Instant::now();
            failures.fingerprints.splice(0..0, fingerprint);
            failures.fingerprints.truncate(WRONG_PASSWORDS_MAX);
            if failures.count <= FREE_FAILURES {
                self.note_for_address(pair.0);
            }
        }
        self.failures.insert(pair, failures);
        Err(Failure::Wrong)
    }

    /// Notes the result of a paced attempt, and returns when the client may learn it. That time does not depend on the
    /// result, so a guesser gains nothing by disconnecting early.
    pub(crate) fn pace(&mut self, pair: Pair, is_right: bool) -> Result<Instant, Failure> {
        let now = Instant::now();
        let turn = self.paced_until.get(&pair).map_or(now, |until| now.max(*until));
        if turn > now + PACED_WAIT_MAX {
            return Err(Failure::MustWait(turn - now - PACED_WAIT_MAX));
        }
        if !is_right {
            if self.paced_until.len() >= PAIRS_MAX {
                self.paced_until.retain(|_, until| *until > now);
            }
            self.paced_until.insert(pair, turn + PACE);
        }
        Ok(turn)
    }

    fn note_for_address(&mut self, address: IpAddr) {
        if self.forgiven_at.len() >= ADDRESSES_MAX {
            let mut all = Vec::from_iter(self.forgiven_at.drain());
            all.sort_unstable_by_key(|(_, at)| std::cmp::Reverse(*at));
            self.forgiven_at.extend(all.into_iter().take(ADDRESSES_MAX / 2));
        }
        let now = Instant::now();
        let forgiven_at = self.forgiven_at.entry(address).or_insert(now);
        *forgiven_at = now.max(*forgiven_at) + ADDRESS_FORGIVEN_EVERY;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_wrong_password_is_refused_before_it_is_hashed() {
        let mut lockout = Lockout::default();
        let pair = |salt: &[u8]| Pair::new([127, 0, 0, 1].into(), salt);
        assert_eq!(lockout.note(pair(b"salt"), false, Some(b"old")), Err(Failure::Wrong));

        assert_eq!(lockout.check_password(&pair(b"salt"), b"old"), Err(Failure::Wrong));
        assert_eq!(lockout.check_password(&pair(b"salt"), b"new"), Ok(()));
        // The password may have been changed back.
        assert_eq!(lockout.check_password(&pair(b"another salt"), b"old"), Ok(()));
    }
}
