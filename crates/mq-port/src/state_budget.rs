//! The memory for what clients leave with a broker between their requests, such as consumers and open transactions.
//!
//! Only its client can free such memory, so taking it never waits: the caller refuses, or tries again later. Each
//! connection has an *account*. The first bytes of an account are reserved for it, so that a few greedy clients do not
//! fail all modest ones. Beyond that, the accounts of a user have one [share](mq_broker::shares) together.

use mq_broker::memory::shares::{CLIENT_STATE_OF_POOL_DIVISOR, CONNECTION_RESERVE_DIVISOR};
use mq_broker::memory::{MemoryPool, Permit, Purpose};
use mq_broker::shares::{Warning, is_near, room};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// No reserve is lowered below this, which is enough for a client with one consumer.
const LOWERED_RESERVE_BYTES_MIN: usize = 16 << 10;

/// The sizes of a [`StateBudget`] where memory is ample.
#[derive(Clone, Copy, Debug)]
pub struct StateLimits {
    /// What all accounts together may have beyond their reserves.
    pub bytes_max: usize,
    /// What one account may have, with its reserve.
    pub share_bytes: usize,
    /// What each account can always have.
    pub reserved_bytes: usize,
}

/// Divides one permit of the memory pool among users and connections. The permit grows and shrinks with their accounts, so
/// the pool decides whether there is memory, and this type decides who may have it.
#[derive(Clone, Debug)]
pub struct StateBudget {
    limits: StateLimits,
    /// Whether the memory limit has lowered `limits`.
    is_lowered: bool,
    usage: Arc<Mutex<Usage>>,
}

/// What the accounts have beyond their reserves.
#[derive(Debug)]
struct Usage {
    memory: Permit,
    /// Of the users who have a share. No entry is 0.
    by_user: BTreeMap<Arc<str>, usize>,
}

/// What one connection has of a [`StateBudget`].
#[derive(Clone, Debug)]
pub struct Account(Arc<Balance>);

#[derive(Debug)]
struct Balance {
    budget: StateBudget,
    /// `None`: the client has no share, and may use the whole budget.
    user: Option<Arc<str>>,
    used_bytes: Mutex<usize>,
}

/// Memory of an account; given back when dropped.
#[derive(Debug)]
pub struct StatePermit {
    account: Account,
    size_bytes: usize,
}

/// The limit that is reached, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    /// The account has its whole share.
    #[error("of a connection may have {0} bytes")]
    Share(usize),
    /// All accounts together have the whole budget.
    #[error("of all connections may have {0} bytes")]
    Budget(usize),
    /// All accounts together have so much, and the memory limit allows no more.
    #[error(
        "of all connections have {0} bytes, and the memory limit allows no more (limits.memory_bytes_max)"
    )]
    Memory(usize),
    /// The accounts of the user have so much, and the rest is kept for other users.
    #[error("of this user have {0} bytes, and the rest is reserved for other users")]
    User(usize),
}

impl StateBudget {
    /// A budget of which nothing is used.
    pub fn new(memory: &MemoryPool, mut limits: StateLimits) -> StateBudget {
        let StateLimits { share_bytes, reserved_bytes, .. } = limits;
        assert!(reserved_bytes <= share_bytes, "a reserve of {reserved_bytes} in a share of {share_bytes}");

        let reserved_bytes_max =
            memory.limit().fit(usize::MAX, CONNECTION_RESERVE_DIVISOR).max(LOWERED_RESERVE_BYTES_MIN);
        limits.reserved_bytes = reserved_bytes.min(reserved_bytes_max);

        let allowed_bytes = memory.limit().pool_bytes() / CLIENT_STATE_OF_POOL_DIVISOR;
        let is_lowered = allowed_bytes < limits.bytes_max;
        if is_lowered {
            limits.bytes_max = allowed_bytes;
            limits.share_bytes = (allowed_bytes / 2).clamp(reserved_bytes, share_bytes);
        }

        let memory = memory.budget(Purpose::ClientState, limits.bytes_max).empty_permit();
        StateBudget {
            limits,
            is_lowered,
            usage: Arc::new(Mutex::new(Usage { memory, by_user: BTreeMap::new() })),
        }
    }

    /// An account for a new connection, whose user may have a share.
    pub fn open_account(&self, user: Option<&str>) -> Account {
        Account(Arc::new(Balance {
            budget: self.clone(),
            user: user.map(Arc::from),
            used_bytes: Mutex::new(0),
        }))
    }

    /// A warning if the budget is nearly used up. `what` names that which it counts.
    pub fn warning(&self, subject: &str, what: &str, advice: &str) -> Option<Warning> {
        let (usage, bytes_max) = (self.usage.lock(), self.limits.bytes_max);
        is_near(usage.memory.size_bytes(), bytes_max).then(|| {
            let text = format!("{what} take {} of {bytes_max} bytes", usage.memory.size_bytes());
            Warning::new(subject, &text, usage.by_user.iter().map(|(user, held)| (&**user, *held)), advice)
        })
    }

    fn add(&self, user: Option<&Arc<str>>, size_bytes: usize) -> Result<(), Shortage> {
        let (mut usage, bytes_max) = (self.usage.lock(), self.limits.bytes_max);
        let used_bytes = usage.memory.size_bytes();
        let free_bytes = bytes_max - used_bytes;
        if size_bytes > free_bytes {
            return Err(if self.is_lowered {
                Shortage::Memory(used_bytes)
            } else {
                Shortage::Budget(bytes_max)
            });
        }
        let held_bytes = user.and_then(|user| usage.by_user.get(user)).copied().unwrap_or(0);
        if user.is_some() && size_bytes > room(held_bytes, free_bytes) {
            return Err(Shortage::User(held_bytes));
        }
        if !usage.memory.try_grow(size_bytes) {
            return Err(Shortage::Memory(used_bytes));
        }

        if let Some(user) = user {
            usage.by_user.insert(Arc::clone(user), held_bytes + size_bytes);
        }
        Ok(())
    }

    fn remove(&self, user: Option<&Arc<str>>, size_bytes: usize) {
        let mut usage = self.usage.lock();
        let left_bytes = usage.memory.size_bytes() - size_bytes;
        usage.memory.shrink(left_bytes);
        let Some(user) = user else { return };
        match usage.by_user.get_mut(user) {
            Some(held_bytes) if *held_bytes > size_bytes => *held_bytes -= size_bytes,
            _ => _ = usage.by_user.remove(user),
        }
    }

    /// What an account that has so many bytes takes of the budget.
    fn beyond_reserve(&self, used_bytes: usize) -> usize {
        used_bytes.saturating_sub(self.limits.reserved_bytes)
    }
}

impl Account {
    /// A permit of this many bytes.
    ///
    /// # Errors
    /// So many are not free.
    pub fn take(&self, size_bytes: usize) -> Result<StatePermit, Shortage> {
        let budget = &self.0.budget;
        let share_bytes = budget.limits.share_bytes;
        let mut used_bytes = self.0.used_bytes.lock();
        let after_bytes = used_bytes.saturating_add(size_bytes);
        if after_bytes > share_bytes {
            return Err(Shortage::Share(share_bytes));
        }
        let more_bytes = budget.beyond_reserve(after_bytes) - budget.beyond_reserve(*used_bytes);
        if more_bytes > 0 {
            budget.add(self.0.user.as_ref(), more_bytes)?;
        }
        *used_bytes = after_bytes;
        Ok(StatePermit { account: self.clone(), size_bytes })
    }

    /// A permit for `count` things of `each_bytes`. If that is too much, for at least half as many as fit.
    ///
    /// # Errors
    /// Not even one fits.
    pub fn take_up_to(&self, mut count: usize, each_bytes: usize) -> Result<StatePermit, Shortage> {
        loop {
            match self.take(count.saturating_mul(each_bytes)) {
                Err(_) if count > 1 => count = count.div_ceil(2),
                taken => return taken,
            }
        }
    }

    fn give_back(&self, size_bytes: usize) {
        let (budget, mut used_bytes) = (&self.0.budget, self.0.used_bytes.lock());
        let after_bytes = used_bytes.checked_sub(size_bytes).expect("no more comes back than was taken");
        let freed_bytes = budget.beyond_reserve(*used_bytes) - budget.beyond_reserve(after_bytes);
        if freed_bytes > 0 {
            budget.remove(self.0.user.as_ref(), freed_bytes);
        }
        *used_bytes = after_bytes;
    }
}

impl StatePermit {
    /// How many bytes the permit is for.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Adds the bytes of another permit of the same account.
    pub fn merge(&mut self, mut other: StatePermit) {
        assert!(Arc::ptr_eq(&self.account.0, &other.account.0), "the permits are of different accounts");
        self.size_bytes += std::mem::take(&mut other.size_bytes);
    }

    /// Gives back what is beyond this many bytes.
    pub fn shrink(&mut self, size_bytes: usize) {
        if size_bytes < self.size_bytes {
            self.account.give_back(self.size_bytes - size_bytes);
            self.size_bytes = size_bytes;
        }
    }
}

impl Drop for StatePermit {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_broker::memory::MemoryLimit;

    fn budget() -> StateBudget {
        StateBudget::new(
            &MemoryPool::default(),
            StateLimits { bytes_max: 100, share_bytes: 70, reserved_bytes: 10 },
        )
    }

    #[test]
    fn an_account_has_at_most_its_share_and_at_least_its_reserve() {
        let budget = budget();
        let [greedy, second, modest] = [(); 3].map(|()| budget.open_account(None));
        let mut share = greedy.take(70).unwrap();
        assert_eq!(greedy.take(1).unwrap_err(), Shortage::Share(70));
        assert_eq!(second.take(51).unwrap_err(), Shortage::Budget(100));
        let rest = second.take(50).unwrap();
        let reserve = modest.take(10).unwrap();
        assert_eq!(modest.take(1).unwrap_err(), Shortage::Budget(100));

        share.shrink(65);
        share.merge(greedy.take(2).unwrap());
        assert_eq!(modest.take(4).unwrap_err(), Shortage::Budget(100));
        assert!(modest.take(3).is_ok());
        drop((share, rest, reserve));
        assert_eq!(budget.usage.lock().memory.size_bytes(), 0);
        assert_eq!(*greedy.0.used_bytes.lock(), 0);
    }

    #[test]
    fn the_accounts_of_one_user_leave_room_for_the_next_user() {
        let budget = budget();
        let [first, second, of_bob] = ["eve", "eve", "bob"].map(|user| budget.open_account(Some(user)));
        let mut permits = vec![first.take(70).unwrap()];
        assert_eq!(budget.warning("", "they", "wait"), None);
        permits.push(second.take(40).unwrap());
        assert_eq!(second.take(1).unwrap_err(), Shortage::User(90));
        assert!(budget.warning("", "they", "wait").unwrap().message.contains("\"eve\", with 90"));
        permits.push(of_bob.take(19).unwrap());
        drop(permits);
        assert!(budget.usage.lock().by_user.is_empty());
    }

    #[test]
    fn the_reserves_of_all_connections_fit_into_a_small_limit() {
        let limits = StateLimits { bytes_max: 256 << 20, share_bytes: 64 << 20, reserved_bytes: 128 << 10 };
        let budget = StateBudget::new(&MemoryPool::new(MemoryLimit::new(256 << 20)), limits);
        let permits =
            Vec::from_iter((0..2_048).map(|_| budget.open_account(None).take_up_to(128, 1 << 10).unwrap()));
        assert!(permits.iter().map(StatePermit::size_bytes).sum::<usize>() <= 64 << 20);
    }

    #[test]
    fn of_too_many_things_some_are_taken() {
        let account = budget().open_account(None);
        let permits = Vec::from_iter(std::iter::from_fn(|| account.take_up_to(100, 7).ok()));
        assert_eq!(Vec::from_iter(permits.iter().map(StatePermit::size_bytes)), [49, 14, 7]);
    }
}
