//! One attempt at a backup: uploads catch up, `cut` finds a consistent end, leaders upload through it, and the manifest is
//! written and committed. What a failed attempt has uploaded serves the next one.

use crate::cluster::{CALLS_COUNT_MAX, each, partition_name};
use crate::cut::{Cut, backed_up};
use crate::{Archive, ArchiveError, Cluster, Manifest, collector, cut, relist, saved};
use mq_engine::api::Error;
use mq_engine::archive::{Reply, Request, SavedPartition};
use mq_engine::controller::{ArchiveAction, Backup, Image};
use mq_types::QuorumId;
use std::collections::BTreeMap;

/// The pause before leaders are asked again whether they have uploaded all doubles between these times, in ms.
const POLL_MS_MIN: u64 = 20;
const POLL_MS_MAX: u64 = 500;

/// Takes the backup that the catalog asks for. `failures_count`: how many attempts have failed before.
pub(crate) async fn take(
    cluster: &dyn Cluster,
    archive: &Archive,
    failures_count: u32,
) -> Result<(), ArchiveError> {
    archive.check_identity().await?;
    let token = cluster.random();
    let image = cluster.change(ArchiveAction::Begin(token)).await?;
    let mut attempt = Attempt { cluster, archive, backup: Backup { token, ..image.catalog.attempt.clone() } };
    let (Cut { image, groups, .. }, mut partitions) = if attempt.backup.has_only_lists {
        (Cut { image, groups: Vec::new(), ends: BTreeMap::new() }, BTreeMap::new())
    } else {
        attempt.ask_until_done(backed_up(&image), &Request::CatchUp(())).await?;
        attempt.backup.taken_at_ms = cluster.now().wall_ms;
        let saved = attempt.save(failures_count).await;
        if saved.is_err() {
            attempt.release().await;
        }
        saved?
    };
    attempt.add_lists(&image, &mut partitions).await?;
    let manifest =
        Manifest { backup: attempt.backup.clone(), image: Image::clone(&image), groups, partitions };
    // Whoever asks for a backup is about to rely on it. Scheduled ones leave this to the collector.
    if !attempt.backup.name.is_empty() {
        collector::check_present(cluster, archive, &manifest, &archive.list_objects(None).await?).await?;
    }
    archive.put_manifest(manifest).await?;
    cluster.change(ArchiveAction::Commit(attempt.backup)).await.map(drop)
}

struct Attempt<'a> {
    cluster: &'a dyn Cluster,
    archive: &'a Archive,
    backup: Backup,
}

impl Attempt<'_> {
    async fn save(
        &self,
        failures_count: u32,
    ) -> Result<(Cut, BTreeMap<QuorumId, SavedPartition>), ArchiveError> {
        let cut = cut::find(self.cluster, self.backup.number, failures_count).await?;
        let quorums = Vec::from_iter(cut.ends.keys().copied());
        let partitions = self.ask_until_done(quorums, &Request::Save(self.backup.number)).await?;
        for (quorum, saved) in &partitions {
            let name = partition_name(&cut.image, *quorum);
            // Late copies of the requests may have made another leader cut, when commits were no longer held.
            if saved.cut != Some(cut.ends[quorum]) {
                return Err(ArchiveError::Unavailable(format!(
                    "{name}: the leader has changed during the backup"
                )));
            }
            saved::check_covered(saved, &name)?;
        }
        Ok((cut, partitions))
    }

    /// Holds end by themselves, so failures do not matter.
    async fn release(&self) {
        let release =
            |quorum| async move { Ok(self.cluster.ask(quorum, Request::Release(self.backup.number)).await) };
        let _ = each(backed_up(&self.cluster.image()), CALLS_COUNT_MAX, release).await;
    }

    /// Adds the lists of the partitions that are not backed up. The collector takes all others for purged.
    async fn add_lists(
        &self,
        image: &Image,
        partitions: &mut BTreeMap<QuorumId, SavedPartition>,
    ) -> Result<(), ArchiveError> {
        let mut unsaved = Vec::new();
        for (topic, partition) in image.partitions().filter(|(_, partition)| partition.quorum.is_partition())
        {
            let quorum = partition.quorum;
            if topic.is_closed() || image.is_exclusive(topic) {
                // With the lowest floor, the collector leaves all its objects alone.
                partitions.insert(quorum, SavedPartition { quorum: quorum.0, ..SavedPartition::default() });
            } else if !partitions.contains_key(&quorum) {
                unsaved.push(quorum);
            }
        }
        partitions.extend(self.ask_until_done(unsaved, &Request::List(())).await?);
        Ok(())
    }

    /// Asks partitions until none waits for uploads. Returns what they have saved.
    async fn ask_until_done(
        &self,
        mut quorums: Vec<QuorumId>,
        request: &Request,
    ) -> Result<BTreeMap<QuorumId, SavedPartition>, ArchiveError> {
        let (mut partitions, mut pause_ms, mut before_bytes) = (BTreeMap::new(), POLL_MS_MIN, 0_u64);
        loop {
            if self.cluster.image().catalog.attempt.token != self.backup.token {
                return Err(ArchiveError::Unavailable("a later attempt has replaced this one".to_owned()));
            }
            let ask = |quorum| async move { Ok((quorum, self.cluster.ask(quorum, request.clone()).await?)) };
            let mut waiting_bytes = 0;
            for (quorum, reply) in each(std::mem::take(&mut quorums), CALLS_COUNT_MAX, ask).await? {
                match reply {
                    None | Some(Reply::Done(())) => {}
                    Some(Reply::Saved(saved)) => {
                        drop(partitions.insert(quorum, SavedPartition { quorum: quorum.0, ..*saved }));
                    }
                    Some(Reply::Waiting(bytes)) => {
                        waiting_bytes += bytes;
                        quorums.push(quorum);
                    }
                    Some(Reply::ListLost(())) => {
                        relist::run(self.cluster, self.archive, quorum).await?;
                        quorums.push(quorum);
                    }
                    Some(_) => return Err(Error::WRONG_REPLY.into()),
                }
            }
            let uploaded_bytes =
                std::mem::replace(&mut before_bytes, waiting_bytes).saturating_sub(waiting_bytes);
            self.cluster.report(&mut |status| {
                status.backup.done_bytes += uploaded_bytes;
                status.backup.total_bytes = status.backup.done_bytes + waiting_bytes;
            });
            if quorums.is_empty() {
                return Ok(partitions);
            }
            self.cluster.sleep(pause_ms).await;
            pause_ms = POLL_MS_MAX.min(2 * pause_ms);
        }
    }
}
