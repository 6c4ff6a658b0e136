//! Memory pressure: which kinds of stored state may not grow, and whether producers are blocked.
//!
//! A limit for each partition does not bound a broker's memory, because a broker has thousands of partitions. So a broker
//! sums each kind of state over all its replicas, and derives its [`Pressure`] from the sums. A follower cannot refuse what
//! its leader has committed, so brokers tell each other their pressure, and only leaders act on it. Replicated state
//! therefore never depends on the memory of the replica that applies it.

use std::ops::{AddAssign, Index, IndexMut, SubAssign};

/// While all state together is full, a kind may still grow to the total limit divided by this. Otherwise one kind could
/// keep all others from working.
pub const FLOOR_DIVISOR: usize = 21;

/// A kind of state that clients can make grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateKind {
    /// Replicas and their queues. When full, none is created.
    Partitions,
    /// The sequence numbers and last markers of producers. When full, a partition refuses producers that it does not know.
    Producers,
    /// The offsets of aborted transactions. When full, a partition begins no transaction.
    Aborts,
    /// Queue records that wait out of order, and recalls. When full, queues behave as at their own limit.
    Backlogs,
    /// The locks and the look-ahead of queue leaders. When full, a partition has only its fair share of both.
    Deliveries,
    /// Groups, offsets, transactional ids and the keys of atomic calls. When full, coordinators refuse requests that add to them.
    Groups,
    /// The lists of sealed segments and of objects. When full, a partition with long lists refuses records.
    Segments,
    /// The idempotency keys in partitions. When full, a partition with many of them refuses new ones.
    Keys,
}

impl StateKind {
    /// All kinds. The position of a kind is its bit in [`Pressure::bits`], which brokers send to each other.
    pub const ALL: [StateKind; 8] = [
        StateKind::Partitions,
        StateKind::Producers,
        StateKind::Aborts,
        StateKind::Backlogs,
        StateKind::Deliveries,
        StateKind::Groups,
        StateKind::Segments,
        StateKind::Keys,
    ];

    /// The value of the label `kind` in the metrics.
    pub fn label(self) -> &'static str {
        match self {
            StateKind::Partitions => "partitions",
            StateKind::Producers => "producers",
            StateKind::Aborts => "aborts",
            StateKind::Backlogs => "backlogs",
            StateKind::Deliveries => "deliveries",
            StateKind::Groups => "groups",
            StateKind::Segments => "segments",
            StateKind::Keys => "keys",
        }
    }

    /// The name of the state in messages.
    pub fn description(self) -> &'static str {
        match self {
            StateKind::Partitions => "partitions and queues",
            StateKind::Producers => "idempotent producers",
            StateKind::Aborts => "aborted transactions",
            StateKind::Backlogs => "queue backlogs",
            StateKind::Deliveries => "unacknowledged queue records",
            StateKind::Groups => "groups and atomic calls",
            StateKind::Segments => "segments and archived objects",
            StateKind::Keys => "idempotency keys",
        }
    }

    /// The ways in which an operator can make room, apart from raising the memory limit.
    pub fn advice(self) -> &'static str {
        match self {
            StateKind::Partitions => "delete unused topics, queues and groups",
            StateKind::Producers => "reuse producers (idle ones are forgotten after 15 to 30 minutes)",
            StateKind::Aborts => "delete old records or shorten retention",
            StateKind::Backlogs => "consume the backlogs, and redrive or purge dead letters",
            StateKind::Deliveries => "lower the prefetch of consumers",
            StateKind::Groups => "delete unused groups, or send more records with each atomic call",
            StateKind::Segments => "delete old records, shorten retention, or use larger segments",
            StateKind::Keys => "send more records with each key, or shorten idempotency.window.ms",
        }
    }
}

/// A number of bytes for each kind of state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateBytes([usize; StateKind::ALL.len()]);

impl StateBytes {
    /// The bytes that a function gives for each kind.
    pub fn from_fn(bytes_of: impl FnMut(StateKind) -> usize) -> StateBytes {
        StateBytes(StateKind::ALL.map(bytes_of))
    }

    /// The sum over all kinds.
    pub fn total(&self) -> usize {
        self.0.iter().sum()
    }
}

impl Index<StateKind> for StateBytes {
    type Output = usize;

    fn index(&self, kind: StateKind) -> &usize {
        &self.0[kind as usize]
    }
}

impl IndexMut<StateKind> for StateBytes {
    fn index_mut(&mut self, kind: StateKind) -> &mut usize {
        &mut self.0[kind as usize]
    }
}

impl AddAssign for StateBytes {
    fn add_assign(&mut self, other: StateBytes) {
        *self = StateBytes::from_fn(|kind| self[kind] + other[kind]);
    }
}

impl SubAssign for StateBytes {
    fn sub_assign(&mut self, other: StateBytes) {
        *self = StateBytes::from_fn(|kind| self[kind].checked_sub(other[kind]).expect("it was added before"));
    }
}

/// How much state a broker may have. The default is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateLimits {
    /// The limit of each kind. These add up to more than `total_bytes`, since few brokers need much of every kind.
    pub bytes: StateBytes,
    /// The limit of all kinds together.
    pub total_bytes: usize,
}

impl Default for StateLimits {
    fn default() -> StateLimits {
        StateLimits { bytes: StateBytes::from_fn(|_| usize::MAX), total_bytes: usize::MAX }
    }
}

impl StateLimits {
    /// The pressure of a broker with this much state.
    pub fn pressure(&self, used: StateBytes) -> Pressure {
        let full_kinds = StateKind::ALL.into_iter().filter(|kind| self.is_full(*kind, used));
        let pressure = full_kinds.fold(Pressure::NONE, Pressure::with_full);

        // Producers must be idle for a while before they can be forgotten, so that begins before any is refused.
        let has_many_producers = used[StateKind::Producers] >= self.bytes[StateKind::Producers] / 2;
        if has_many_producers || pressure.is_full(StateKind::Producers) {
            pressure.with(Pressure::MANY_PRODUCERS)
        } else {
            pressure
        }
    }

    fn is_full(&self, kind: StateKind, used: StateBytes) -> bool {
        let floor_bytes = self.total_bytes / FLOOR_DIVISOR;
        let is_above_floor = match kind {
            // The operator limits the number of partitions, and may devote a whole broker to them.
            StateKind::Partitions => used.total() - used[kind] >= 2 * floor_bytes,
            _ => used[kind] >= floor_bytes,
        };
        used[kind] >= self.bytes[kind] || (used.total() >= self.total_bytes && is_above_floor)
    }
}

/// The restrictions that a broker asks of the leaders of its replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pressure(u32);

impl Pressure {
    /// The broker has enough memory.
    pub const NONE: Pressure = Pressure(0);
    /// The measured memory is near the limit, so no records are accepted.
    pub const ALARM: Pressure = Pressure(1 << 16);
    /// Idle producers are forgotten as soon as that is safe.
    pub const MANY_PRODUCERS: Pressure = Pressure(1 << 17);

    /// This kind of state may not grow.
    pub const fn full(kind: StateKind) -> Pressure {
        Pressure(1 << kind as u32)
    }

    /// The pressure that another broker has sent. Bits that only a newer version knows have no effect.
    pub const fn from_bits(bits: u32) -> Pressure {
        Pressure(bits)
    }

    /// The form in which the pressure is sent.
    pub const fn bits(self) -> u32 {
        self.0
    }

    /// The union of both pressures.
    #[must_use]
    pub const fn with(self, other: Pressure) -> Pressure {
        Pressure(self.0 | other.0)
    }

    /// Whether both pressures have anything in common.
    pub const fn has(self, other: Pressure) -> bool {
        self.0 & other.0 != 0
    }

    /// Whether this kind of state may not grow.
    pub const fn is_full(self, kind: StateKind) -> bool {
        self.has(Pressure::full(kind))
    }

    /// Whether anything is refused under this pressure that was not refused `before`.
    pub const fn refuses_more_than(self, before: Pressure) -> bool {
        self.0 & !before.with(Pressure::MANY_PRODUCERS).0 != 0
    }

    fn with_full(self, kind: StateKind) -> Pressure {
        self.with(Pressure::full(kind))
    }
}

/// Why a broker refuses a request for lack of memory. `None`: its alarm is raised.
pub(crate) fn explanation(full: Option<StateKind>) -> String {
    match full {
        None => "is near its memory limit, so producers are blocked until it has freed memory; `mqctl cluster health` \
                 names the largest uses"
            .to_owned(),
        Some(kind) => format!(
            "has no memory for more {}; {}, or raise limits.memory_bytes_max",
            kind.description(),
            kind.advice()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::StateKind::{Aborts, Groups, Partitions, Producers};
    use super::*;

    fn pressure(used: &[(StateKind, usize)]) -> Pressure {
        let bytes = StateBytes::from_fn(|kind| if kind == Partitions { usize::MAX } else { 600 });
        let mut all = StateBytes::default();
        used.iter().for_each(|(kind, bytes)| all[*kind] = *bytes);
        StateLimits { bytes, total_bytes: 2_100 }.pressure(all)
    }

    fn full(used: &[(StateKind, usize)]) -> Vec<StateKind> {
        StateKind::ALL.into_iter().filter(|kind| pressure(used).is_full(*kind)).collect()
    }

    #[test]
    fn a_kind_is_full_at_its_own_limit() {
        assert_eq!(full(&[(Producers, 599), (Groups, 599)]), []);
        assert_eq!(full(&[(Producers, 600), (Groups, 599)]), [Producers]);
    }

    #[test]
    fn at_the_total_limit_only_small_kinds_grow() {
        assert_eq!(full(&[(Partitions, 1_500), (Groups, 500), (Aborts, 99)]), []);
        assert_eq!(full(&[(Partitions, 1_501), (Groups, 500), (Aborts, 99)]), [Partitions, Groups]);
    }

    #[test]
    fn a_broker_may_be_devoted_to_partitions() {
        assert_eq!(full(&[(Partitions, 5_000), (Groups, 199)]), [Groups]);
    }

    #[test]
    fn idle_producers_are_forgotten_before_new_ones_are_refused() {
        assert_eq!(pressure(&[(Producers, 299)]), Pressure::NONE);
        assert_eq!(pressure(&[(Producers, 300)]), Pressure::MANY_PRODUCERS);
        assert!(pressure(&[(Partitions, 2_000), (Producers, 100)]).has(Pressure::MANY_PRODUCERS));
    }
}
