//! Deletes records from the beginning of a partition, on request and by retention. Requests for a read index are taken
//! here too: their reply tells where the partition begins and ends.

use super::archive::Eviction;
use super::cleanup::Cleanup;
use super::{Control, Partition, retention};
use crate::Effect;
use crate::replica::ReplicaStatus;
use crate::segments::Segments;
use crate::state_machine::Context;
use crate::turn::{STOPPING_RETRY_MS, Turn};
use crate::writes::Writes;
use mq_model::api::{Error, Reply, RequestId};
use mq_model::queues;
use mq_types::Offset;
use mq_types::planted;

/// How soon a client should retry after too many read indexes were requested, in ms.
const OVERLOADED_RETRY_MS: u32 = 100;

impl Partition {
    /// Takes a request to delete the records below `before`; `None`: all records below the high watermark. The reply
    /// comes when the new log start is durable here.
    pub(crate) fn delete_records(
        &mut self,
        id: RequestId,
        before: Option<Offset>,
        validate_only: bool,
        status: &ReplicaStatus,
        turn: &mut Turn,
    ) {
        match self.check_delete(before, status, turn) {
            Err(error) => turn.reply(id, Err(error)),
            Ok(offset) if validate_only || offset <= self.log_start => {
                turn.reply(id, Ok(Reply::Deleted { log_start: offset.max(self.log_start) }));
            }
            Ok(offset) => {
                self.archive.shorten_hold(turn);
                self.controls.push((Some(id), Control::SetLogStart { offset }));
            }
        }
    }

    /// Refuses a request that only a serving leader of a live topic can take.
    pub(crate) fn check_serving(&self, status: &ReplicaStatus, turn: &Turn) -> Result<(), Error> {
        if turn.admission.stopping && status.serving {
            return Err(Error::NoLeader { retry_after_ms: STOPPING_RETRY_MS });
        }
        self.check_health(status)?;
        self.check_topic(status, turn)?;
        status.serving.then_some(()).ok_or_else(|| turn.not_leader(status.leadership))
    }

    /// After a hand-over, queues can only be looked at.
    pub(super) fn check_queue_request(
        &self,
        request: &queues::Request,
        status: &ReplicaStatus,
        turn: &Turn,
    ) -> Result<(), Error> {
        self.check_serving(status, turn)?;
        match request.operation {
            Some(queues::Operation::Describe(_) | queues::Operation::Peek(_)) => Ok(()),
            Some(queues::Operation::QueryJobs(queues::JobQuery { wait_ms: 0, .. })) => Ok(()),
            _ => self.archive.check_not_handed_over(turn),
        }
    }

    fn check_delete(
        &self,
        before: Option<Offset>,
        status: &ReplicaStatus,
        turn: &Turn,
    ) -> Result<Offset, Error> {
        self.check_serving(status, turn)?;
        self.archive.check_not_handed_over(turn)?;
        let offset = before.unwrap_or(self.high_watermark);
        if offset > self.high_watermark {
            let (log_start, high_watermark) = (self.log_start, self.high_watermark);
            return Err(Error::OffsetOutOfRange { asked: offset.as_i64(), log_start, high_watermark });
        }
        Ok(offset)
    }

    /// Deletes the records that the leader has deleted, as far as they are committed here. A follower with a full disk
    /// cannot wait for the control entry, which comes after records that it has no room for.
    pub(crate) fn follow_log_start(&mut self, log_start: Offset, context: &mut Context) {
        if !context.status.is_installing && context.writes.is_quiet() {
            // The control entry may be the very next one. It will find nothing to do, and rely on this trim.
            self.apply_log_start(log_start.min(self.high_watermark), context.status.applied.next(), context);
        }
    }

    /// Takes a request for a read index.
    pub(crate) fn read_index(&mut self, id: RequestId, turn: &mut Turn) {
        if !self.reads.add(id) {
            let waiting = super::reads::WAITING_REQUESTS_MAX;
            let problem = format!("{waiting} requests of this partition are waiting for a read index");
            turn.reply(id, Err(Error::Overloaded { problem, retry_after_ms: OVERLOADED_RETRY_MS }));
        }
    }

    /// Appends a control entry that changes nothing (it repeats the present log start) and has the present time.
    /// Earlier records whose own time is implausible then count as appended at this time. Without the entry, the last
    /// records that a leader with a wrong clock has appended would be kept for ever, or deleted at once.
    pub(super) fn note_time(&mut self, status: &ReplicaStatus) {
        if status.serving && self.log_start < self.high_watermark {
            self.controls.push((None, Control::SetLogStart { offset: self.log_start }));
        }
    }

    /// Does every replica's part of retention: seals an old active segment, and deletes segments below the log start.
    ///
    /// `wall_ms`: the time by which age is judged; `None` while the clock is not believed. `is_at_rest`: all entries of
    /// the log are applied, and all writes are durable.
    pub(crate) fn apply_retention(
        &mut self,
        wall_ms: Option<i64>,
        is_at_rest: bool,
        status: &ReplicaStatus,
        segments: &Segments,
        writes: &mut Writes,
    ) {
        let Some(topic) = self.maintained_topic() else { return };
        let config = topic.config;
        // A segment cannot be deleted by a control entry that it holds itself, since recovery needs the entry until the
        // new log start is durable. Such segments are deleted here, later, if none of their records is kept. The trim
        // ends at the end of a segment, not at the log start: after an install snapshot, the log start may lie beyond
        // the end of a log that has not caught up yet.
        let commit = writes.next_commit(status.applied);
        if !status.is_rebuilding
            && let Some(trimmable_until) = segments.trimmable_until(self.log_start, commit, is_at_rest)
        {
            self.trim(trimmable_until, status, writes);
        }
        // Another replica may adopt this state and still have older segments. It reads them unless the state says otherwise.
        let unread_below = self.log_start.max(self.archive.list.evicted_below);
        self.producers.forget_aborted(segments.start().base_offset.min(unread_below));
        let is_old = |wall_ms| retention::should_roll(segments, &config, wall_ms);
        if !writes.is_rolling() && wall_ms.is_some_and(is_old) {
            writes.next_write().roll = true;
        }
    }

    /// As leader, proposes a new log start, and notes which unsettled records should be carried forward.
    pub(crate) fn propose_cleanup(
        &mut self,
        wall_ms: Option<i64>,
        status: &ReplicaStatus,
        segments: &Segments,
        turn: &mut Turn,
    ) {
        if !status.serving {
            return;
        }
        let Some(plan) = self.judge_log(segments, |cleanup| cleanup.plan(wall_ms, &turn.image)) else {
            return;
        };

        self.queues.set_pinning(&plan.pinning);
        self.propose_log_start(plan.log_start);
        if let Some(settled_until) = plan.awaiting_groups_until {
            turn.push_last(Effect::AskGroups { quorum: status.quorum, settled_until });
        }
        if wall_ms.is_some_and(|now| retention::needs_present_time(segments, now)) {
            self.note_time(status);
        }
    }

    /// Deletes the records that were settled before the coordinators were asked, as far as all groups have read them.
    pub(crate) fn clean_up(
        &mut self,
        settled_until: Offset,
        unread_from: Option<Offset>,
        segments: &Segments,
    ) -> Reply {
        let judge = |cleanup: Cleanup<'_>| cleanup.log_start_for_groups(settled_until, unread_from);
        if let Some(offset) = self.judge_log(segments, judge) {
            self.propose_log_start(offset);
        }
        Reply::Deleted { log_start: self.log_start }
    }

    /// `None`: the topic is in the trash, or is a standby's, which takes its log start from the primary.
    fn judge_log<T>(&self, segments: &Segments, judge: impl FnOnce(Cleanup<'_>) -> T) -> Option<T> {
        let topic = self.maintained_topic().filter(|topic| !topic.is_closed)?;
        let segments = &self.archive.both_tiers(&self.local_log(), segments);
        let needs = self.queues.needs(topic, segments);
        Some(judge(Cleanup { topic, segments, offsets: self.log_start..self.high_watermark, needs }))
    }

    fn propose_log_start(&mut self, offset: Offset) {
        assert!(offset <= self.high_watermark, "retention deletes only committed records");
        if offset > self.log_start {
            self.controls.push((None, Control::SetLogStart { offset }));
        }
    }

    /// Evicts the segments that the archive no longer wants here.
    pub(crate) fn evict(
        &mut self,
        status: &ReplicaStatus,
        segments: &Segments,
        writes: &mut Writes,
        turn: &mut Turn,
    ) {
        let (archive, log) = self.archive_and_log();
        match archive.plan_eviction(&log, status, segments, writes, turn) {
            Some(Eviction::Below(end)) => self.evict_below(end, status, writes),
            Some(Eviction::Roll) => writes.next_write().roll = true,
            None => {}
        }
    }

    fn evict_below(&mut self, end: Offset, status: &ReplicaStatus, writes: &mut Writes) {
        self.archive.list.evicted_below = self.archive.list.evicted_below.max(end);
        if !planted!("eviction_before_snapshot") {
            self.take_snapshot(status, writes);
        }
        // As with a trim, segments that are not applied yet may hold orders, and must stay.
        writes.hold_commit_until_next(status.applied.next());
        writes.next_write().evict = Some(end);
    }
}
