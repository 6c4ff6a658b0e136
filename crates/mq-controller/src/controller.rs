//! The controller as every member of quorum 0 runs it: the image as of the last applied command, and the requests that
//! wait for their command to be applied.
//!
//! The controller knows neither whether this replica leads, nor which entries are committed or durable: the engine
//! calls the right method at the right time. Nothing here reads a clock.

use super::plan::{self, Plan};
use super::{Command, LeaderView, Rejection, upkeep};
use crate::apply::apply;
use crate::options::Options;
use bytes::Bytes;
use mq_model::api::{self, RequestId};
use mq_model::controller::{Reply, Request};
use mq_model::image::Image;
use mq_model::wire::DecodeError;
use mq_types::append_times::CLOCK_SKEW_MS_MAX;
use mq_types::persist::{RecoveredReplica, Snapshot, TrimPoint};
use mq_types::{Body, BrokerId, EntryKind, EntryMeta, Index, Term, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many commands for topics in the trash a tick proposes at most. A large trash must not crowd out clients'
/// changes.
const TRASH_COMMANDS_PER_TICK_MAX: usize = 16;
/// After how long a command for a topic in the trash is proposed again if it has not been applied, in ms. Applying such
/// a command twice does no harm.
const TRASH_RETRY_MS: u64 = 10_000;
/// When a client should try again after another leader has taken over, in ms: the election is over by then.
const NEW_LEADER_RETRY_MS: u32 = 100;
/// A large image gets fewer snapshots, so that their cost for each entry does not grow with it.
const SNAPSHOT_PARTITIONS_PER_ENTRY_MAX: usize = 4;

/// Why the controller cannot start from a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// The snapshot's bytes are not an image.
    #[error("the controller's snapshot at index {index} cannot be read: {error}")]
    Decode {
        /// The index of the snapshot.
        index: Index,
        /// What is wrong with the bytes.
        error: DecodeError,
    },
    /// The snapshot contains a command from after its own index.
    #[error("the controller's snapshot at index {index} contains the command at index {revision}")]
    RevisionAfterIndex {
        /// The index of the snapshot.
        index: Index,
        /// The index of the last command that the image contains.
        revision: Index,
    },
}

/// A client's request whose command was appended to this replica's log and is not applied yet.
#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    id: RequestId,
    term: Term,
}

/// The state machine of quorum 0.
#[derive(Debug)]
pub struct Controller {
    options: Options,
    image: Arc<Image>,
    /// The index of the last applied entry; at least the image's revision, since not every entry is a command.
    applied: Index,
    /// The index of the newest snapshot.
    snapshot_index: Index,
    /// Pending requests by the index of their command. Every index is above `applied`.
    pending: BTreeMap<Index, PendingRequest>,
    /// When `tick` last proposed a command for a topic in the trash, in wall time.
    trash_proposed_at_ms: BTreeMap<TopicId, i64>,
}

impl Controller {
    /// The first snapshot of quorum 0 in a new cluster: an empty image.
    pub fn new_cluster_snapshot() -> Snapshot {
        Snapshot { index: TrimPoint::INITIAL.prev_index, data: Image::default().encode() }
    }

    /// The snapshot with which a joining broker's replica of quorum 0 begins, until the leader sends it a real one.
    pub fn joining_snapshot() -> Snapshot {
        Snapshot { index: TrimPoint::ZERO.prev_index, data: Image::default().encode() }
    }

    /// Starts the controller from a snapshot. The entry after the snapshot is to be applied next.
    ///
    /// # Errors
    /// The snapshot does not hold an image of the controller.
    pub fn recover(snapshot: &Snapshot, options: Options) -> Result<Controller, RecoverError> {
        let index = snapshot.index;
        let image = Image::decode(&snapshot.data).map_err(|error| RecoverError::Decode { index, error })?;
        if image.revision > index {
            return Err(RecoverError::RevisionAfterIndex { index, revision: image.revision });
        }
        Ok(Controller {
            options,
            image: Arc::new(image),
            applied: index,
            snapshot_index: index,
            pending: BTreeMap::new(),
            trash_proposed_at_ms: BTreeMap::new(),
        })
    }

    /// The image at the end of a stopped broker's log, for offline tools. Commands beyond the stored commit index count too,
    /// because they may have been acknowledged. `None`: the snapshot is missing or cannot be decoded.
    pub fn newest_image(found: &RecoveredReplica) -> Option<Arc<Image>> {
        let mut controller = Controller::recover(found.snapshot.as_ref()?, Options::default()).ok()?;
        for entry in &found.tail {
            if let Some(Body::Command(command)) = &entry.body {
                controller.apply(&entry.meta, command);
            }
        }
        Some(controller.image)
    }

    /// The image as of the last applied entry.
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// Returns the commands for what the leader changes without a request. `absent` are the brokers that have been
    /// silent for longer than a restart takes. Applying such a command twice does no harm.
    pub fn upkeep(&self, view: &LeaderView, absent: &BTreeSet<BrokerId>) -> Vec<Command> {
        upkeep::due_commands(&self.image, view, absent, &self.options)
            .into_iter()
            .map(Command::Cluster)
            .collect()
    }

    /// Plans a client's request: either a command to propose, or a reply. Only the leader may plan, once it has applied
    /// an entry of its own term. Before that, its image may lack committed commands.
    ///
    /// # Errors
    /// Why the request is refused. Nothing is to be proposed then.
    pub fn plan(&self, view: &LeaderView, now_wall_ms: i64, request: Request) -> Result<Plan, api::Error> {
        plan::plan(&self.image, view, &self.options, now_wall_ms, request)
    }

    /// Registers a request to reply to when the command at `index` and `term`, which was just appended, is applied.
    pub fn add_pending(&mut self, id: RequestId, index: Index, term: Term) {
        assert!(index > self.applied, "the entry at {index} is not applied yet; {} is", self.applied);
        let earlier = self.pending.insert(index, PendingRequest { id, term });
        assert!(earlier.is_none(), "one request waits for index {index}: {id:?} came after {earlier:?}");
    }

    /// Applies a committed entry. Must be called for every entry, of any kind, in order. `body` holds the bytes of a
    /// command and is ignored for other kinds.
    ///
    /// Returns the reply to the request that waited for this index, if there is one.
    ///
    /// # Panics
    /// A committed command cannot be decoded. If the broker skipped it, its image would differ from that of all others.
    pub fn apply(&mut self, meta: &EntryMeta, body: &Bytes) -> Option<(RequestId, api::Outcome)> {
        assert!(meta.index > self.applied, "entries come in order: {} after {}", meta.index, self.applied);
        self.applied = meta.index;
        let applied = (meta.kind == EntryKind::Command).then(|| self.apply_command(meta, body));
        let first = self.pending.first_key_value().map(|(index, _)| *index);
        assert!(first.is_none_or(|first| first >= meta.index), "no entry was left out before {}", meta.index);
        let pending = self.pending.remove(&meta.index)?;
        if pending.term != meta.term {
            // Another leader's entry was committed at this index, so the request's command is certainly not in the log.
            return Some((pending.id, Err(api::Error::NoLeader { retry_after_ms: NEW_LEADER_RETRY_MS })));
        }
        let applied = applied.expect("index and term name one entry, and a command was proposed");
        Some((pending.id, applied.map(api::Reply::Controller).map_err(api::Error::from)))
    }

    /// The term of the commands that requests wait for. A leader plans only when those of earlier terms are settled.
    pub fn pending_term(&self) -> Option<Term> {
        self.pending.values().next().map(|pending| pending.term)
    }

    /// Returns "outcome unknown" for all pending requests: the next leader may still commit their commands.
    pub fn leadership_lost(&mut self) -> Vec<(RequestId, api::Outcome)> {
        self.trash_proposed_at_ms.clear();
        let why = "this broker stopped leading the controller before the change was committed";
        let pending = std::mem::take(&mut self.pending);
        pending.into_values().map(|pending| (pending.id, Err(api::Error::OutcomeUnknown { why }))).collect()
    }

    /// Returns the commands that have become due by time: to purge topics whose grace period in the trash is over, and
    /// to restart the grace period of topics whose time of deletion lies in the future. Only the leader may call this,
    /// and only while its clock can be trusted.
    pub fn tick(&mut self, now_wall_ms: i64) -> Vec<Command> {
        let image = &self.image;
        self.trash_proposed_at_ms.retain(|topic_id, _| image.topics.contains_key(topic_id));
        let grace_ms = i64::try_from(self.options.trash_grace_ms).unwrap_or(i64::MAX);
        let over = |since_ms: i64, wait_ms: i64| now_wall_ms >= since_ms.saturating_add(wait_ms);
        // The topic was deleted while a clock was ahead. It would stay in the trash until the clock shows that time
        // again.
        let is_ahead = |since_ms: i64| since_ms > now_wall_ms.saturating_add(CLOCK_SKEW_MS_MAX);
        let due: Vec<(TopicId, Command)> = image
            .topics
            .in_trash()
            .filter(|topic| !topic.is_closed())
            .filter_map(|topic| {
                let (topic_id, since_ms) = (topic.id, topic.deleted_at_ms?);
                let purge = Command::PurgeTopic { topic_id, in_trash_since_ms: Some(since_ms) };
                let restart = Command::RestartTrashGrace { topic_id, in_trash_since_ms: since_ms };
                let due = is_ahead(since_ms).then_some(restart);
                let due = due.or_else(|| over(since_ms, grace_ms).then_some(purge))?;
                Some((topic_id, due))
            })
            .filter(|(topic_id, _)| {
                let proposed = self.trash_proposed_at_ms.get(topic_id);
                proposed.is_none_or(|at_ms| now_wall_ms.abs_diff(*at_ms) >= TRASH_RETRY_MS)
            })
            .take(TRASH_COMMANDS_PER_TICK_MAX)
            .collect();
        self.trash_proposed_at_ms.extend(due.iter().map(|(topic_id, _)| (*topic_id, now_wall_ms)));
        due.into_iter().map(|(_, command)| command).collect()
    }

    /// Returns commands that restart the grace period of every topic in the trash. The clock was slow, so the topics
    /// may have been deleted later than their times say, and would be purged too early.
    pub fn restart_trash_graces(&self) -> Vec<Command> {
        let in_trash =
            self.image.topics.in_trash().filter_map(|topic| Some((topic.id, topic.deleted_at_ms?)));
        in_trash
            .map(|(topic_id, in_trash_since_ms)| Command::RestartTrashGrace { topic_id, in_trash_since_ms })
            .collect()
    }

    /// Takes a snapshot if enough entries were applied since the last one. Once the snapshot is durable, the log may be
    /// trimmed up to its index. `applied` is the index of the last entry given to [`Controller::apply`].
    pub fn take_snapshot_if_due(&mut self, applied: Index) -> Option<Snapshot> {
        assert_eq!(applied, self.applied, "a snapshot is taken of what was applied");
        let entries = applied.0 - self.snapshot_index.0;
        // The test of upgrades must not wait for a snapshot in the new format.
        #[cfg(mq_next_level)]
        let entries = if self.image.has(mq_model::NEXT_LEVEL) && entries > 0 { u64::MAX } else { entries };
        let entries_min = (self.image.partition_count() / SNAPSHOT_PARTITIONS_PER_ENTRY_MAX).max(1) as u64;
        if entries < self.options.snapshot_interval_entries.max(entries_min) {
            return None;
        }
        self.snapshot_index = applied;
        Some(Snapshot { index: applied, data: self.image.encode() })
    }

    fn apply_command(&mut self, meta: &EntryMeta, body: &Bytes) -> Result<Reply, Rejection> {
        let command = match Command::decode(body) {
            Ok(command) => command,
            Err(error) => panic!("the committed command at index {} cannot be read: {error}", meta.index),
        };
        apply(Arc::make_mut(&mut self.image), &command, meta.index, meta.appended_at_ms)
    }
}
