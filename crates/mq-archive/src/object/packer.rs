//! Lets the small objects that a broker uploads for one backup share a request.
//!
//! A store charges for each request, and a frequent backup needs a small object of every active partition. The leaders are
//! all asked at once. So the first upload opens a pack, waits while others join it, and then writes it for all of them.

use super::pack::OBJECTS_COUNT_MAX;
use super::{Built, SMALL_BYTES_MAX};
use crate::{Archive, ArchiveError};
use futures::channel::oneshot;
use mq_model::archive::Object;
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// A pack is written when no object has joined it during one wait, or after the last wait.
const WAIT_MS: u64 = 25;
const WAITS_COUNT_MAX: usize = 8;

/// A pack takes no further object once it has this size. Packs are written concurrently, and one large request would be slower.
const FULL_BYTES: u64 = 16 << 20;

/// The packs of one broker.
#[derive(Default)]
pub struct Packer {
    /// The upload that has opened a pack owns it, so its members fail rather than hang if that upload is dropped.
    newest: Mutex<Weak<Mutex<OpenPack>>>,
}

/// The services that a shell provides for the upload of an object that may be packed.
pub struct PackOrder<'a> {
    /// The cluster's archive.
    pub archive: &'a Archive,
    /// The object's partition.
    pub quorum: QuorumId,
    /// See [`mq_model::archive::Pack::backup`].
    pub backup: u64,
    /// A random number, which names the pack if this upload opens one.
    pub token: u64,
}

struct OpenPack {
    archive_id: String,
    /// Empty once the pack is being written.
    members: Vec<Member>,
}

struct Member {
    quorum: QuorumId,
    built: Built,
    outcome: oneshot::Sender<Result<Object, ArchiveError>>,
}

impl OpenPack {
    fn has_room(&self) -> bool {
        let size_bytes: u64 = self.members.iter().map(|member| member.built.object.size_bytes).sum();
        (1..OBJECTS_COUNT_MAX).contains(&self.members.len()) && size_bytes < FULL_BYTES
    }
}

impl Packer {
    /// Like [`Archive::upload`], but a small object shares a pack with those that arrive at about the same time. `sleep` waits
    /// for so many ms.
    ///
    /// # Errors
    /// The object must not be listed.
    pub async fn upload<Sleep: Future<Output = ()>>(
        &self,
        order: PackOrder<'_>,
        built: Built,
        sleep: impl Fn(u64) -> Sleep,
    ) -> Result<Object, ArchiveError> {
        if built.object.size_bytes > SMALL_BYTES_MAX {
            return order.archive.upload(order.quorum, built, 0).await;
        }

        let (outcome, written) = oneshot::channel();
        if let Some(opened) =
            self.join_or_open(order.archive, Member { quorum: order.quorum, built, outcome })
        {
            let members = gather(&opened, sleep).await;
            write(&order, members).await;
        }
        written.await.unwrap_or(Err(ArchiveError::Overtaken { what: "the upload of a pack was given up" }))
    }

    /// Returns the pack if the member has opened a new one.
    fn join_or_open(&self, archive: &Archive, member: Member) -> Option<Arc<Mutex<OpenPack>>> {
        let mut newest = self.newest.lock();
        if let Some(pack) = newest.upgrade() {
            let mut pack = pack.lock();
            if pack.has_room() && pack.archive_id == archive.id {
                pack.members.push(member);
                return None;
            }
        }
        let opened = Arc::new(Mutex::new(OpenPack { archive_id: archive.id.clone(), members: vec![member] }));
        *newest = Arc::downgrade(&opened);
        Some(opened)
    }
}

/// Waits while objects join a pack, and then closes it.
async fn gather<Sleep: Future<Output = ()>>(
    pack: &Mutex<OpenPack>,
    sleep: impl Fn(u64) -> Sleep,
) -> Vec<Member> {
    for _ in 0..WAITS_COUNT_MAX {
        let count_before = pack.lock().members.len();
        sleep(WAIT_MS).await;

        let pack = pack.lock();
        if pack.members.len() == count_before || !pack.has_room() {
            break;
        }
    }
    std::mem::take(&mut pack.lock().members)
}

/// Writes a pack, and tells each member the outcome. An object that has stayed alone gets its own key.
async fn write(order: &PackOrder<'_>, members: Vec<Member>) {
    let (mut objects, outcomes): (Vec<_>, Vec<_>) =
        members.into_iter().map(|member| ((member.quorum, member.built), member.outcome)).unzip();
    let written = if objects.len() == 1 {
        let (quorum, built) = objects.remove(0);
        order.archive.upload(quorum, built, 0).await.map(|object| vec![object])
    } else {
        order.archive.upload_pack(order.backup, order.token, objects).await
    };

    for (position, outcome) in outcomes.into_iter().enumerate() {
        _ = outcome.send(written.as_ref().map(|objects| objects[position]).map_err(Clone::clone));
    }
}

#[cfg(test)]
mod tests;
