//! Heals a damaged replica in place. The replica keeps its vote: replacing it would lose records when two replicas are
//! damaged in different places.
//!
//! This file knows the damaged places, and keeps the replica's durable health in step with them:
//!
//! 1. A replica is marked as damaged when the first place is reported. Only the mark is stored, so after a restart the
//!    whole log is verified.
//! 2. A corrupt snapshot is replaced by a new one from memory.
//! 3. A damaged segment is healed once it has left the log, rewritten or trimmed (`segments`). The corrupt entries come
//!    from the other members (`search`, `serving`), unless nobody needs them any more (`fillers`).
//! 4. When no place is left, the replica is marked as sound, and tells the controller.

mod context;
mod fillers;
mod pause;
mod search;
mod segments;
mod serving;

pub(super) use context::{HealingTurn, Order};

use crate::Effect;
use mq_types::healing::Place;
use mq_types::persist::ReplicaHealth;
use mq_types::{ReplicaId, SegmentNumber};
use pause::Pause;
use segments::{DamagedSegment, Task};
use serving::ServedReads;
use std::collections::BTreeMap;

/// The longest pause before work on the disk is tried again, in ms. Each try may read a whole segment or log.
const DISK_RETRY_MS_MAX: u64 = 300_000;

/// The healing of one replica, and its part in the healing of the others.
#[derive(Debug, Default)]
pub(crate) struct Healing {
    /// Whether the newest mark says "damaged", be it durable or not.
    is_marked: bool,
    verification: Verification,
    is_snapshot_corrupt: bool,
    /// The damaged segments. All of them are in the log.
    segments: BTreeMap<SegmentNumber, DamagedSegment>,
    /// The work on one of these segments.
    task: Option<Box<Task>>,
    /// Between two requests to seal a damaged active segment.
    roll_pause: Pause,
    /// The member that has sent entries last. It is asked first.
    last_source: Option<ReplicaId>,
    served: ServedReads,
}

/// The scrub that finds the damaged places of a replica again after a restart.
#[derive(Clone, Copy, Debug, Default)]
enum Verification {
    #[default]
    NotNeeded,
    Due(Pause),
    Running(Pause),
}

impl Healing {
    /// The healing of a replica that recovery has found in this health.
    pub(super) fn recovered(health: ReplicaHealth, has_corrupt_frame: bool) -> Healing {
        let is_marked = health == ReplicaHealth::Damaged;
        let verification = match is_marked || has_corrupt_frame {
            true => Verification::Due(Pause::default()),
            false => Verification::NotNeeded,
        };
        Healing { is_marked, verification, ..Healing::default() }
    }

    /// Whether the replica neither heals nor helps another one to.
    pub(super) fn is_idle(&self) -> bool {
        !self.has_damage() && !self.is_marked && self.task.is_none() && self.served.is_empty()
    }

    /// Whether any place is damaged, or may be.
    pub(super) fn has_damage(&self) -> bool {
        self.is_snapshot_corrupt
            || !self.segments.is_empty()
            || !matches!(self.verification, Verification::NotNeeded)
    }

    /// Whether the newest mark says "damaged", be it durable or not.
    pub(super) fn is_marked(&self) -> bool {
        self.is_marked
    }

    /// Takes a place in which the shell has found corruption. A report may be late, and name a segment that has left
    /// the log.
    pub(crate) fn damage_found(&mut self, place: Place, context: &mut HealingTurn<'_>) {
        match place {
            _ if context.core.member.is_none() => {}
            Place::Snapshot => self.is_snapshot_corrupt = true,
            Place::Segment(number) if context.core.segments.find(number).is_some() => {
                self.segments.entry(number).or_default();
            }
            Place::Segment(_) => {}
        }
        self.update_mark(context);
    }

    /// The scrub that this replica has asked for has ended.
    pub(super) fn verified(&mut self, is_complete: bool, now_ms: u64) {
        let Verification::Running(mut pause) = self.verification else { return };
        pause.begin(now_ms, DISK_RETRY_MS_MAX);
        self.verification = if is_complete { Verification::NotNeeded } else { Verification::Due(pause) };
    }

    /// Takes the next step of healing, if one is due. Must be called in every turn of the replica.
    pub(super) fn heal(&mut self, context: &mut HealingTurn<'_>) {
        self.continue_search(context);
        let is_sound = !self.is_marked && !self.has_damage();
        if is_sound || context.core.member.is_none() || context.core.writes.is_marking_lost() {
            return;
        }
        if let Verification::Due(pause) = self.verification
            && pause.is_over(context.turn.now.monotonic_ms)
        {
            self.verification = Verification::Running(pause);
            context.turn.push(Effect::Verify { quorum: context.core.quorum, replica: context.core.replica });
        }
        // On a full disk, new files would take the room that trims need.
        let may_write = !context.turn.admission.disk_full && !context.turn.admission.stopping;
        if context.core.health == ReplicaHealth::Damaged && may_write && !context.status.is_installing {
            if self.is_snapshot_corrupt && !context.status.lacks_state {
                // Writes become durable in order, so the mark "sound" cannot overtake the snapshot.
                context.orders.push(Order::ReplaceSnapshot);
                self.is_snapshot_corrupt = false;
            }
            self.heal_segments(context);
        }
        self.update_mark(context);
    }

    fn update_mark(&mut self, context: &mut HealingTurn<'_>) {
        if context.core.member.is_none() || context.core.writes.is_marking_lost() {
            return;
        }
        let is_damaged = self.has_damage() || (self.is_marked && context.status.lacks_state);
        if std::mem::replace(&mut self.is_marked, is_damaged) != is_damaged {
            let health = if is_damaged { ReplicaHealth::Damaged } else { ReplicaHealth::Sound };
            context.orders.push(Order::Mark(health));
        }
    }
}
