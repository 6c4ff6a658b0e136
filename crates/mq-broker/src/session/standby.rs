//! The calls that start and promote a standby, and that hand over to one.

use super::backups::{BackupCalls, refused};
use super::restores::new_token;
use mq_archive::{ArchiveError, Found, Prospects, Purpose, Rival, Selection};
use mq_model::api::{Error, invalid};
use mq_model::controller::ArchiveAction;
use mq_model::image::{Backup, Promotion, Restore, Standby};

/// An operator's options for a promotion.
#[derive(Clone, Copy, Debug, Default)]
pub struct PromotionOptions {
    /// The lowest number that the promoted backup may have; 0: any.
    pub backup_number_min: u64,
    /// See [`Promotion::accepts_incomplete`].
    pub accepts_incomplete: bool,
    /// Whether the former primary is fenced.
    pub fencing: Fencing,
}

/// An operator's decision about the former primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fencing {
    /// Fence it, but refuse the promotion if another cluster may be accepting writes.
    #[default]
    Undecided,
    /// Fence it even if it is running.
    Fence,
    /// Let it accept writes.
    Rehearsal,
}

/// A standby that has begun, or could begin.
pub struct BegunStandby {
    /// The primary's newest backup.
    pub backup: Found,
    /// The topics of this cluster that go to the trash.
    pub replaced_topics: Vec<String>,
}

/// A promotion that has begun, or could begin.
pub struct BegunPromotion {
    /// The backup whose state the cluster will have.
    pub backup: Backup,
    /// Why a newer backup may exist and is not applied.
    pub problem: Option<ArchiveError>,
    /// See [`Promotion::fences`].
    pub fences: bool,
}

impl BackupCalls<'_> {
    /// Makes this cluster the standby of the one with this archive. If it is that already, nothing changes.
    pub async fn start_standby(
        self,
        archive_id: String,
        replaces_cluster: bool,
        validate_only: bool,
    ) -> Result<BegunStandby, Error> {
        let all = self.list().await?;
        let image = self.client.node().images.current();
        let selection = Selection { archive_id, ..Selection::default() };
        let mut backup =
            selection.choose_to_restore(all, Purpose::default(), image.archive_id()).map_err(refused)?;
        let newest = mq_archive::newest_backup(&backup.archive, 0..=u64::MAX).await.map_err(refused)?;
        let manifest = newest.ok_or_else(|| refused(ArchiveError::NoBackups))?;
        (backup.summary, backup.flaw) = (manifest.summary(), None);
        // Records that logins have guarded must not come out through a new cluster that has none yet.
        if !manifest.image.access.users.is_empty() {
            self.authorize_administrator()?;
        }

        let restore = Restore {
            token: new_token(),
            archive_id: backup.archive.id.clone(),
            standby: Some(Box::new(Standby { replaces_cluster, ..Standby::default() })),
            ..Restore::default()
        };
        mq_archive::plan_restore(&manifest, &restore, &image).map_err(refused)?;
        let is_same = |other: &Restore| other.standby.is_some() && other.archive_id == restore.archive_id;
        if !image.catalog.restore.as_ref().is_some_and(is_same) {
            // The primary may tier a topic at any time, and the standby then needs an archive of its own.
            self.change_with_archive(ArchiveAction::BeginRestore(restore), validate_only).await?;
        }
        let listed = image.names.iter().filter(|(_, id)| !image.is_unlisted(&image.topics[*id]));
        Ok(BegunStandby { backup, replaced_topics: listed.map(|(name, _)| name.clone()).collect() })
    }

    /// Asks for the promotion of this standby, after it has applied the newest backup. If the cluster is promoted already,
    /// only fences its former primary.
    pub async fn promote_standby(
        self,
        PromotionOptions { backup_number_min, accepts_incomplete, fencing }: PromotionOptions,
        validate_only: bool,
    ) -> Result<BegunPromotion, Error> {
        if backup_number_min > 0 && accepts_incomplete {
            return Err(invalid("accept_incomplete", "it cannot be combined with a required backup"));
        }
        if fencing == Fencing::Fence && self.catalog().standby().is_none() {
            self.change(ArchiveAction::FencePredecessor(()), validate_only).await?;
            let backup = self.catalog().promoted.clone().unwrap_or_default().backup;
            return Ok(BegunPromotion { backup, problem: None, fences: true });
        }

        let fences = fencing == Fencing::Fence;
        let mut promotion = Promotion { token: new_token(), backup_number: 0, accepts_incomplete, fences };
        self.change(ArchiveAction::Promote(promotion), true).await?;
        let (restore, standby) = self.standby()?;
        let prospects = mq_node::promotion_prospects(self.client.node(), restore, standby).await;
        let Prospects { newer, problem, obstacle, rival } =
            prospects.map_err(|error| invalid("cluster", error))?;
        let (_, standby) = self.standby()?;
        if standby.has_users() || newer.as_ref().is_some_and(|newer| !newer.image.access.users.is_empty()) {
            self.authorize_administrator()?;
        }

        let newer = newer.filter(|_| !standby.has_ended);
        let mut backup = newer.map_or_else(|| standby.begun.backup.clone(), |newer| newer.backup);
        if backup.number < backup_number_min.max(1) {
            let wanted = if backup_number_min == 0 {
                "any backup".to_owned()
            } else {
                format!("backup {backup_number_min}")
            };
            let why = problem.map_or("the store does not have it".to_owned(), |problem| problem.to_string());
            return Err(invalid("backup", format_args!("the standby has not applied {wanted}: {why}")));
        }
        if !accepts_incomplete && let Some(obstacle) = obstacle {
            return Err(invalid("backup", obstacle));
        }
        promotion.fences = decide_fencing(fencing, standby.promotion, rival)?;

        // Without a number, a forced promotion does not wait for the store.
        if !matches!(problem, Some(ArchiveError::StoreFailed { .. } | ArchiveError::NoStore)) {
            promotion.backup_number = backup.number;
        }

        self.change(ArchiveAction::Promote(promotion), validate_only).await?;
        // A step may have begun meanwhile. From now on, none begins with a later backup.
        let catalog = self.catalog();
        let begun =
            catalog.restore.as_ref().map(|it| &it.backup).or(catalog.promoted.as_ref().map(|it| &it.backup));
        if let Some(later) = begun.filter(|begun| begun.number > backup.number) {
            backup.clone_from(later);
        }
        Ok(BegunPromotion { backup, problem, fences: promotion.fences })
    }

    /// Refuses writes from now on, and asks for a last backup with this name.
    pub async fn hand_over(self, backup_name: String, validate_only: bool) -> Result<(), Error> {
        self.check_room()?;
        self.change_with_archive(ArchiveAction::HandOver(backup_name), validate_only).await
    }

    /// Accepts writes again after [`BackupCalls::hand_over`] or a fence, and dismisses the warnings about a promotion.
    pub async fn cancel_hand_over(self, validate_only: bool) -> Result<(), Error> {
        self.change(ArchiveAction::CancelHandOver(()), validate_only).await
    }

    fn standby(self) -> Result<(Restore, Standby), Error> {
        let catalog = self.catalog();
        let both = catalog.restore.clone().zip(catalog.standby().cloned());
        both.ok_or_else(|| invalid("cluster", "it is not a standby"))
    }
}

/// Whether a promotion fences. `earlier`: the request for a promotion that is still under way.
fn decide_fencing(fencing: Fencing, earlier: Option<Promotion>, rival: Option<Rival>) -> Result<bool, Error> {
    match (fencing, earlier, rival) {
        (Fencing::Fence, ..) => Ok(true),
        (Fencing::Rehearsal, Some(Promotion { fences: true, .. }), _) => {
            Err(invalid("rehearsal", "a promotion that fences the primary has already begun"))
        }
        (Fencing::Rehearsal, ..) => Ok(false),
        // Repeating a rehearsal with another flag must not fence the primary.
        (Fencing::Undecided, Some(earlier), _) => Ok(earlier.fences),
        (Fencing::Undecided, None, None) => Ok(true),
        (Fencing::Undecided, None, Some(rival)) => Err(invalid("promotion", describe_choice(&rival))),
    }
}

fn describe_choice(rival: &Rival) -> String {
    match rival {
        Rival::Primary { backup_age_ms } => format!(
            "the primary may still be running (the newest usable backup is {} s old, and shows no hand-over); to fail \
             over and stop its writes, add --fence; to let both clusters accept writes, add --rehearsal",
            backup_age_ms / 1_000
        ),
        Rival::Successor { archive_id } => format!(
            "another standby, with archive {archive_id}, has already replaced the primary; follow it with \
             `mqctl standby stop` and `mqctl standby start --archive {archive_id}`; to promote this one anyway, \
             which does not fence the other, add --fence or --rehearsal"
        ),
    }
}
