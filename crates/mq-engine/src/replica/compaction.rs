//! Decides when a replica compacts its log, and how far. Each replica compacts by itself, within two bounds that the
//! leader collects and sends with its heartbeats. A bound that was true once stays true, so neither is in the log.
//!
//! 1. **Only entries that all members have are compacted.** An emptied entry does not name its producer. So it may go
//!    only to a replica that is added later, whose install snapshot has a newer producer table.
//! 2. **A tombstone is removed only after all members have removed the values that it deletes**, and each has waited
//!    for `delete.retention.ms` since. That all members have the tombstone is not enough: a new replica, or a reader,
//!    could get the value from a leader that has not compacted yet, and then miss the tombstone at one that has.

mod plan;

use super::ReplicaStatus;
use super::core::Core;
use super::membership::reports::knows_all_logs;
use crate::Effect;
use crate::partition::{Partition, retention};
use crate::turn::Turn;
use crate::writes::Writes;
use mq_model::config::{CompactionConfig, TopicConfig};
use mq_raft::{Member, Priority};
use mq_types::compaction::{CompactionBounds, CompactionOrder, CompactionReport, CompactionState};
use mq_types::message::MessageKind;
use mq_types::{Backoff, Index, Message, Offset, ReplicaId, Term};
use plan::{Plan, Planner};
use std::collections::BTreeMap;

/// The pause after a failed pass. A corrupt frame fails every pass.
const RETRY_BACKOFF: Backoff = Backoff { first_ms: 1_000, max_ms: 3_600_000 };
/// Segments are merged up to this size, unless the topic's segments are smaller. A pass needs as much free space.
const MERGED_BYTES_MAX: u64 = 128 << 20;

/// What compaction must know of the other parts of its replica.
pub(super) struct Around<'a> {
    pub(super) status: &'a ReplicaStatus,
    pub(super) is_awake: bool,
    /// Whether healing is rewriting a segment.
    pub(super) is_healing: bool,
    /// The index before the first damaged segment; `None`: no segment is damaged.
    pub(super) undamaged_through: Option<Index>,
}

/// The compaction of one replica.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Compaction {
    /// Whether the topic was a compacted one when a pass was last planned.
    pub(super) is_enabled: bool,
    pub(super) state: CompactionState,
    /// The highest bounds that any leader has found.
    bounds: CompactionBounds,
    /// Each follower's `expired_below`, and the term in which it has told that.
    followers: BTreeMap<ReplicaId, (Term, Offset)>,
    /// A damaged replica waits until this log is clean up to here.
    awaited_end: Offset,
    pub(super) is_running: bool,
    /// True if the shell has been told that healing waits for the running pass.
    is_hurried: bool,
    retry_pause_ms: u64,
    retry_at_ms: u64,
}

impl Compaction {
    /// Takes the bounds in a peer's message.
    pub(super) fn heard(&mut self, message: &Message, member: &Member) {
        match message.kind {
            MessageKind::Heartbeat => self.raise_bounds(message.compaction),
            MessageKind::HeartbeatResponse if self.is_enabled && member.peer(message.from).is_some() => {
                self.followers.insert(message.from, (message.term, message.compaction.expired_below));
            }
            _ => {}
        }
    }

    /// Adds the bounds to the message if that is a heartbeat or its response.
    pub(super) fn attach_bounds(&self, message: &mut Message) {
        match message.kind {
            MessageKind::Heartbeat => message.compaction = self.bounds,
            MessageKind::HeartbeatResponse => message.compaction.expired_below = self.state.expired_below,
            _ => {}
        }
    }

    /// Makes a pass due until the log is clean up to this offset, however few of its records are dirty.
    pub(super) fn catch_up_to(&mut self, end_offset: Offset) {
        self.awaited_end = self.awaited_end.max(end_offset);
    }

    /// Tells the shell, once for each pass, that healing waits for the pass. A broker compacts one log at a time, so the pass
    /// could otherwise wait for hours behind those of other topics.
    pub(super) fn hurry(&mut self, core: &Core, turn: &mut Turn) {
        if self.is_running && !self.is_hurried {
            self.is_hurried = true;
            turn.push(Effect::HurryCompaction { quorum: core.quorum, replica: core.replica });
        }
    }

    /// Makes the log dirty again from this offset on, because removed values are about to return to it.
    pub(super) fn fall_back_to(&mut self, end_offset: Offset, writes: &mut Writes) {
        if end_offset < self.state.clean.end_offset {
            self.state.clean.end_offset = end_offset;
            self.state.expired_below = self.state.expired_below.min(end_offset);
            self.state.expiring = None;
            writes.next_write().compaction = Some(self.state);
        }
    }

    /// Lets the next pass begin at once, although the last ones have failed.
    pub(super) fn end_pause(&mut self) {
        self.retry_pause_ms = 0;
        self.retry_at_ms = 0;
    }

    fn raise_bounds(&mut self, bounds: CompactionBounds) {
        self.bounds.replicated = self.bounds.replicated.max(bounds.replicated);
        self.bounds.expired_below = self.bounds.expired_below.max(bounds.expired_below);
    }

    /// Raises the bounds to what is true of all members. Only what they have said in this leader's term counts: that
    /// was true before a later leader could add a member.
    fn collect_bounds(&mut self, leader: &Member, expiry_max: Offset) {
        let mut bounds = CompactionBounds {
            replicated: leader.applied_index(),
            expired_below: self.state.expired_below.min(expiry_max),
        };
        self.followers.retain(|replica, (term, _)| *term == leader.term() && leader.peer(*replica).is_some());
        for peer in leader.peers() {
            if mq_types::planted!("compaction_ignores_silent_members") && !peer.is_active() {
                continue;
            }
            bounds.replicated = bounds.replicated.min(peer.matched);
            if !mq_types::planted!("tombstones_expire_by_leader_alone") {
                let told = self.followers.get(&peer.replica).map_or(Offset(0), |(_, offset)| *offset);
                bounds.expired_below = bounds.expired_below.min(told);
            }
        }
        self.raise_bounds(bounds);
    }

    /// Whether healing may be waiting for a pass of this replica, or for the bounds of this leader. Compaction is then
    /// planned at every tick.
    pub(super) fn is_awaited(&self, core: &Core) -> bool {
        let has_damaged_member = |member: &Member| {
            let mut priorities =
                member.peers().into_iter().map(|peer| peer.priority).chain([member.priority()]);
            member.is_leader() && priorities.any(|priority| priority == Priority::Damaged)
        };
        self.awaited_end > self.state.clean.end_offset
            || (self.is_enabled && core.member.as_ref().is_some_and(has_damaged_member))
    }

    /// Seals the active segment or orders a pass, if that is due. `wall_ms`: the time by which age is judged; `None`
    /// while the clock is not believed.
    pub(super) fn plan(
        &mut self,
        core: &mut Core,
        around: &Around<'_>,
        wall_ms: Option<i64>,
        turn: &mut Turn,
    ) {
        let topic = core.machine.partition().and_then(Partition::maintained_topic);
        let compacted =
            topic.and_then(|topic| Some((topic.config.compaction?, topic.config, topic.segment_bytes)));
        self.is_enabled = compacted.is_some();
        if compacted.is_none() {
            self.followers.clear(); // they may fall back meanwhile
        }
        let (Some((config, topic, segment_bytes)), Some(member)) = (compacted, &core.member) else { return };
        if knows_all_logs(core, around.status) {
            self.collect_bounds(
                member,
                core.machine.partition().map_or(Offset(0), |it| it.archive.expiry_max(&it.local_log(), turn)),
            );
            // A sleeping leader has no regular heartbeats to carry the bounds, so it sends one. That wakes nobody.
            if let Some(member) = core.member.as_mut().filter(|_| !around.is_awake) {
                member.send_heartbeats();
            }
        }
        let status = around.status;
        if status.is_installing || status.withholds_state || core.writes.is_marking_lost() {
            return;
        }
        let state = wall_ms.map_or(self.state, |now| plan::expire(self.state, &config, now));
        if std::mem::replace(&mut self.state, state) != state {
            core.writes.next_write().compaction = Some(state);
        }
        let is_busy = self.is_running || around.is_healing || core.writes.is_swapping();
        if is_busy || turn.now.monotonic_ms < self.retry_at_ms {
            return;
        }
        self.order_pass(core, around, (config, &topic, segment_bytes), wall_ms, turn);
    }

    fn order_pass(
        &mut self,
        core: &mut Core,
        around: &Around<'_>,
        (config, topic, segment_bytes): (CompactionConfig, &TopicConfig, u64),
        wall_ms: Option<i64>,
        turn: &mut Turn,
    ) {
        let state = self.state;
        // The last record stays even if it is a tombstone, so a reader that goes by the offsets of records reaches the
        // high watermark.
        let last_offset = Offset(core.machine.high_watermark().0.saturating_sub(1));
        let tombstones_below = self.bounds.expired_below.min(state.expired_below).min(last_offset);
        // Recovery does not apply compacted entries again, so their effects must be durable.
        let index_max = self.bounds.replicated.min(core.applied).min(core.writes.next_commit(core.applied));
        // A pass would fail at a corrupt frame.
        let index_max = index_max.min(around.undamaged_through.unwrap_or(index_max));
        let partition = core.machine.partition_mut().expect("only partitions have topics");
        partition.producers.forget_aborted(tombstones_below);
        // The records of an open transaction may yet be aborted, and then must not have replaced any.
        let open = partition.producers.transactions().oldest_open();
        let open = open.filter(|_| !mq_types::planted!("open_transactions_compacted"));
        let index_max = open.map_or(index_max, |begin| index_max.min(begin.index.previous()));
        let (clean, awaited_end) = (state.clean, self.awaited_end);
        let planner = Planner { config, clean, awaited_end, index_max, tombstones_below, wall_ms };
        match planner.plan(&core.segments) {
            Plan::Roll if !core.writes.is_rolling() && !turn.admission.disk_full => {
                core.writes.next_write().roll = true;
            }
            Plan::Roll | Plan::Wait => {}
            Plan::Pass { end_offset, .. } if partition.archive.is_compaction_held(end_offset, turn) => {}
            Plan::Pass { through, end_offset } => {
                partition.archive.void_hold_below(end_offset);
                // Writes become durable in order, so the producer table is stored before the first swap.
                partition.ensure_snapshot(end_offset, around.status, &mut core.writes);
                self.is_running = true;
                turn.push(Effect::Compact(CompactionOrder {
                    quorum: core.quorum,
                    replica: core.replica,
                    dirty_from: state.clean.end_offset,
                    through,
                    tombstones_below,
                    outcomes: partition.outcomes().clone(),
                    merged_bytes_max: retention::segment_bytes_max(topic, segment_bytes)
                        .min(MERGED_BYTES_MAX),
                    merged_ms_max: retention::segment_ms_max(topic),
                }));
                if awaited_end > clean.end_offset {
                    self.hurry(core, turn);
                }
            }
        }
    }

    /// Takes the progress of the pass that this replica has ordered.
    pub(super) fn pass_reported(&mut self, core: &mut Core, report: CompactionReport, turn: &Turn) {
        if core.member.is_none() {
            return; // the replica is lost, or is being deleted
        }

        match report {
            // An earlier swap that this overwrites is void: the pass goes on without it only if its segments are gone.
            CompactionReport::Rewritten(swap) => {
                let last = core.segments.list().iter().rfind(|it| swap.replaced.contains(&it.number));
                if let Some((last, partition)) = last.zip(core.machine.partition_mut()) {
                    partition.archive.outdate_objects(last.end_offset);
                }
                core.writes.next_write().swap = Some(swap);
            }
            CompactionReport::Finished(clean) => {
                self.is_running = false;
                self.is_hurried = false;
                self.retry_pause_ms = 0;
                self.state.clean = clean;
                core.writes.next_write().compaction = Some(self.state);
            }
            CompactionReport::Failed => {
                self.is_running = false;
                self.is_hurried = false;
                self.retry_pause_ms = RETRY_BACKOFF.next_ms(self.retry_pause_ms);
                self.retry_at_ms = turn.now.monotonic_ms + self.retry_pause_ms;
            }
        }
    }
}
