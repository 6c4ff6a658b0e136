//! When a leader uploads, and how an object gets into the list. A partition has one upload at a time.
//!
//! A tiered topic uploads as it is written, and so do all topics while backups are scheduled. Otherwise only a backup's
//! requests cause uploads.

use crate::Effect;
use crate::archive::{Change, ListChange, Listed, OBJECTS_COUNT_MAX, Object, ObjectName, Objects, Upload};
use crate::controller::{ArchiveAction, ClusterCommand, Command, ReportedHealth};
use crate::partition::{Control, Partition, TopicState};
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::segments::Segments;
use crate::turn::Turn;
use mq_types::{Body, Index, Offset, planted};
use std::ops::Range;
use std::sync::Arc;

/// So many partial objects are replaced by a final one, however small they are.
const PARTIALS_COUNT_MAX: usize = 64;

/// For how long a request of a backup keeps uploads going, in ms.
const WANTED_MS: u64 = 30_000;

/// How often a leader without its list asks the controller for it, in ms.
const RELIST_INTERVAL_MS: u64 = 10_000;

/// The first pause between two early uploads for a damaged replica, in ms.
const EARLY_PAUSE_MS_MIN: u64 = 1_000;

/// The uploads of one leader in one term.
#[derive(Default)]
pub(super) struct Uploader {
    /// The name of the object that is on its way into the list, or else of the next one.
    name: ObjectName,
    phase: Phase,
    /// On the monotonic clock.
    wanted_until_ms: u64,
    next_relist_ms: u64,
    /// Listed objects that are missing or corrupt.
    distrusted: Vec<Object>,
    early: EarlyUploads,
    pub(super) waiting_bytes: u64,
    pub(super) problem: Option<Arc<str>>,
}

#[derive(Default, PartialEq)]
enum Phase {
    #[default]
    Idle,
    Uploading,
    Proposing(Change),
    Committing(Index),
}

impl Uploader {
    pub(super) fn has_proposal(&self) -> bool {
        matches!(self.phase, Phase::Proposing(_))
    }

    /// Whether the list may be about to lose objects.
    pub(super) fn is_repairing(&self) -> bool {
        !self.distrusted.is_empty()
    }

    /// See [`crate::archive::SavedPartition::floor`].
    pub(super) fn floor(&self) -> ObjectName {
        let is_skipped = planted!("floor_ignores_upload_in_flight") && self.phase != Phase::Idle;
        ObjectName { number: self.name.number + u64::from(is_skipped), salt: 0, ..self.name }
    }

    pub(super) fn want(&mut self, turn: &Turn) {
        self.wanted_until_ms = turn.now.monotonic_ms + WANTED_MS;
    }

    pub(super) fn distrust(&mut self, object: Object) {
        if !self.distrusted.contains(&object) {
            self.distrusted.push(object);
        }
    }

    /// Proposes another list, unless a change is under way.
    pub(super) fn replace_list(&mut self, objects: Vec<Object>) {
        if self.phase == Phase::Idle {
            self.phase = Phase::Proposing(Change::Replace(Objects { objects }));
            self.problem = None;
        }
    }

    fn end_upload(&mut self) {
        self.name.number += 1;
        self.phase = Phase::Idle;
    }
}

/// A damaged replica whose peers have evicted the entries that it lacks must evict its whole segment, so the leader uploads
/// before its own segment is full. The pauses double, so that lasting damage makes few small objects.
#[derive(Default)]
struct EarlyUploads {
    /// Final objects are due up to this offset.
    end: Offset,
    /// On the monotonic clock.
    next_ms: u64,
    pause_ms: u64,
}

impl EarlyUploads {
    fn update(&mut self, last_stable: Offset, status: &ReplicaStatus, turn: &Turn) {
        let mut replicas = turn.image.assignment(status.quorum).into_iter().flat_map(|it| &it.replicas);
        if !replicas.any(|info| info.health == ReportedHealth::Damaged) {
            *self = EarlyUploads::default();
        } else if last_stable > self.end && turn.now.monotonic_ms >= self.next_ms {
            let pause_ms = EARLY_PAUSE_MS_MIN.max(2 * self.pause_ms);
            *self = EarlyUploads { end: last_stable, next_ms: turn.now.monotonic_ms + pause_ms, pause_ms };
        }
    }
}

/// What a leader does next.
enum Plan {
    Rest,
    Stuck(&'static str),
    /// Empty the list, so that the whole log is uploaded again when it is needed.
    Clear,
    Final(Range<Offset>),
    Partial(Range<Offset>),
    Again(Object),
}

impl Partition {
    pub(super) fn follow_leadership(&mut self, status: &ReplicaStatus, turn: &Turn) {
        let term = (status.serving && turn.image.catalog.is_open()).then_some(status.leadership.term.0);
        if self.archive.uploader.as_ref().map(|uploader| uploader.name.term) != term {
            let name = |term| ObjectName { term, number: 0, salt: turn.options.seed };
            self.archive.uploader =
                term.map(|term| Box::new(Uploader { name: name(term), ..Uploader::default() }));
            self.archive.hold = None;
        }
    }

    /// Orders the next upload, if one is due. `expired_below`: compaction waits to remove tombstones below this offset.
    pub(crate) fn plan_upload(
        &mut self,
        expired_below: Offset,
        status: &ReplicaStatus,
        segments: &Segments,
        turn: &mut Turn,
    ) {
        self.follow_leadership(status, turn);
        let Some(mut uploader) = self.archive.uploader.take() else { return };
        if matches!(uploader.phase, Phase::Committing(index) if index <= status.applied) {
            uploader.end_upload();
        }
        if let Some(topic) = self.topic.as_ref().filter(|topic| topic.is_archived) {
            let is_steady = !topic.in_trash && (topic.config.evicts() || turn.image.catalog.is_scheduled());
            uploader.waiting_bytes =
                if is_steady { self.waiting_bytes(self.high_watermark, segments) } else { 0 };
            let is_local = |object: &Object| {
                topic.config.tiering.is_none() || object.base_offset >= self.local_start(segments).0
            };
            uploader
                .distrusted
                .retain(|bad| is_local(bad) && self.archive.list.objects().any(|listed| listed == bad));
            let is_wanted = is_steady || turn.now.monotonic_ms < uploader.wanted_until_ms;
            if topic.config.evicts() {
                uploader.early.update(self.last_stable(), status, turn);
            }
            if uploader.phase == Phase::Idle {
                let plan = match uploader.distrusted.first() {
                    _ if self.is_list_lost() && topic.config.tiering.is_some() => {
                        ask_for_list(&mut uploader, turn)
                    }
                    _ if self.is_list_lost() => Plan::Clear,
                    Some(object) if topic.config.tiering.is_some() => Plan::Again(*object),
                    Some(_) => Plan::Clear,
                    None => {
                        self.plan_next(topic, is_wanted, uploader.early.end, expired_below, segments, turn)
                    }
                };
                self.carry_out(&plan, &mut uploader, status, turn);
            }
        }
        self.archive.uploader = Some(uploader);
    }

    fn plan_next(
        &self,
        topic: &TopicState,
        is_wanted: bool,
        early_end: Offset,
        expired_below: Offset,
        segments: &Segments,
        turn: &Turn,
    ) -> Plan {
        let (list, object_bytes) = (&self.archive.list, turn.options.object_bytes);
        let stable = if planted!("final_object_passes_last_stable") {
            self.high_watermark
        } else {
            self.last_stable()
        };
        let unlisted = list.final_end().max(self.local_start(segments))..stable;
        let holds_tombstones = !list.is_empty() && expired_below > unlisted.start;
        if topic.config.compaction.is_some() && !self.is_held(turn) {
            // Each object counts for something, or a list of tiny ones would grow without end.
            let listed_bytes: u64 =
                list.finals.iter().map(|object| object.size_bytes.max(object_bytes / 256)).sum();
            if listed_bytes > 2 * segments.size_bytes().max(object_bytes) || (holds_tombstones && !is_wanted)
            {
                return Plan::Clear;
            }
        }
        if !is_wanted {
            return Plan::Rest;
        }
        // A sealed segment can be evicted as soon as it is covered.
        let covers_segment =
            || segments.sealed_end_after(unlisted.start).is_some_and(|end| end <= unlisted.end);
        let is_due = segments.bytes_within(&unlisted) >= object_bytes
            || holds_tombstones
            || unlisted.start < early_end
            || list.partials.len() >= PARTIALS_COUNT_MAX
            || (topic.config.evicts() && (turn.admission.disk_full || covers_segment()));
        let uncovered = list.end().max(unlisted.start)..self.cut_to_upload().unwrap_or_default();
        if list.finals.len() >= OBJECTS_COUNT_MAX {
            Plan::Stuck("the partition has as many objects as it may have; delete old records")
        } else if is_due && !unlisted.is_empty() {
            Plan::Final(unlisted)
        } else if !uncovered.is_empty() {
            Plan::Partial(uncovered)
        } else {
            Plan::Rest
        }
    }

    fn carry_out(&self, plan: &Plan, uploader: &mut Uploader, status: &ReplicaStatus, turn: &mut Turn) {
        let (offsets, is_final, size_bytes_max) = match plan {
            Plan::Rest => return uploader.problem = None,
            Plan::Stuck(problem) => return uploader.problem = Some((*problem).into()),
            Plan::Clear => return uploader.replace_list(Vec::new()),
            Plan::Final(offsets) => (offsets.clone(), true, turn.options.object_bytes),
            Plan::Partial(offsets) => (offsets.clone(), false, turn.options.object_bytes),
            Plan::Again(object) => (object.offsets(), object.is_final, u64::MAX),
        };
        if turn.admission.sees_archive && !turn.admission.stopping {
            let (ReplicaStatus { quorum, replica, .. }, outcomes) = (*status, self.outcomes().clone());
            let upload =
                Upload { quorum, replica, name: uploader.name, offsets, size_bytes_max, is_final, outcomes };
            turn.push(Effect::Upload(Box::new(upload)));
            uploader.phase = Phase::Uploading;
        }
    }

    /// Takes the result of an upload.
    pub(crate) fn uploaded(&mut self, name: ObjectName, outcome: Result<Object, String>) {
        let Some(uploader) = self.archive.uploader.as_mut().filter(|uploader| uploader.name == name) else {
            return;
        };
        assert!(uploader.phase == Phase::Uploading, "each upload has one result");
        match outcome {
            Ok(object) => uploader.phase = Phase::Proposing(Change::Add(Listed { object, log_start: 0 })),
            Err(_) => uploader.end_upload(), // the object may still appear, so its name is spent
        }
        uploader.problem = outcome.err().map(Into::into);
    }

    /// Adds the change of the list to the entries of this turn.
    pub(in crate::partition) fn build_list_change(
        &mut self,
        status: &ReplicaStatus,
        builder: &mut Option<EntryBuilder>,
        turn: &Turn,
    ) {
        self.follow_leadership(status, turn);
        let (Some(uploader), Some(builder)) = (&mut self.archive.uploader, builder) else { return };
        let Phase::Proposing(change) = &mut uploader.phase else { return };
        if let Change::Add(listed) = change {
            listed.log_start = self.log_start.0;
        }
        let entry = Control::Objects(ListChange { change: Some(change.clone()) });
        // With the present time, the entry would make the records before it look younger to retention.
        let index = builder.push_at(builder.last_appended_at_ms(), Body::Control(entry.encode()));
        uploader.phase = Phase::Committing(index);
    }

    /// The first offset that can be uploaded from this replica.
    fn local_start(&self, segments: &Segments) -> Offset {
        self.log_start.max(self.evicted_below(segments))
    }

    /// About how many bytes below `end` no object covers.
    pub(super) fn waiting_bytes(&self, end: Offset, segments: &Segments) -> u64 {
        segments.bytes_within(&(self.archive.list.end().max(self.log_start)..end))
    }

    /// The offset up to which this leader may let tombstones expire. An object may have a value, so its tombstone must get
    /// into a later one. Tombstones that had expired before the first upload do no harm: their values were gone by then.
    pub(crate) fn expiry_max(&self, turn: &Turn) -> Offset {
        let is_idle = self.archive.uploader.as_ref().is_some_and(|uploader| uploader.phase == Phase::Idle);
        let has_none = self.archive.list.is_empty() && (is_idle || !turn.image.catalog.is_open());
        match has_none || planted!("tombstone_expires_before_upload") {
            true => Offset(u64::MAX),
            false if self.archive.uploader.is_none() => Offset(0),
            false => self.archive.list.final_end(),
        }
    }

    pub(super) fn is_uploading(&self) -> bool {
        self.archive.uploader.as_ref().is_some_and(|uploader| uploader.phase != Phase::Idle)
    }
}

fn ask_for_list(uploader: &mut Uploader, turn: &mut Turn) -> Plan {
    if turn.now.monotonic_ms >= uploader.next_relist_ms {
        uploader.next_relist_ms = turn.now.monotonic_ms + RELIST_INTERVAL_MS;
        turn.command(Command::Cluster(ClusterCommand::ChangeArchive(ArchiveAction::WantLists(()).into())));
    }
    Plan::Stuck("corruption has hidden the list of objects, which is being rebuilt from the store")
}
