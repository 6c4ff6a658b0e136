//! One attempt at a backup: uploads catch up, `backup_point` finds a consistent end, leaders upload through it, and the
//! manifest is written and committed. What a failed attempt has uploaded serves the next one.

mod roster;

pub(crate) use roster::{Failures, Roster};

use crate::backup_point::{self, BackupPoint, backed_up};
use crate::claims::Claims;
use crate::cluster::{CALLS_COUNT_MAX, each, partition_name};
use crate::leader::{Leader, Polled};
use crate::{Archive, ArchiveError, Cluster, Manifest, Omission, damage, relist, saved};
use futures::FutureExt;
use futures::future::BoxFuture;
use mq_model::archive::SavedPartition;
use mq_model::controller::ArchiveAction;
use mq_model::groups::{Action, SavedGroups};
use mq_model::image::{Backup, BackupId, Damage, Image};
use mq_model::store::backup::Origin;
use mq_types::{Backoff, QuorumId};
use std::collections::BTreeMap;

/// The pause before leaders are asked again whether they have uploaded everything.
const POLL_BACKOFF: Backoff = Backoff { first_ms: 20, max_ms: 500 };

/// How many attempts are given up so that leaders can upload missing objects again.
const REPAIRS_COUNT_MAX: u32 = 3;

type Partitions = BTreeMap<QuorumId, SavedPartition>;

/// Takes the backup that the catalog asks for.
pub(crate) async fn take(
    cluster: &dyn Cluster,
    archive: &Archive,
    claims: &Claims,
    failures: &mut Failures,
) -> Result<(), ArchiveError> {
    archive.check_identity().await?;
    let token = cluster.random();
    let image = cluster.change(ArchiveAction::Begin(token)).await?;

    let backup = Backup { token, ..image.catalog.attempt.clone() };
    let roster = Roster::new(cluster, failures);
    let attempt = Attempt {
        cluster,
        archive,
        claims,
        id: backup.id(),
        roster,
        failures_count: failures.attempts_count,
    };
    let outcome = attempt.run(backup, &image).await;

    *failures = attempt.roster.finish(&outcome);
    outcome
}

struct Attempt<'a> {
    cluster: &'a dyn Cluster,
    archive: &'a Archive,
    claims: &'a Claims,
    id: BackupId,
    roster: Roster<'a>,
    /// How many attempts at this backup have failed before.
    failures_count: u32,
}

impl<'a> Attempt<'a> {
    async fn run(&self, backup: Backup, image: &Image) -> Result<(), ArchiveError> {
        self.roster.each(self.roster.suspects(), |quorum| self.probe(quorum)).await?;

        let mut manifest = Manifest { backup, image: image.clone(), ..Manifest::default() };
        if !manifest.backup.has_only_lists {
            self.add_records(&mut manifest).await?;
        }
        self.add_lists(&mut manifest).await?;
        if !manifest.backup.has_only_lists {
            manifest.origin = Some(self.origin().await?);
        }

        // Whoever asks for a backup is about to rely on it. Scheduled ones leave this to the collector, unless there is doubt.
        let is_in_doubt = image.catalog.last_backup().is_none() || !image.catalog.damage.is_empty();
        if !manifest.backup.has_only_lists && (!manifest.backup.name.is_empty() || is_in_doubt) {
            self.check_objects(&mut manifest, image).await?;
        }
        self.commit(manifest).await
    }

    /// Finds out early that a quorum still fails. Later, the wait for it would outlast the hold on commits.
    async fn probe(&self, quorum: QuorumId) -> Result<(), ArchiveError> {
        if quorum.is_partition() {
            return self.cluster.leader(quorum).list().await.map(drop);
        }
        self.cluster.ask_coordinator::<SavedGroups>(quorum, Action::SaveGroups(()).on("")).await.map(drop)
    }

    async fn add_records(&self, manifest: &mut Manifest) -> Result<(), ArchiveError> {
        damage::distrust_listed(self.cluster, &manifest.image.catalog).await;
        if let Some(revision) = backup_point::fenced_revision(&manifest.image) {
            // This also commits the writes that were in flight, so that the backup has them.
            self.roster
                .each(backed_up(&manifest.image), |quorum| self.cluster.leader(quorum).fence(revision))
                .await?;
        }
        self.poll(backed_up(&manifest.image), |leader| leader.catch_up().boxed()).await?;

        manifest.backup.taken_at_ms = self.cluster.now().wall_ms;
        let saved = self.save().await;
        if saved.is_err() || !self.roster.left_out().is_empty() {
            self.release().await;
        }
        let (point, partitions) = saved?;

        manifest.image = Image::clone(&point.image);
        manifest.groups = point.groups;
        manifest.partitions = partitions;
        self.note_omissions(manifest)
    }

    async fn save(&self) -> Result<(BackupPoint, Partitions), ArchiveError> {
        let point = backup_point::find(self.cluster, &self.roster, self.id, self.failures_count).await?;
        let id = self.id;
        let mut partitions =
            self.poll(point.ends.keys().copied().collect(), |leader| leader.save(id).boxed()).await?;

        for (quorum, saved) in &partitions {
            // Late copies of the requests may have reached another leader, when commits were no longer held.
            if saved.cut != Some(point.ends[quorum]) {
                return Err(ArchiveError::Overtaken { what: "a leader has changed during the backup" });
            }
            if let Err(error) = saved::check_covered(saved) {
                self.roster.fail(self.cluster.failed(*quorum, error.to_string()))?;
            }
        }
        partitions.retain(|quorum, _| !self.roster.is_left_out(*quorum));
        Ok((point, partitions))
    }

    async fn origin(&self) -> Result<Origin, ArchiveError> {
        let claims = self.archive.list_claims().await?;
        let image = self.cluster.image();
        let catalog = &image.catalog;
        let is_contested = catalog.is_contested(&claims);
        let adopted_through = catalog.adopted.iter().map(|backup| backup.number).max().unwrap_or(0);
        Ok(Origin {
            every_ms: catalog.schedule.every_ms,
            keep_ms: catalog.schedule.keep_ms,
            is_contested,
            is_retired: catalog.hand_over.is_some(),
            adopted_through,
        })
    }

    /// Holds end by themselves, so failures do not matter.
    async fn release(&self) {
        let mut quorums = backed_up(&self.cluster.image());
        quorums.retain(|quorum| self.roster.has_answered(*quorum));
        let release = |quorum| async move { Ok(self.cluster.leader(quorum).release(self.id).await) };
        _ = each(quorums, CALLS_COUNT_MAX, release).await;
    }

    /// Names the partitions and coordinators that the backup lacks. One that would have no records at all is given up.
    fn note_omissions(&self, manifest: &mut Manifest) -> Result<(), ArchiveError> {
        let mut left_out = self.roster.left_out();
        left_out.retain(|quorum, _| match manifest.image.partition(*quorum) {
            Some((topic, _)) => !quorum.is_partition() || manifest.image.is_backed_up(topic),
            None => false,
        });
        let first_partition = left_out.iter().find(|(quorum, _)| quorum.is_partition());
        if manifest.partitions.is_empty()
            && let Some((_, error)) = first_partition
        {
            return Err(error.clone());
        }

        for (quorum, error) in &left_out {
            tracing::warn!(backup = self.id.number, "a backup goes on without {error}");
            manifest.omissions.push(Omission { quorum: quorum.0, why: error.to_string() });
        }
        let names = Vec::from_iter(left_out.keys().map(|quorum| partition_name(&manifest.image, *quorum)));
        manifest.backup.lacks = Backup::sum_up(&names);
        Ok(())
    }

    /// Adds the lists of the partitions that are not backed up. The collector takes all others for purged.
    async fn add_lists(&self, manifest: &mut Manifest) -> Result<(), ArchiveError> {
        let mut to_ask = Vec::new();
        let mut without_list = Vec::new();
        for (topic, partition) in manifest.image.partitions() {
            let quorum = partition.quorum;
            if !quorum.is_partition() || manifest.partitions.contains_key(&quorum) {
                continue;
            }
            let is_being_restored = topic.is_closed() && !manifest.image.is_maintained(topic);
            if is_being_restored || manifest.image.is_exclusive(topic) {
                without_list.push(quorum);
            } else {
                to_ask.push(quorum);
            }
        }

        let mut lists = self.poll(to_ask.clone(), |leader| leader.list().boxed()).await?;
        without_list.extend(to_ask.into_iter().filter(|quorum| self.roster.is_left_out(*quorum)));
        for quorum in without_list {
            // With the lowest floor, the collector leaves all objects of the partition alone.
            lists.insert(quorum, SavedPartition { quorum: quorum.0, ..SavedPartition::default() });
        }
        manifest.partitions.append(&mut lists);
        Ok(())
    }

    /// Gives up the attempt if objects are missing of which their leaders have not heard before it. Objects that stay missing
    /// must not stop all backups: the catalog's record of them shows that this one is damaged.
    async fn check_objects(&self, manifest: &mut Manifest, before: &Image) -> Result<(), ArchiveError> {
        let stored = self.archive.list_all_objects().await?;
        let missing = damage::missing(self.archive, manifest, &stored);
        if missing.is_empty() {
            return Ok(());
        }
        self.archive.check_identity().await?;
        damage::report(self.cluster, &missing).await?;

        let is_unknown = |image: &Image, damage: &Damage| !image.catalog.is_damaged(damage.id());
        let has_new = missing.iter().any(|damage| is_unknown(before, damage));
        if has_new && self.failures_count < REPAIRS_COUNT_MAX {
            return Err(damage::error_of(self.archive, manifest, &missing));
        }

        let now = self.cluster.image();
        if manifest.backup.lacks.is_empty() && missing.iter().any(|damage| is_unknown(&now, damage)) {
            manifest.backup.lacks = format!("{} objects", missing.len());
        }
        Ok(())
    }

    async fn commit(&self, manifest: Manifest) -> Result<(), ArchiveError> {
        self.archive.put_manifest(&manifest).await?;
        if !manifest.backup.has_only_lists {
            // If the cluster is ever set back to before this backup, the claim shows that, and keeps the backup safe.
            self.claims.renew(self.cluster, self.archive).await?;
        }
        damage::review(self.cluster, self.archive, Some(&manifest)).await?;
        self.cluster.change(ArchiveAction::Commit(manifest.backup)).await.map(drop)
    }

    /// Repeats a call until no leader waits for uploads. Returns what the leaders have saved.
    async fn poll(
        &self,
        mut quorums: Vec<QuorumId>,
        call: impl Fn(Leader<'a>) -> BoxFuture<'a, Result<Polled, ArchiveError>> + Sync,
    ) -> Result<Partitions, ArchiveError> {
        let mut partitions = Partitions::new();
        let mut pause_ms = POLL_BACKOFF.first_ms;
        let mut waited_bytes = 0_u64;
        loop {
            if self.cluster.image().catalog.attempt.token != self.id.token {
                return Err(ArchiveError::Overtaken { what: "a later attempt has replaced this one" });
            }

            let asked = std::mem::take(&mut quorums);
            let mut waiting_bytes = 0;
            for (quorum, polled) in
                self.roster.each(asked, |quorum| call(self.cluster.leader(quorum))).await?
            {
                match polled {
                    Polled::Done => {}
                    Polled::Saved(saved) => drop(partitions.insert(quorum, *saved)),
                    Polled::Waiting { size_bytes } => {
                        waiting_bytes += size_bytes;
                        quorums.push(quorum);
                    }
                    Polled::ListLost => {
                        relist::run(self.cluster, self.archive, quorum).await?;
                        quorums.push(quorum);
                    }
                }
            }

            self.cluster.report(&mut |status| {
                status.backup.done_bytes += waited_bytes.saturating_sub(waiting_bytes);
                status.backup.total_bytes = status.backup.done_bytes + waiting_bytes;
            });
            waited_bytes = waiting_bytes;
            if quorums.is_empty() {
                return Ok(partitions);
            }
            self.cluster.sleep(pause_ms).await;
            pause_ms = POLL_BACKOFF.next_ms(pause_ms);
        }
    }
}
