//! A partition's part in the archive: `uploads` by its leader, objects that compaction has `outdated`, `eviction` by each
//! replica, the steps of `backups`, and the `loading` of a partition that is restored.

mod backups;
mod eviction;
mod list;
mod loading;
mod outdated;
mod packing;
mod uploads;

pub(super) use eviction::Eviction;
pub(crate) use list::ObjectList;
pub(super) use loading::{Built, build_load, is_load, may_load};

use super::TopicState;
use super::keys::KeyTable;
use super::producers::Transactions;
use super::ticks::Ticks;
use crate::replica::ReplicaStatus;
use crate::segments::Segments;
use crate::turn::Turn;
use mq_model::api::{Error, NO_LEADER_RETRY_MS, RequestId};
use mq_model::archive::{ArchiveView, Reply, Request};
use mq_queues::QueueState;
use mq_types::Offset;
use std::sync::Arc;

/// How far compaction has come in this replica's log.
#[derive(Clone, Copy)]
pub(crate) struct Compacting {
    /// Records below this offset may have been removed.
    pub(crate) clean_end: Offset,
    /// This replica would let the tombstones below this offset go.
    pub(crate) expired_below: Offset,
    /// Whether a pass is under way.
    pub(crate) is_rewriting: bool,
}

/// What the archive sees of its partition.
#[derive(Clone, Copy)]
pub(crate) struct LocalLog<'a> {
    pub(super) topic: Option<&'a TopicState>,
    pub(super) log_start: Offset,
    pub(super) last_stable: Offset,
    pub(super) high_watermark: Offset,
    pub(super) transactions: &'a Transactions,
    pub(super) queues: &'a QueueState,
    pub(super) keys: &'a KeyTable,
    pub(super) ticks: &'a Ticks,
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
    pub(super) loads: Vec<(RequestId, Request)>,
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

    /// Takes a request of a backup or a restore. Returns its reply; `None`: it comes with a read index.
    pub(super) fn request(
        &mut self,
        log: &LocalLog<'_>,
        id: RequestId,
        request: Request,
        status: &ReplicaStatus,
        segments: &Segments,
        turn: &Turn,
    ) -> Result<Option<Reply>, Error> {
        match self.uploader {
            Some(_) => self.backup_step(log, id, request, segments, turn),
            None => Err(turn.not_leader(status.leadership)),
        }
    }

    /// Refuses a write that the last backup before a switchover would lack.
    pub(super) fn check_not_handed_over(&self, turn: &Turn) -> Result<(), Error> {
        if mq_types::planted!("writes_continue_after_handing_over_to_standby") {
            return Ok(());
        }
        if turn.image.revision.0 < self.list.fenced_revision {
            return Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS });
        }
        turn.image.catalog.check_not_handed_over()
    }

    /// Whether the list may lack objects. It must then not be saved, or the collector would delete them.
    fn is_list_lost(&self, log: &LocalLog<'_>) -> bool {
        !log.queues.is_complete() && !self.list.was_replaced && !mq_types::planted!("incomplete_list_saved")
    }

    /// Whether replicas may evict for the list, so that it must not be emptied. This broker's metadata may be stale.
    fn is_tiered(&self, log: &LocalLog<'_>) -> bool {
        self.list.is_pinned || log.topic.is_some_and(|topic| topic.config.tiering.is_some())
    }

    /// Below this offset, the log of this replica does not have the partition's records.
    fn evicted_below(&self, log: &LocalLog<'_>, segments: &Segments) -> Offset {
        let restored = log.topic.map_or(Offset(0), |topic| topic.stored_below);
        segments.start().base_offset.max(self.list.evicted_below).max(restored)
    }

    pub(crate) fn view(&self, log: &LocalLog<'_>, segments: &Segments) -> ArchiveView {
        let uploader = self.uploader.as_deref();
        ArchiveView {
            finals: Arc::clone(&self.list.finals),
            evicted_below: Some(self.evicted_below(log, segments))
                .filter(|end| *end > log.log_start)
                .unwrap_or_default(),
            listed_end: self.list.end(),
            waiting_bytes: uploader.map_or(0, |uploader| uploader.waiting_bytes),
            problem: uploader.and_then(|uploader| uploader.problem.clone()),
        }
    }
}
