//! Gives a partition what it needs of its replica for uploads, evictions and backups.

use super::Replica;
use crate::clock::APPEND_TIME_AHEAD_MS_MAX;
use crate::partition::Compacting;
use crate::turn::Turn;
use mq_model::api::{self, RequestId};
use mq_model::archive;

impl Replica {
    pub(crate) fn archive_request(&mut self, id: RequestId, request: archive::Request, turn: &mut Turn) {
        let status = self.status();
        let compacting = self.compacting();
        self.needs_publish = true;
        match self.machine.partition_mut() {
            Some(partition) => {
                partition.archive_request(id, request, compacting, &status, &self.segments, turn);
            }
            None => turn.reply(id, Err(api::Error::MISROUTED)),
        }
    }

    fn compacting(&self) -> Compacting {
        let is_rewriting = self.compaction.is_running || self.writes.is_swapping();
        Compacting { clean_end: self.compaction.state.clean.end_offset, is_rewriting }
    }

    pub(crate) fn uploaded(
        &mut self,
        name: archive::ObjectName,
        mut outcome: Result<archive::Object, String>,
        turn: &Turn,
    ) {
        if let Ok(object) = &mut outcome {
            // Not beyond the present, or a leader whose clock is behind would ignore it.
            let present_ms = turn.plausible_time_ms_max - APPEND_TIME_AHEAD_MS_MAX;
            object.reached_ms =
                self.segments.reached_ms(object.offsets().end, turn.plausible_time_ms_max).min(present_ms);
        }
        if let Some(partition) = self.machine.partition_mut() {
            partition.uploaded(name, outcome);
        }
    }

    pub(crate) fn inspected(&mut self, present: Vec<archive::Object>, turn: &Turn) {
        self.needs_publish = true;
        if let Some(partition) = self.machine.partition_mut() {
            partition.inspected(present, turn);
        }
    }

    /// Orders the upload and the eviction that are due.
    pub(crate) fn tend_archive(&mut self, turn: &mut Turn) {
        if !turn.image.catalog.is_open() {
            return;
        }
        let status = self.status();
        let compacting = self.compacting();
        let Some(partition) = self.machine.partition_mut() else { return };
        partition.plan_upload(compacting, &status, &self.segments, turn);
        if self.member.is_some() {
            partition.evict(&status, &self.segments, &mut self.writes, turn);
        }
    }
}
