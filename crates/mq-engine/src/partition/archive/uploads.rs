//! When a leader uploads, and how an object gets into the list. A partition has one upload at a time, and beside it
//! one in the background that replaces `outdated` objects.
//!
//! A tiered topic uploads as it is written, and so do all topics but compacted ones while backups are scheduled. Otherwise only
//! a backup's requests cause uploads.

use super::outdated::Outdated;
use super::{Archive, Compacting, LocalLog, packing};
use crate::Effect;
use crate::partition::{Control, TopicState};
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::segments::Segments;
use crate::turn::Turn;
use mq_controller::{ClusterCommand, Command};
use mq_model::archive::{Change, ListChange, Listed, OBJECTS_COUNT_MAX, Object, ObjectName, Objects, Upload};
use mq_model::controller::ArchiveAction;
use mq_model::image::ReportedHealth;
use mq_types::{Backoff, Body, Index, Offset, planted};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// So many partial objects are replaced by a final one, however small they are.
const PARTIALS_COUNT_MAX: usize = 64;

/// If more objects are damaged, others probably are too, so a topic that is not tiered uploads its whole log again.
const REPAIRS_COUNT_MAX: usize = 16;

/// For how long a request of a backup keeps uploads going, in ms.
const WANTED_MS: u64 = 30_000;

/// How often a leader without its list asks the controller for it, in ms.
const RELIST_INTERVAL_MS: u64 = 10_000;

/// The pause between two early uploads for a damaged replica.
const EARLY_BACKOFF: Backoff = Backoff { first_ms: 1_000, max_ms: u64::MAX };

/// The uploads of one leader in one term.
#[derive(Default)]
pub(super) struct Uploader {
    next_name: ObjectName,
    /// The name of the object that is on its way into the list.
    name: Option<ObjectName>,
    phase: Phase,
    /// On the monotonic clock.
    wanted_until_ms: u64,
    next_relist_ms: u64,
    /// Listed objects that are missing or corrupt.
    distrusted: BTreeMap<ObjectName, Object>,
    pub(super) outdated: Outdated,
    pub(super) list_requests: super::backups::ListRequests,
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

    /// Whether the list has damaged objects.
    pub(super) fn is_repairing(&self) -> bool {
        !self.distrusted.is_empty()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.phase == Phase::Idle
    }

    pub(super) fn distrusts(&self, object: &Object) -> bool {
        self.distrusted.contains_key(&object.name) || self.outdated.exists()
    }

    /// See [`mq_model::archive::SavedPartition::floor`].
    pub(super) fn floor(&self) -> ObjectName {
        let in_flight = if planted!("floor_ignores_upload_in_flight") { None } else { self.name };
        let lowest = in_flight.into_iter().chain(self.outdated.first_name()).fold(self.next_name, Ord::min);
        ObjectName { salt: 0, ..lowest }
    }

    pub(super) fn take_name(&mut self) -> ObjectName {
        let name = self.next_name;
        self.next_name.number += 1;
        name
    }

    pub(super) fn want(&mut self, turn: &Turn) {
        self.wanted_until_ms = turn.now.monotonic_ms + WANTED_MS;
    }

    pub(super) fn distrust(&mut self, object: Object) {
        self.distrusted.insert(object.name, object);
    }

    /// Proposes another list, unless a change is under way.
    pub(super) fn replace_list(&mut self, objects: Vec<Object>) {
        if self.phase == Phase::Idle {
            self.phase = Phase::Proposing(Change::Replace(Objects { objects }));
            self.problem = None;
        }
    }

    fn end_upload(&mut self) {
        self.name = None;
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
            let pause_ms = EARLY_BACKOFF.next_ms(self.pause_ms);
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
    /// Let the replicas evict for the list.
    Pin,
    /// Record that the tombstones below this offset are about to expire.
    Expire(Offset),
    Final(Range<Offset>),
    Partial(Range<Offset>),
    Again(Object),
}

pub(super) fn may_upload(turn: &Turn) -> bool {
    turn.admission.sees_archive && !turn.admission.stopping
}

/// The order for a final object.
fn upload_of(
    log: &LocalLog<'_>,
    name: ObjectName,
    offsets: Range<Offset>,
    status: &ReplicaStatus,
    turn: &Turn,
) -> Upload {
    Upload {
        quorum: status.quorum,
        replica: status.replica,
        name,
        offsets,
        log_start: log.log_start,
        size_bytes_max: turn.options.object_bytes,
        is_final: true,
        packed_for_backup: None,
        is_background: false,
        outcomes: log.transactions.outcomes.clone(),
    }
}

fn ask_for_list(uploader: &mut Uploader, turn: &mut Turn) -> Plan {
    if turn.now.monotonic_ms >= uploader.next_relist_ms {
        uploader.next_relist_ms = turn.now.monotonic_ms + RELIST_INTERVAL_MS;
        turn.command(Command::Cluster(ClusterCommand::ChangeArchive(ArchiveAction::WantLists(()).into())));
    }
    Plan::Stuck("the list of objects was lost to corruption, and is being rebuilt from the store")
}

impl Archive {
    pub(crate) fn follow_leadership(&mut self, status: &ReplicaStatus, turn: &Turn) {
        let term = (status.serving && turn.image.catalog.is_open()).then_some(status.leadership.term.0);
        if self.uploader.as_ref().map(|uploader| uploader.next_name.term) != term {
            let name = |term| ObjectName { term, number: 0, salt: turn.options.seed };
            self.uploader =
                term.map(|term| Box::new(Uploader { next_name: name(term), ..Uploader::default() }));
            self.hold = None;
        }
    }

    /// Orders the next upload, if one is due.
    pub(crate) fn plan_upload(
        &mut self,
        log: &LocalLog<'_>,
        compacting: Compacting,
        status: &ReplicaStatus,
        segments: &Segments,
        turn: &mut Turn,
    ) {
        self.follow_leadership(status, turn);
        let Some(mut uploader) = self.uploader.take() else { return };
        if matches!(uploader.phase, Phase::Committing(index) if index <= status.applied) {
            uploader.end_upload();
            uploader.outdated.list_changed();
        }
        self.follow_compaction(log, compacting, &mut uploader, segments);

        let Some(topic) = log.topic.filter(|topic| topic.is_archived) else {
            self.uploader = Some(uploader);
            return;
        };
        if let Some((name, offsets)) = self.replace_outdated(log, compacting, &mut uploader, segments, turn) {
            let upload = Upload { is_background: true, ..upload_of(log, name, offsets, status, turn) };
            turn.push(Effect::Upload(Box::new(upload)));
        }

        let is_scheduled = turn.image.catalog.is_scheduled() && topic.config.compaction.is_none();
        let is_steady = topic.is_maintained && (topic.config.evicts() || is_scheduled);
        uploader.waiting_bytes =
            if is_steady { self.waiting_bytes(log, log.high_watermark, segments) } else { 0 };
        if topic.config.evicts() {
            uploader.early.update(log.last_stable, status, turn);
        }

        if uploader.is_idle() {
            let is_asked =
                turn.now.monotonic_ms < uploader.wanted_until_ms && turn.image.catalog.expects_backup();
            let is_wanted = is_steady || is_asked || packing::is_unpacking_due(&self.list, log, turn);
            let is_current = !uploader.outdated.exists() && !compacting.is_rewriting;
            let expired_below = compacting.expired_below.min(uploader.outdated.expiry_max());
            let plan = match self.plan_repair(log, &mut uploader, segments, turn) {
                Some(plan) => plan,
                None if self.is_list_needless(log, turn) => Plan::Clear,
                None if is_current && self.is_pin_due(log) => Plan::Pin,
                None if expired_below > self.list.expired_below => Plan::Expire(expired_below),
                None if is_wanted => self.plan_next(log, topic, uploader.early.end, segments, turn),
                None => Plan::Rest,
            };
            self.carry_out(log, &plan, &mut uploader, status, turn);
        }
        self.uploader = Some(uploader);
    }

    /// What must happen before the list can grow. Only a tiered topic needs its list; any other can begin a new one.
    fn plan_repair(
        &self,
        log: &LocalLog<'_>,
        uploader: &mut Uploader,
        segments: &Segments,
        turn: &mut Turn,
    ) -> Option<Plan> {
        let is_tiered = self.is_tiered(log);
        if self.is_list_lost(log) {
            return Some(if is_tiered { ask_for_list(uploader, turn) } else { Plan::Clear });
        }

        while let Some((_, &object)) = uploader.distrusted.first_key_value() {
            if self.list.objects().any(|listed| *listed == object) {
                let is_repaired_alone = is_tiered
                    || packing::is_repaired_alone(&object, log)
                    || self.is_worth_repairing(&object, uploader, segments, turn);
                if !is_repaired_alone {
                    return Some(Plan::Clear);
                }
                let wanted_from = object.offsets().start.max(log.log_start);
                if (self.local_start(log, segments)..object.offsets().end).contains(&wanted_from) {
                    return Some(Plan::Again(object));
                }
            }
            uploader.distrusted.pop_first();
        }
        None
    }

    /// Whether to upload only a damaged object again, so that backups do not wait for the whole log.
    fn is_worth_repairing(
        &self,
        object: &Object,
        uploader: &Uploader,
        segments: &Segments,
        turn: &Turn,
    ) -> bool {
        let damaged_count = uploader.distrusted.len();
        let is_exception =
            damaged_count <= REPAIRS_COUNT_MAX && 2 * damaged_count < self.list.objects().count();

        // An object is built in memory, and this log may be far less compacted than the one that it was made from.
        is_exception && segments.bytes_within(&object.offsets()) <= 2 * turn.options.object_bytes
    }

    /// Whether no backup is kept or coming. The list would then keep a second copy of the log in the store for nothing.
    fn is_list_needless(&self, log: &LocalLog<'_>, turn: &Turn) -> bool {
        let catalog = &turn.image.catalog;
        let is_in_use = self.is_tiered(log) || catalog.expects_backup() || self.is_held(turn);
        !self.list.is_empty() && !is_in_use && catalog.last_backup().is_none()
    }

    fn is_pin_due(&self, log: &LocalLog<'_>) -> bool {
        self.is_tiered(log) && !self.list.is_pinned && !self.list.finals.is_empty()
    }

    fn plan_next(
        &self,
        log: &LocalLog<'_>,
        topic: &TopicState,
        early_end: Offset,
        segments: &Segments,
        turn: &Turn,
    ) -> Plan {
        let list = &self.list;
        let stable =
            if planted!("final_object_passes_last_stable") { log.high_watermark } else { log.last_stable };
        let unlisted = list.final_end().max(self.local_start(log, segments))..stable;

        // A sealed segment can be evicted as soon as it is covered.
        let covers_segment =
            || segments.sealed_end_after(unlisted.start).is_some_and(|end| end <= unlisted.end);
        let is_due = segments.bytes_within(&unlisted) >= turn.options.object_bytes
            || unlisted.start < early_end
            || list.partials.len() >= PARTIALS_COUNT_MAX
            || packing::is_unpacking_due(list, log, turn)
            || (topic.config.evicts() && (turn.admission.disk_full || covers_segment()));
        let uncovered = list.end().max(unlisted.start)..self.cut_to_upload().unwrap_or_default();
        if list.finals.len() >= OBJECTS_COUNT_MAX {
            Plan::Stuck("the partition has reached its limit of objects; delete old records")
        } else if is_due && !unlisted.is_empty() {
            Plan::Final(unlisted)
        } else if !uncovered.is_empty() {
            Plan::Partial(uncovered)
        } else {
            Plan::Rest
        }
    }

    fn carry_out(
        &self,
        log: &LocalLog<'_>,
        plan: &Plan,
        uploader: &mut Uploader,
        status: &ReplicaStatus,
        turn: &mut Turn,
    ) {
        let (offsets, is_final, size_bytes_max) = match plan {
            Plan::Rest => {
                uploader.problem = None;
                return;
            }
            Plan::Stuck(problem) => {
                uploader.problem = Some((*problem).into());
                return;
            }
            Plan::Clear => return uploader.replace_list(Vec::new()),
            Plan::Pin => {
                uploader.phase = Phase::Proposing(Change::Pin(()));
                return;
            }
            Plan::Expire(offset) => {
                uploader.phase = Phase::Proposing(Change::Expire(offset.0));
                return;
            }
            Plan::Final(offsets) => (offsets.clone(), true, turn.options.object_bytes),
            Plan::Partial(offsets) => (offsets.clone(), false, turn.options.object_bytes),
            Plan::Again(object) => (object.offsets(), object.is_final, u64::MAX),
        };
        if may_upload(turn) {
            let name = uploader.take_name();
            let packed_for_backup = packing::backup(log, turn).filter(|_| matches!(plan, Plan::Partial(_)));
            let upload = Upload {
                size_bytes_max,
                is_final,
                packed_for_backup,
                ..upload_of(log, name, offsets, status, turn)
            };
            turn.push(Effect::Upload(Box::new(upload)));
            uploader.name = Some(name);
            uploader.phase = Phase::Uploading;
        }
    }

    /// Takes the result of an upload. Returns whether the next one in the background can be planned.
    pub(crate) fn uploaded(&mut self, name: ObjectName, outcome: Result<Object, String>) -> bool {
        let Some(uploader) = &mut self.uploader else { return false };
        if uploader.name != Some(name) {
            // A failure in the background is no `problem`, which would fail backups.
            return uploader.outdated.uploaded(name, outcome.ok());
        }
        assert!(uploader.phase == Phase::Uploading, "each upload has one result");
        match outcome {
            Ok(object) => uploader.phase = Phase::Proposing(Change::Add(Listed { object, log_start: 0 })),
            Err(_) => uploader.end_upload(), // the object may still appear, so its name is spent
        }
        uploader.problem = outcome.err().map(Into::into);
        false
    }

    /// Adds the change of the list to the entries of this turn.
    pub(crate) fn build_list_change(
        &mut self,
        log_start: Offset,
        status: &ReplicaStatus,
        builder: &mut Option<EntryBuilder>,
        turn: &Turn,
    ) {
        self.follow_leadership(status, turn);
        let (Some(uploader), Some(builder)) = (&mut self.uploader, builder) else { return };
        let Phase::Proposing(change) = &mut uploader.phase else { return };
        if let Change::Add(listed) = change {
            listed.log_start = log_start.0;
        }
        let entry = Control::Objects(ListChange { change: Some(change.clone()) });
        // With the present time, the entry would make the records before it look younger to retention.
        let index = builder.push_at(builder.last_appended_at_ms(), Body::Control(entry.encode()));
        uploader.phase = Phase::Committing(index);
    }

    /// The first offset that can be uploaded from this replica.
    pub(super) fn local_start(&self, log: &LocalLog<'_>, segments: &Segments) -> Offset {
        log.log_start.max(self.evicted_below(log, segments))
    }

    /// About how many bytes below `end` no object covers.
    pub(super) fn waiting_bytes(&self, log: &LocalLog<'_>, end: Offset, segments: &Segments) -> u64 {
        segments.bytes_within(&(self.list.end().max(log.log_start)..end))
    }
}
