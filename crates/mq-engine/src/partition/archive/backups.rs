//! A partition's steps in a backup: its leader notes the queues, confirms the cut, and uploads through the cut.
//!
//! All records that the partition had at the note must be in the backup, or work that was open then would be skipped. So
//! the leader *holds* back trims. It also holds back a pass of compaction that could replace a record below the cut by one that
//! the backup lacks. If either goes ahead all the same, the backup is void. Other passes run beside the backup, including
//! all that were ordered before the note.

use super::uploads::Uploader;
use super::{Archive, LocalLog};
use crate::segments::Segments;
use crate::turn::Turn;
use mq_model::api::{Error, RETRY_SOON_MS, RequestId};
use mq_model::archive::{CutAt, LeftOut, Object, Reply, Request, SavedPartition};
use mq_types::{Offset, Term};

/// For how long a backup holds back retention and compaction, and a client's request to delete records, in ms.
const HOLD_MS_MAX: u64 = 120_000;
const DELETION_WAIT_MS_MAX: u64 = 3_000;

/// How many idempotency keys of a topic a backup has. Each manifest repeats them, and the controller's leader holds it in memory.
const TOPIC_KEYS_MAX_COUNT: usize = 1 << 20;
/// How many keys it has of each partition, however many partitions the topic has.
const PARTITION_KEYS_FLOOR_COUNT: usize = 4_096;

/// A backup that is being taken.
pub(super) struct Hold {
    backup: u64,
    /// On the monotonic clock.
    until_ms: u64,
    /// The request that waits for a read index.
    cut_request: Option<RequestId>,
    is_saving: bool,
    /// The last stable offset at the note. The backup has every committed record below it.
    stable_end: Offset,
    saved: SavedPartition,
}

/// The requests for the list that wait for a read index. Those that have timed out stay until later ones push them out.
#[derive(Default)]
pub(super) struct ListRequests(Vec<RequestId>);

impl ListRequests {
    /// Only the controller's leader asks, for a backup and for the collector.
    const COUNT_MAX: usize = 16;

    fn add(&mut self, id: RequestId) {
        self.0.insert(0, id);
        self.0.truncate(ListRequests::COUNT_MAX);
    }

    fn remove(&mut self, id: RequestId) -> bool {
        self.0.extract_if(.., |waiting| *waiting == id).count() > 0
    }
}

fn failed(problem: impl Into<String>) -> Error {
    Error::Overloaded { problem: problem.into(), retry_after_ms: RETRY_SOON_MS }
}

impl Archive {
    /// The reply to a request; `None`: it comes with a read index.
    pub(super) fn backup_step(
        &mut self,
        log: &LocalLog<'_>,
        id: RequestId,
        request: Request,
        segments: &Segments,
        turn: &Turn,
    ) -> Result<Option<Reply>, Error> {
        match request {
            Request::CatchUp(()) | Request::List(()) if self.is_list_lost(log) => {
                return Ok(Some(Reply::ListLost(())));
            }
            Request::List(()) if self.saved_objects().next().is_none() => return Ok(Some(self.listed(log))),
            // A deposed leader may list objects that its successor has dropped, and that are deleted by now.
            Request::List(()) => {
                self.uploader().list_requests.add(id);
                return Ok(None);
            }
            Request::CatchUp(()) => {
                self.uploader().want(turn);
                // A partition that is written to all the time never has nothing to upload.
                let waiting_bytes = self.waiting_bytes(log, log.last_stable, segments);
                if waiting_bytes >= 2 * turn.options.object_bytes || self.uploader().is_repairing() {
                    return self.waiting(waiting_bytes, turn).map(Some);
                }
            }
            Request::Note(backup) if self.hold.as_ref().is_some_and(|hold| hold.backup >= backup) => {}
            Request::Note(backup) => {
                let until_ms = turn.now.monotonic_ms + HOLD_MS_MAX;
                let saved = self.note(log);
                let stable_end = log.last_stable;
                let hold = Hold { backup, until_ms, cut_request: None, is_saving: false, stable_end, saved };
                self.hold = Some(Box::new(hold));
            }
            Request::Cut(backup) => {
                self.hold_of(log, backup)?.cut_request = Some(id);
                return Ok(None);
            }
            Request::Save(backup) => return self.save(log, backup, segments, turn).map(Some),
            Request::Release(backup) => drop(self.hold.take_if(|hold| hold.backup <= backup)),
            Request::Relist(found) if self.is_list_lost(log) => {
                let mut finals = self.list.completed_by(found.objects, self.evicted_below(log, segments));
                finals.retain(|object| object.end_offset > log.log_start.0);
                self.uploader().replace_list(finals);
            }
            Request::Relist(_) => {}
            Request::Distrust(name) => {
                let listed = self.list.objects().find(|object| object.name == name).copied();
                listed.into_iter().for_each(|object| self.uploader().distrust(object));
            }
            _ => return Err(Error::MISROUTED),
        }
        Ok(Some(Reply::Done(())))
    }

    fn note(&self, log: &LocalLog<'_>) -> SavedPartition {
        let (log_start, noted_end) = (log.log_start.0, log.high_watermark.0);
        SavedPartition {
            log_start,
            noted_end,
            queues: log.queues.encode().into(),
            ..SavedPartition::default()
        }
    }

    /// The reply to a request whose read index is confirmed and applied; `None`: it is not the archive's.
    pub(crate) fn confirmed_reply(&mut self, log: &LocalLog<'_>, id: RequestId, term: Term) -> Option<Reply> {
        if self.uploader.as_mut().is_some_and(|uploader| uploader.list_requests.remove(id)) {
            return Some(self.listed(log));
        }
        self.cut(log, id, term)
    }

    fn listed(&mut self, log: &LocalLog<'_>) -> Reply {
        if self.is_list_lost(log) {
            Reply::ListLost(())
        } else {
            self.with_list(log, SavedPartition::default())
        }
    }

    fn cut(&mut self, log: &LocalLog<'_>, id: RequestId, term: Term) -> Option<Reply> {
        let mut hold = self.hold.take_if(|hold| hold.cut_request == Some(id))?;
        if hold.saved.cut.is_none() {
            let end_offset = log.high_watermark.0;
            let open = log.transactions.open().iter();
            let open = open.map(|(&producer_id, begin)| LeftOut {
                producer_id,
                first_offset: begin.offset.0,
                end_offset,
            });
            let unflagged =
                log.transactions.outcomes.aborted.iter().filter(|it| it.end_offset > self.list.final_end());
            let aborted = unflagged.map(|it| LeftOut {
                producer_id: it.producer_id,
                first_offset: it.first_offset.0,
                end_offset: it.end_offset.0,
            });
            hold.saved.left_out = open.chain(aborted).collect();
            // The queues were saved earlier, and the records since then must keep their names.
            let mut queues = Vec::from(std::mem::take(&mut hold.saved.queues));
            log.queues.encode_jobs(Offset(hold.saved.noted_end), &mut queues);
            hold.saved.queues = queues.into();
            hold.saved.ticks = log.ticks.for_backup();
            hold.saved.cut = Some(CutAt { term: term.0, end_offset, last_stable: log.last_stable.0 });
        }
        self.hold.insert(hold).saved.cut.map(Reply::Cut)
    }

    fn save(
        &mut self,
        log: &LocalLog<'_>,
        backup: u64,
        segments: &Segments,
        turn: &Turn,
    ) -> Result<Reply, Error> {
        self.hold_of(log, backup)?.is_saving = true;
        self.uploader().want(turn);
        let end = self
            .cut_to_upload()
            .filter(|_| !self.is_list_lost(log))
            .ok_or_else(|| failed("the cut is forgotten"))?;
        let is_covered = self.list.end().max(self.local_start(log, segments)) >= end;
        if !is_covered || self.uploader().is_repairing() {
            return self.waiting(self.waiting_bytes(log, end, segments), turn);
        }
        let mut hold = self.hold.take().expect("it was found just now");
        hold.saved.expired_below = self.list.expired_below.min(end).0;
        let topic = log.topic.and_then(|topic| turn.image.topics.get(&topic.id));
        let share_count = topic.map_or(0, |topic| TOPIC_KEYS_MAX_COUNT / topic.partitions.len());
        hold.saved.keys = log.keys.for_backup(end.0, share_count.max(PARTITION_KEYS_FLOOR_COUNT)).into();
        Ok(self.with_list(log, hold.saved))
    }

    fn waiting(&mut self, waiting_bytes: u64, turn: &Turn) -> Result<Reply, Error> {
        match &self.uploader().problem {
            _ if !turn.admission.sees_archive => Err(failed(format!(
                "broker {} cannot see the archive; `mqctl cluster health` shows the cause",
                turn.options.broker
            ))),
            Some(problem) => Err(failed(&**problem)),
            None => Ok(Reply::Waiting(waiting_bytes)),
        }
    }

    fn saved_objects(&self) -> impl Iterator<Item = &Object> {
        let returning = self.uploader.iter().flat_map(|uploader| uploader.outdated.returning(&self.list));
        returning.chain(self.list.objects())
    }

    fn with_list(&mut self, log: &LocalLog<'_>, saved: SavedPartition) -> Reply {
        let (objects, log_start) = (self.saved_objects().copied().collect(), log.log_start.0);
        Reply::Saved(Box::new(SavedPartition { objects, log_start, floor: self.uploader().floor(), ..saved }))
    }

    fn uploader(&mut self) -> &mut Uploader {
        self.uploader.as_mut().expect("only a leader that serves takes these requests")
    }

    fn hold_of(&mut self, log: &LocalLog<'_>, backup: u64) -> Result<&mut Hold, Error> {
        let is_intact = |hold: &&mut Hold| hold.backup == backup && hold.saved.log_start == log.log_start.0;
        let hold = self.hold.as_deref_mut().filter(is_intact);
        hold.ok_or_else(|| failed("the leader has changed during the backup, or has had to delete records"))
    }

    /// The offset up to which a backup waits for objects. Uploads begin only when commits of transactions go on again.
    pub(super) fn cut_to_upload(&self) -> Option<Offset> {
        Some(Offset(self.hold.as_ref().filter(|hold| hold.is_saving)?.saved.cut?.end_offset))
    }

    /// Whether trims must wait for a backup.
    pub(crate) fn is_held(&self, turn: &Turn) -> bool {
        !turn.admission.disk_full
            && self.hold.as_ref().is_some_and(|hold| turn.now.monotonic_ms < hold.until_ms)
    }

    /// Whether a pass of compaction up to this offset must wait for a backup.
    pub(crate) fn is_compaction_held(&self, end: Offset, turn: &Turn) -> bool {
        self.is_held(turn) && self.hold.as_ref().is_some_and(|hold| end > hold.stable_end)
    }

    /// A client waits to delete records.
    pub(crate) fn shorten_hold(&mut self, turn: &Turn) {
        if let Some(hold) = &mut self.hold {
            hold.until_ms = hold.until_ms.min(turn.now.monotonic_ms + DELETION_WAIT_MS_MAX);
        }
    }

    /// Records are about to be removed in favour of newer ones below this offset. A backup that may lack those is void.
    pub(crate) fn void_hold_below(&mut self, end: Offset) {
        self.hold.take_if(|hold| end > hold.stable_end);
    }
}
