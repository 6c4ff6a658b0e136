//! The order and the pace in which a shard wakes its replicas, when it starts or a broker comes or goes.
//!
//! Tens of thousands of elections at once would hold up the partitions that are in use. A replica that gets a request or a
//! message does not wait here.

use crate::options::SleepLimits;
use mq_types::QuorumId;
use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

/// When a broker is down and many replicas sleep, none is woken for so many ticks. Otherwise each step in the election of a
/// busy partition would share its sync with hundreds of others.
const HEAD_START_TICKS: usize = 5;
/// Once so many times more replicas get ticks than are woken at once, so many times fewer are woken. Otherwise turns would
/// get so long that those which are awake hardly get their work done, and never sleep again.
const CROWDED_RATIO: usize = 8;

/// For how many ticks in a row the preferred leader must be up before leadership returns to it. A broker that crashes
/// at every start must not get any.
pub(crate) const PREFERRED_UP_TICKS: usize = 20;

/// Sorts replicas that wait to be woken: first those that may have no leader, and of these the one last written to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WakeRank {
    /// Whether the replica has not started, and may have a leader that is going to call it.
    pub(crate) awaits_roll_call: bool,
    pub(crate) leads: bool,
    pub(crate) last_appended_at_ms: Reverse<i64>,
}

/// The replicas that wait to be woken.
pub(crate) struct WakeQueue {
    wakes_at_once_max: usize,
    /// Those that have not started, or rely on a broker that has changed. The most urgent is the first.
    disturbed: VecDeque<(WakeRank, QuorumId)>,
    /// For how many more ticks they all wait.
    head_start_ticks: usize,
    /// For how many more ticks those that have not started wait for a roll call.
    roll_call_ticks: usize,
    /// The leaders that sleep although their preferred leader could take over.
    put_off_returns: BTreeSet<QuorumId>,
    /// For how many ticks no replica has been disturbed.
    calm_ticks: usize,
}

impl WakeQueue {
    pub(crate) fn new(limits: SleepLimits) -> WakeQueue {
        WakeQueue {
            wakes_at_once_max: limits.wakes_at_once_max,
            disturbed: VecDeque::new(),
            head_start_ticks: 0,
            roll_call_ticks: 0,
            put_off_returns: BTreeSet::new(),
            calm_ticks: 0,
        }
    }

    pub(crate) fn replace_disturbed(&mut self, disturbed: Vec<(WakeRank, QuorumId)>) {
        self.disturbed = disturbed.into();
        self.calm_ticks = 0;
    }

    pub(crate) fn has_disturbed(&self) -> bool {
        !self.disturbed.is_empty()
    }

    /// If many replicas have not started, lets them wait so many ticks for their leaders. One that starts by itself asks
    /// for votes, and so wakes its whole quorum.
    pub(crate) fn await_roll_call(&mut self, ticks: usize) {
        if self.disturbed.len() > self.wakes_at_once_max {
            self.roll_call_ticks = ticks;
        }
    }

    /// A leader has called a replica, so others are probably about to.
    pub(crate) fn extend_roll_call(&mut self, ticks: usize) {
        if self.roll_call_ticks > 0 {
            self.roll_call_ticks = ticks;
        }
    }

    /// A broker is probably down.
    pub(crate) fn give_head_start(&mut self, sleeping_count: usize) {
        // Not while any wait already, or a link that breaks again and again would keep them asleep.
        if self.disturbed.is_empty() && sleeping_count > self.wakes_at_once_max {
            self.head_start_ticks = HEAD_START_TICKS;
        }
    }

    /// Without metadata a shard sends no pulses, and so no leader has a reason to call.
    pub(crate) fn tick(&mut self, has_metadata: bool) {
        self.head_start_ticks = self.head_start_ticks.saturating_sub(1);
        self.roll_call_ticks = self.roll_call_ticks.saturating_sub(usize::from(has_metadata));
        self.calm_ticks = if self.has_disturbed() { 0 } else { self.calm_ticks.saturating_add(1) };
    }

    /// How many disturbed replicas may be woken now, while so many get ticks.
    pub(crate) fn wakes_count(&self, ticked_count: usize) -> usize {
        let most = self.wakes_at_once_max;
        let room = (most * CROWDED_RATIO).saturating_sub(ticked_count);
        room.clamp(most.div_ceil(CROWDED_RATIO), most)
    }

    /// The next replica whose turn has come. It may have been woken or deleted meanwhile.
    pub(crate) fn pop_disturbed(&mut self) -> Option<QuorumId> {
        let is_due = |(rank, _): &mut (WakeRank, QuorumId)| {
            self.head_start_ticks == 0 && !(rank.awaits_roll_call && self.roll_call_ticks > 0)
        };
        let (_, quorum) = self.disturbed.pop_front_if(is_due)?;
        if self.disturbed.is_empty() {
            self.disturbed = VecDeque::new(); // frees the memory
        }
        Some(quorum)
    }

    pub(crate) fn put_off_return(&mut self, quorum: QuorumId) {
        self.put_off_returns.insert(quorum);
    }

    /// The next leader to give way. Those wait until all disturbed replicas have had their turn, so that a broker that
    /// returns is first in sync everywhere.
    pub(crate) fn pop_return(&mut self) -> Option<QuorumId> {
        if self.calm_ticks < PREFERRED_UP_TICKS { None } else { self.put_off_returns.pop_first() }
    }
}
