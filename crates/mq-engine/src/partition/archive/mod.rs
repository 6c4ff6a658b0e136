//! A partition's part in the archive: `uploads` by its leader, objects that compaction has `outdated`, `eviction` by each
//! replica, the steps of `backups`, and the `loading` of a partition that is restored.

mod backups;
mod eviction;
mod list;
mod loading;
mod outdated;
mod uploads;

pub(crate) use list::ObjectList;

use super::{Control, Partition};
use crate::replica::ReplicaStatus;
use crate::segments::Segments;
use crate::turn::Turn;
use mq_model::api::RequestId;
use mq_model::archive::{ArchiveView, Change, PINS, Request};
use mq_types::{EntryMeta, Offset};
use std::sync::Arc;

/// How far compaction has come in this replica's log.
#[derive(Clone, Copy)]
pub(crate) struct Compacting {
    /// Records below this offset may have been removed.
    pub(crate) clean_end: Offset,
    /// Whether a pass is under way.
    pub(crate) is_rewriting: bool,
}

/// What one replica keeps for the archive.
#[derive(Default)]
pub(crate) struct Archive {
    pub(super) list: ObjectList,
    /// `None` unless this replica serves, and the cluster has an archive.
    uploader: Option<Box<uploads::Uploader>>,
    hold: Option<Box<backups::Hold>>,
    inspected: eviction::Inspected,
    /// The requests of a restore to propose in this turn.
    loads: Vec<(RequestId, Request)>,
}

impl Archive {
    /// Whether this is as in a new partition.
    pub(super) fn is_unused(&self) -> bool {
        let Archive { list, uploader, hold, inspected, loads } = self;
        *list == ObjectList::default()
            && uploader.is_none()
            && hold.is_none()
            && matches!(inspected, eviction::Inspected::Nothing)
            && loads.is_empty()
    }

    pub(super) fn has_proposals(&self) -> bool {
        !self.loads.is_empty() || self.uploader.as_ref().is_some_and(|uploader| uploader.has_proposal())
    }

    /// Takes out the requests that wait.
    pub(super) fn abandon(&mut self) -> impl Iterator<Item = RequestId> {
        (self.uploader, self.hold) = (None, None);
        self.loads.drain(..).map(|(id, _)| id)
    }
}

impl Partition {
    /// Takes a request of a backup or a restore.
    pub(crate) fn archive_request(
        &mut self,
        id: RequestId,
        request: Request,
        compacting: Compacting,
        status: &ReplicaStatus,
        segments: &Segments,
        turn: &mut Turn,
    ) {
        if matches!(request, Request::Load(_) | Request::Seal(_)) {
            return self.archive.loads.push((id, request));
        }
        self.follow_leadership(status, turn);
        self.follow_compaction(compacting, segments);
        let outcome = self.check_health(status).and_then(|()| match self.archive.uploader {
            Some(_) => self.backup_step(id, request, segments, turn),
            None => Err(turn.not_leader(status.leadership)),
        });
        if let Some(outcome) = outcome.transpose() {
            turn.reply(id, outcome.map(mq_model::api::Reply::Archive));
        }
    }

    /// Applies a committed entry to the list. The queues must not have it yet: their state tells which entries both cover.
    pub(super) fn apply_to_list(&mut self, meta: &EntryMeta, control: Option<&Control>) {
        let (state, list) = (self.queues.state(), &mut self.archive.list);
        if state.covers(meta) {
            return;
        }
        if meta.index != state.index().next() {
            list.jump(meta.base_offset);
        }
        match control {
            Some(Control::SetLogStart { offset }) => list.trim(*offset),
            Some(Control::Objects(entry)) => {
                let change = entry.change.as_ref().expect("unknown changes do not decode");
                if let (Change::Seal(seal), false) = (change, list.is_sealed) {
                    self.queues.load(&seal.queues);
                }
                list.apply(change, meta.term);
            }
            Some(Control::Queues(_)) | None => {}
        }
    }

    /// Whether the list may lack objects. It must then not be saved, or the collector would delete them.
    fn is_list_lost(&self) -> bool {
        !self.queues.state().is_complete()
            && !self.archive.list.was_replaced
            && !mq_types::planted!("incomplete_list_saved")
    }

    /// Whether replicas may evict for the list, so that it must not be emptied. This broker's metadata may be stale.
    fn is_tiered(&self) -> bool {
        self.archive.list.is_pinned
            || self.topic.as_deref().is_some_and(|topic| topic.config.tiering.is_some())
    }

    /// Whether the list is yet to be pinned before anything is evicted.
    fn awaits_pin(&self, turn: &Turn) -> bool {
        turn.image.has(PINS) && !self.archive.list.is_pinned
    }

    /// Below this offset, the log of this replica does not have the partition's records.
    fn evicted_below(&self, segments: &Segments) -> Offset {
        let restored = self.topic.as_deref().map_or(Offset(0), |topic| topic.stored_below);
        segments.start().base_offset.max(self.archive.list.evicted_below).max(restored)
    }

    pub(crate) fn archive_view(&self, segments: &Segments) -> ArchiveView {
        let uploader = self.archive.uploader.as_deref();
        ArchiveView {
            finals: Arc::clone(&self.archive.list.finals),
            evicted_below: Some(self.evicted_below(segments))
                .filter(|end| *end > self.log_start)
                .unwrap_or_default(),
            listed_end: self.archive.list.end(),
            waiting_bytes: uploader.map_or(0, |uploader| uploader.waiting_bytes),
            problem: uploader.and_then(|uploader| uploader.problem.clone()),
        }
    }
}
