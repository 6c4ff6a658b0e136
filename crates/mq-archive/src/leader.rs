//! The calls to the leader of a partition, each with the replies that it can get. [`Request`] says what each one does.

use crate::error::cause_of;
use crate::{ArchiveError, Cluster};
use bytes::Bytes;
use mq_model::api::{self, Error};
use mq_model::archive::{
    CutAt, Load, Object, ObjectName, Objects, Position, Reply, Request, SavedPartition, Seal, TimedBatch,
    Transfer, Transferred,
};
use mq_model::image::BackupId;
use mq_types::{Offset, QuorumId};

const RESTORE_INTERRUPTED: ArchiveError =
    ArchiveError::Overtaken { what: "a leader has changed during the restore" };

/// The leader of one partition.
#[derive(Clone, Copy)]
pub(crate) struct Leader<'a> {
    pub(crate) cluster: &'a dyn Cluster,
    pub(crate) quorum: QuorumId,
}

/// The reply to a call that is repeated until the leader has uploaded enough.
pub(crate) enum Polled {
    /// There is nothing to wait for or to save: the leader has caught up, or the topic is purged.
    Done,
    Saved(Box<SavedPartition>),
    Waiting {
        size_bytes: u64,
    },
    ListLost,
}

/// Backups and the collector. A purged topic is no error for them.
impl Leader<'_> {
    pub(crate) async fn catch_up(self) -> Result<Polled, ArchiveError> {
        self.poll(Request::CatchUp(())).await
    }

    pub(crate) async fn fence(self, revision: u64) -> Result<(), ArchiveError> {
        self.ask(Request::Fence(revision)).await.map(drop)
    }

    pub(crate) async fn note(self, backup: BackupId) -> Result<(), ArchiveError> {
        self.ask(Request::Note(backup.number)).await.map(drop)
    }

    /// `None`: the topic is purged.
    pub(crate) async fn confirm_end(self, backup: BackupId) -> Result<Option<CutAt>, ArchiveError> {
        match self.ask(Request::Cut(backup.number)).await? {
            Some(Reply::Cut(end)) => Ok(Some(end)),
            Some(_) => Err(ArchiveError::Overtaken { what: "a leader has changed during the backup" }),
            None => Ok(None),
        }
    }

    pub(crate) async fn save(self, backup: BackupId) -> Result<Polled, ArchiveError> {
        self.poll(Request::Save(backup.number)).await
    }

    pub(crate) async fn release(self, backup: BackupId) -> Result<(), ArchiveError> {
        self.ask(Request::Release(backup.number)).await.map(drop)
    }

    pub(crate) async fn list(self) -> Result<Polled, ArchiveError> {
        self.poll(Request::List(())).await
    }

    pub(crate) async fn relist(self, objects: Vec<Object>) -> Result<(), ArchiveError> {
        self.ask(Request::Relist(Objects { objects })).await.map(drop)
    }

    pub(crate) async fn distrust(self, name: ObjectName) -> Result<(), ArchiveError> {
        self.ask(Request::Distrust(name)).await.map(drop)
    }

    async fn poll(self, request: Request) -> Result<Polled, ArchiveError> {
        match self.ask(request).await? {
            None | Some(Reply::Done(())) => Ok(Polled::Done),
            Some(Reply::Saved(saved)) => {
                Ok(Polled::Saved(Box::new(SavedPartition { quorum: self.quorum.0, ..*saved })))
            }
            Some(Reply::Waiting(size_bytes)) => Ok(Polled::Waiting { size_bytes }),
            Some(Reply::ListLost(())) => Ok(Polled::ListLost),
            Some(_) => Err(self.failed(Error::WRONG_REPLY)),
        }
    }

    /// `None`: the topic is purged.
    async fn ask(self, request: Request) -> Result<Option<Reply>, ArchiveError> {
        let reply = self.cluster.call(api::Request::Archive { quorum: self.quorum, request }).await;
        match reply.and_then(Reply::try_from) {
            Ok(reply) => Ok(Some(reply)),
            Err(_) if self.cluster.image().partition(self.quorum).is_none() => Ok(None),
            Err(error) => Err(self.failed(error)),
        }
    }

    pub(crate) fn failed(self, error: Error) -> ArchiveError {
        self.cluster.failed(self.quorum, cause_of(error))
    }
}

/// Restores.
impl Leader<'_> {
    /// The offset at which the closed partition's log ends.
    pub(crate) async fn next_offset(self) -> Result<Offset, ArchiveError> {
        match self.ask(Request::Load(Load::default())).await? {
            Some(Reply::NextOffset(next)) => Ok(Offset(next)),
            _ => Err(RESTORE_INTERRUPTED),
        }
    }

    /// Appends batches that end at `end`.
    pub(crate) async fn load(self, batches: Vec<TimedBatch>, end: Offset) -> Result<(), ArchiveError> {
        match self.ask(Request::Load(Load { batches })).await? {
            Some(Reply::NextOffset(next)) if next == end.0 => Ok(()),
            _ => Err(RESTORE_INTERRUPTED),
        }
    }

    pub(crate) async fn transfer(self, transfer: Transfer) -> Result<Transferred, ArchiveError> {
        match self.ask(Request::Transfer(Box::new(transfer))).await? {
            Some(Reply::Transferred(transferred)) => Ok(*transferred),
            _ => Err(RESTORE_INTERRUPTED),
        }
    }

    pub(crate) async fn position(self) -> Result<Position, ArchiveError> {
        match self.ask(Request::Position(())).await? {
            Some(Reply::Position(position)) => Ok(position),
            _ => Err(RESTORE_INTERRUPTED),
        }
    }

    /// Returns [`Seal::group_offsets`] of the last step that has sealed the partition.
    pub(crate) async fn promote(self, end: Offset) -> Result<Bytes, ArchiveError> {
        match self.ask(Request::Promote(end.0)).await? {
            Some(Reply::GroupOffsets(offsets)) => Ok(offsets),
            _ => Err(RESTORE_INTERRUPTED),
        }
    }

    pub(crate) async fn trim(self, log_start: u64) -> Result<(), ArchiveError> {
        self.ask(Request::Trim(log_start)).await.map(drop)
    }

    pub(crate) async fn seal(self, seal: Seal) -> Result<(), ArchiveError> {
        match self.ask(Request::Seal(seal)).await? {
            Some(Reply::Done(())) => Ok(()),
            _ => Err(RESTORE_INTERRUPTED),
        }
    }
}
