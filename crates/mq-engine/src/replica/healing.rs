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

mod fillers;
mod pause;
mod search;
mod segments;
mod serving;

pub(crate) use serving::is_read_for_healing;

use super::Replica;
use crate::turn::Turn;
use crate::{Effect, Event};
use mq_controller::Command;
use mq_model::Feature;
use mq_model::image::{Image, ReportedHealth};
use mq_types::healing::Place;
use mq_types::persist::{ReplicaHealth, Snapshot};
use mq_types::{Level, ReplicaId, SegmentNumber};
use pause::Pause;
use segments::{DamagedSegment, Task};
use serving::ServedReads;
use std::collections::BTreeMap;

/// Brokers of earlier levels know neither the messages that fetch entries, nor [`Command::ReplicaHealed`].
const HEALING: Feature = Feature { name: "healing from other replicas", level: Level::THIRD };

/// The longest pause before work on the disk is tried again, in ms. Each try may read a whole segment or log.
const DISK_RETRY_MS_MAX: u64 = 300_000;

/// The healing of one replica, and its part in the healing of the others.
#[derive(Debug, Default)]
pub(super) struct Healing {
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
}

impl Replica {
    /// Takes a place in which the shell has found corruption. A report may be late, and name a segment that has left
    /// the log.
    pub(crate) fn damage_found(&mut self, place: Place) {
        match place {
            _ if self.member.is_none() => {}
            Place::Snapshot => self.healing.is_snapshot_corrupt = true,
            Place::Segment(number) if self.segments.find(number).is_some() => {
                self.healing.segments.entry(number).or_default();
            }
            Place::Segment(_) => {}
        }
        self.update_mark();
    }

    /// The scrub that this replica has asked for has ended.
    pub(crate) fn verified(&mut self, is_complete: bool, turn: &Turn) {
        let Verification::Running(mut pause) = self.healing.verification else { return };
        pause.begin(turn.now.monotonic_ms, DISK_RETRY_MS_MAX);
        self.healing.verification =
            if is_complete { Verification::NotNeeded } else { Verification::Due(pause) };
    }

    /// Takes the next step of healing, if one is due. Must be called in every turn of the replica.
    pub(crate) fn heal(&mut self, turn: &mut Turn) {
        self.continue_search(turn);
        let is_sound = !self.healing.is_marked && !self.healing.has_damage();
        if is_sound || self.member.is_none() || self.writes.is_marking_lost() {
            return;
        }
        if let Verification::Due(pause) = self.healing.verification
            && pause.is_over(turn.now.monotonic_ms)
        {
            self.healing.verification = Verification::Running(pause);
            turn.push(Effect::Verify { quorum: self.quorum, replica: self.replica });
        }
        // On a full disk, new files would take the room that trims need.
        let may_write = !turn.admission.disk_full && !turn.admission.stopping;
        if self.health == ReplicaHealth::Damaged && may_write && !self.status().is_installing {
            if self.healing.is_snapshot_corrupt && !self.lacks_state() {
                // Writes become durable in order, so the mark "sound" cannot overtake the snapshot.
                self.replace_snapshot();
                self.healing.is_snapshot_corrupt = false;
            }
            self.heal_segments(turn);
        }
        self.update_mark();
    }

    /// Adds a snapshot from memory to the next write. The controller and the coordinators trim their log with it.
    fn replace_snapshot(&mut self) {
        assert!(!self.lacks_state(), "an incomplete state replaces no snapshot");
        let status = self.status();
        if let Some(partition) = self.machine.partition_mut() {
            return partition.take_snapshot(&status, &mut self.writes);
        }
        let data = self.machine.encode_state(self.applied).expect("the state is as of the last entry");
        self.writes.replace_log_with(Snapshot { index: self.applied, data });
    }

    fn update_mark(&mut self) {
        if self.member.is_none() || self.writes.is_marking_lost() {
            return;
        }
        let is_damaged = self.healing.has_damage() || (self.healing.is_marked && self.lacks_state());
        if std::mem::replace(&mut self.healing.is_marked, is_damaged) != is_damaged {
            let health = if is_damaged { ReplicaHealth::Damaged } else { ReplicaHealth::Sound };
            self.writes.next_write().health = Some(health);
        }
    }

    /// The mark "damaged" is durable.
    pub(super) fn marked_damaged(&mut self, turn: &mut Turn) {
        if std::mem::replace(&mut self.health, ReplicaHealth::Damaged) == ReplicaHealth::Damaged {
            return;
        }
        if let Some(member) = &mut self.member {
            member.set_damaged();
        }
        turn.event(Event::Damaged { quorum: self.quorum, replica: self.replica });
    }

    /// The mark "sound" is durable. It has no effect if more damage was found meanwhile.
    pub(super) fn marked_sound(&mut self, turn: &mut Turn) {
        if self.health != ReplicaHealth::Damaged || self.healing.is_marked {
            return;
        }
        self.health = ReplicaHealth::Sound;
        turn.event(Event::Healed { quorum: self.quorum, replica: self.replica });
        if let Some(command) = self.healed_command(&turn.image) {
            turn.command(command);
        }
    }

    /// The command that reports this replica as healed; `None` unless it is sound and the metadata calls it damaged.
    pub(crate) fn healed_command(&self, image: &Image) -> Option<Command> {
        let known = self.desired.assignment.get(self.replica)?.health;
        let is_due = known == ReportedHealth::Damaged && self.shown_health() == ReplicaHealth::Sound;
        (is_due && image.has(HEALING))
            .then_some(Command::ReplicaHealed { quorum: self.quorum, replica: self.replica })
    }
}
