//! Gives a partition what it needs of its replica for uploads, evictions and backups.

use super::Replica;
use crate::clock::APPEND_TIME_AHEAD_MS_MAX;
use crate::turn::Turn;
use crate::{RequestId, api, archive};
use mq_types::Offset;

impl Replica {
    pub(crate) fn archive_request(&mut self, id: RequestId, request: archive::Request, turn: &mut Turn) {
        let status = self.status();
        self.needs_publish = true;
        match self.machine.partition_mut() {
            Some(partition) => partition.archive_request(id, request, &status, &self.segments, turn),
            None => turn.reply(id, Err(api::Error::MISROUTED)),
        }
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

    /// Orders the upload and the eviction that are due.
    pub(crate) fn tend_archive(&mut self, turn: &mut Turn) {
        if !turn.image.catalog.is_open() {
            return;
        }
        let (status, state) = (self.status(), self.compaction.state);
        let Some(partition) = self.machine.partition_mut() else { return };
        let has_expired = state.clean.first_tombstone.is_some_and(|first| first < state.expired_below);
        let expired_below = if has_expired { state.expired_below } else { Offset(0) };
        partition.plan_upload(expired_below, &status, &self.segments, turn);
        if self.member.is_some() {
            partition.evict(&status, &self.segments, &mut self.writes, turn);
        }
    }
}
