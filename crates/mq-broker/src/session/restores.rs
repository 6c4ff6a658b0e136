//! The calls that restore backups, and those that let the cluster go on after its store was shared or lost.

use super::backups::{BackupCalls, is_unknown, refused};
use mq_archive::{ArchiveError, Found, Manifest, Purpose, RestorePlan, Selection};
use mq_model::api::{Error, invalid};
use mq_model::config::TopicConfig;
use mq_model::controller::{ArchiveAction, Backups, Forget};
use mq_model::image::{Catalog, Restore};
use mq_node::open_archive;
use mq_types::name::check_topic_name;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// For how long a request looks for missing objects. If the archive is larger, the restore itself finds them.
const CHECK_TIME_MAX: Duration = Duration::from_secs(8);

/// What to restore.
pub struct RestoreRequest {
    /// The backup.
    pub selection: Selection,
    /// The only topic; empty: the whole cluster.
    pub topic: String,
    /// The name that this topic gets; empty: its own.
    pub new_name: String,
    /// Whether the restore goes on without what is damaged or lacking.
    pub skips_damage: bool,
    /// Whether the request is only checked.
    pub validate_only: bool,
}

/// A restore that has begun, or could begin.
pub struct BegunRestore {
    /// The restore's token.
    pub token: u64,
    /// The backup that was chosen.
    pub backup: Found,
    /// What is restored of it.
    pub plan: RestorePlan,
}

/// What a cluster gives up with a store that is lost.
pub struct LostStore {
    /// How many backups the new store lacks.
    pub backups_count: usize,
    /// The tiered topics, whose evicted records were only in the store.
    pub tiered_topics: Vec<String>,
}

pub(super) fn new_token() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().1
}

impl BackupCalls<'_> {
    /// Begins to restore one topic, or the whole cluster.
    pub async fn restore(self, request: RestoreRequest) -> Result<BegunRestore, Error> {
        let validate_only = request.validate_only;
        let (backup, restore) = self.choose_restore(request).await?;
        let image = self.client.node().images.current();

        let manifest = backup.archive.manifest(restore.backup.id()).await.map_err(refused)?;
        // Records that logins have guarded must not come out through a new cluster that has none yet.
        if !manifest.image.access.users.is_empty() {
            self.authorize_administrator()?;
        }
        let plan = mq_archive::plan_restore(&manifest, &restore, &image).map_err(refused)?;

        let is_same = |other: &&Restore| Restore { token: restore.token, ..Restore::clone(other) } == restore;
        if let Some(under_way) = image.catalog.restore.as_ref().filter(is_same) {
            return Ok(BegunRestore { token: under_way.token, backup, plan });
        }

        let token = restore.token;
        if is_unknown(&image.catalog, &backup) {
            // The collector must leave the backup whole while it is read.
            let backups = vec![restore.backup.clone()];
            self.change(ArchiveAction::Adopt(Backups { backups }), validate_only).await?;
            if validate_only {
                return Ok(BegunRestore { token, backup, plan });
            }
        }
        self.begin(restore, &backup, &manifest, &plan, validate_only).await?;
        Ok(BegunRestore { token, backup, plan })
    }

    async fn choose_restore(self, request: RestoreRequest) -> Result<(Found, Restore), Error> {
        let RestoreRequest { selection, topic, new_name, skips_damage, .. } = request;
        let all = self.list().await?;
        let catalog = self.catalog();
        let preferred_id = (!topic.is_empty()).then_some(catalog.archive_id.as_str());
        let purpose = Purpose { preferred_id, needs_all: !skips_damage };
        let found = selection.choose_to_restore(all, purpose, &catalog.archive_id).map_err(refused)?;

        let new_name = if new_name.is_empty() { topic.clone() } else { new_name };
        if !new_name.is_empty() {
            check_topic_name(&topic).map_err(|error| invalid("topic", error))?;
            check_topic_name(&new_name).map_err(|error| invalid("new_name", error))?;
        }
        let restore = Restore {
            token: new_token(),
            archive_id: found.archive.id.clone(),
            backup: found.summary.backup.clone(),
            topic,
            new_name,
            skips_damage,
            standby: None,
        };
        Ok((found, restore))
    }

    async fn begin(
        self,
        restore: Restore,
        backup: &Found,
        manifest: &Manifest,
        plan: &RestorePlan,
        validate_only: bool,
    ) -> Result<(), Error> {
        let skips_damage = restore.skips_damage;
        let action = ArchiveAction::BeginRestore(restore);
        self.change(action.clone(), true).await?;
        if !skips_damage {
            let checked =
                tokio::time::timeout(CHECK_TIME_MAX, plan.check_objects(&backup.archive, manifest)).await;
            checked.unwrap_or(Ok(())).map_err(refused)?;
        }

        if plan.has_tiered_topic() {
            return self.change_with_archive(action, validate_only).await;
        }
        // A store that cannot take backups must not prevent a recovery. Health reports the schedule that is not running.
        if plan.schedule.is_some() && !validate_only && self.check_store_outlives_data().is_ok() {
            let opened = open_archive(&self.client.node().router, &self.client.caller, false).await;
            if let Err(error) = opened {
                tracing::warn!("the restored cluster cannot continue the backup schedule: {error}");
            }
        }
        self.change(action, validate_only).await
    }

    /// The catalog, for its record of what the last restore has gone on without.
    pub fn restore_gaps(self) -> Result<Arc<Catalog>, Error> {
        self.authorize()?;
        Ok(self.catalog())
    }

    /// Gives up the restore that is under way.
    pub async fn cancel_restore(self, validate_only: bool) -> Result<(), Error> {
        self.change(ArchiveAction::CancelRestore(()), validate_only).await
    }

    /// Adopts the backups of other copies of the cluster, and then lets the collector delete again. Returns how many foreign
    /// claims there were.
    pub async fn claim(self, validate_only: bool) -> Result<usize, Error> {
        self.change(ArchiveAction::Claimed(()), true).await?;
        let archive = self.archive()?;
        let stored = archive.list_claims().await.map_err(refused)?;
        let catalog = self.catalog();
        let foreign = Vec::from_iter(stored.into_iter().filter(|claim| !catalog.claims.contains(claim)));

        let backups = self.unknown_backups().await?;
        if !backups.is_empty() {
            self.change(ArchiveAction::Adopt(Backups { backups }), validate_only).await?;
        }
        if !validate_only {
            mq_archive::remove_claims(&archive, foreign.clone()).await.map_err(refused)?;
        }
        self.change(ArchiveAction::Claimed(()), validate_only).await?;
        Ok(foreign.len())
    }

    /// Begins the archive anew in a store that lacks it. Backups that the store still has are kept.
    pub async fn replace_store(self, validate_only: bool) -> Result<LostStore, Error> {
        self.change(ArchiveAction::Forget(Forget::default()), true).await?;
        let archive = self.archive()?;
        let image = self.client.node().images.current();
        match archive.check_identity().await {
            Err(ArchiveError::NoIdentity { .. }) if image.catalog.is_open() => {}
            Ok(()) | Err(ArchiveError::NoIdentity { .. }) => {
                return Err(invalid(
                    "store",
                    "it lacks no archive of this cluster, so there is nothing to replace",
                ));
            }
            Err(error) => return Err(refused(error)),
        }

        let manifests = BTreeSet::from_iter(archive.list_all_manifests().await.map_err(refused)?);
        let lost = Vec::from_iter(image.catalog.kept().filter(|backup| !manifests.contains(&backup.id())));
        // If the old store comes back after all, its claim is then a foreign one, and the collector leaves it alone.
        let stored_claims = archive.list_claims().await.map_err(refused)?;
        let claims =
            image.catalog.claims.iter().copied().filter(|claim| !stored_claims.contains(claim)).collect();

        let forget = Forget { backups: lost.iter().map(|backup| backup.token).collect(), claims };
        self.change(ArchiveAction::Forget(forget), validate_only).await?;
        if !validate_only {
            archive.create().await.map_err(refused)?;
            open_archive(&self.client.node().router, &self.client.caller, false).await?;
        }

        let tiered = image.topics.values().filter(|topic| TopicConfig::is_tiered(&topic.configs));
        Ok(LostStore {
            backups_count: lost.iter().filter(|backup| !backup.has_only_lists).count(),
            tiered_topics: tiered.map(|topic| topic.name.clone()).collect(),
        })
    }
}
