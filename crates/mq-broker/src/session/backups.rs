//! The calls about backups. They change the catalog, and the keeper on the controller's leader does the work.

use super::BrokerSession;
use futures::stream::{BoxStream, StreamExt};
use mq_archive::{Archive, ArchiveError, Found, Purpose, Selection, Status, Verified};
use mq_auth::Permission;
use mq_model::access::Mode;
use mq_model::access::Operation::Describe;
use mq_model::api::{Error, invalid};
use mq_model::controller::{ArchiveAction, Forget, Request};
use mq_model::image::{Backup, Catalog, Schedule};
use mq_node::{Stores, archive_findings, ask_stores, open_archive, report_verified};
use prost::Message;
use std::sync::Arc;

/// How the cluster's backups stand.
pub struct BackupsOverview {
    /// This broker's store; empty: none.
    pub store: String,
    /// Whether the store is lost together with this broker's data.
    pub is_on_own_disk: bool,
    /// The catalog.
    pub catalog: Arc<Catalog>,
    /// What the controller's leader is doing.
    pub status: Status,
    /// About how much the brokers have yet to upload.
    pub waiting_bytes: u64,
    /// The problems of the brokers' stores, and of the collector.
    pub problems: Vec<String>,
}

/// The calls of one session about backups. Their errors are not counted yet.
///
/// In a cluster with logins, all but [`BackupCalls::overview`] need an administrator. A store that fails makes a request
/// invalid, so that clients show the cause and do not wait.
#[derive(Clone, Copy)]
pub struct BackupCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

pub(super) fn refused(error: ArchiveError) -> Error {
    invalid(if error.is_temporary() { "store" } else { "backup" }, error)
}

impl<'a> BackupCalls<'a> {
    /// Asks all brokers.
    pub async fn overview(self) -> Result<BackupsOverview, Error> {
        self.client.permissions().authorize(Permission::cluster(Describe))?;
        let node = self.client.node();
        let catalog = self.catalog();
        let is_used = catalog.is_open() || catalog.restore.is_some();
        let reports =
            if is_used { ask_stores(&node.router, &self.client.caller, false).await } else { Vec::new() };
        let mut statuses = reports.iter().filter_map(|(_, report)| Status::decode(&*report.status).ok());
        let status = statuses.find(|status| *status != Status::default()).unwrap_or_default().as_of(&catalog);
        let failing = reports.iter().filter(|(_, report)| !report.problem.is_empty());
        let mut problems =
            Vec::from_iter(failing.map(|(broker, report)| format!("broker {broker}: {}", report.problem)));
        problems.extend(
            status.collector.is_stuck().then(|| format!("the collector: {}", status.collector.problem)),
        );
        problems.extend(status.is_contested.then(|| Status::CONTESTED.to_owned()));
        problems.extend(Some(status.damage.clone()).filter(|damage| !damage.is_empty()));
        problems.extend(archive_findings(&node.images.current()).into_iter().map(|finding| finding.message));
        Ok(BackupsOverview {
            store: self.stores().location.as_ref().map(ToString::to_string).unwrap_or_default(),
            is_on_own_disk: self.stores().is_on_own_disk(),
            waiting_bytes: reports.iter().map(|(_, report)| report.waiting_bytes).sum(),
            catalog,
            status,
            problems,
        })
    }

    /// Asks for a backup with a name.
    pub async fn create(self, name: String, validate_only: bool) -> Result<(), Error> {
        self.check_room()?;
        self.change_with_archive(ArchiveAction::Want(name), validate_only).await
    }

    /// Sets the schedule. Returns for how long backups are kept, in ms.
    pub async fn schedule(
        self,
        every_ms: u64,
        keep_ms: Option<u64>,
        validate_only: bool,
    ) -> Result<u64, Error> {
        let old = self.catalog().schedule;
        let keep_ms = keep_ms.unwrap_or(if old.keep_ms == 0 && every_ms > 0 {
            Schedule::KEEP_MS_DEFAULT
        } else {
            old.keep_ms
        });
        let action = ArchiveAction::Schedule(Schedule { every_ms, keep_ms, since_ms: 0 });
        match every_ms {
            0 => self.change(action, validate_only).await?,
            _ => {
                self.check_room()?;
                self.change(action.clone(), true).await?;
                self.check_store_outlives_data()?;
                self.change_with_archive(action, validate_only).await?;
            }
        }
        Ok(keep_ms)
    }

    /// Backups inside a data directory would be deleted with it, for example when a container is removed.
    pub(super) fn check_store_outlives_data(self) -> Result<(), Error> {
        let stores = self.stores();
        match &stores.location {
            Some(location) if stores.is_in_data_dir => Err(invalid(
                "store",
                format_args!(
                    "{location} is inside the broker's data directory, so scheduled backups would be lost with the data; \
                     restart the broker with --store (store.url) set to a bucket or a directory elsewhere, and move the \
                     contents of {location} there if it has any"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// This cluster's backup with this name. Unlike [`BackupCalls::list`], it reads no other backup's summary.
    pub async fn find(self, name: &str) -> Result<Option<Found>, Error> {
        self.authorize()?;
        let catalog = self.catalog();
        let Some(backup) = catalog.backups.iter().find(|backup| backup.name == name) else { return Ok(None) };

        let Some(mut found) = mq_archive::find_backup(&self.archive()?, backup.id()).await else {
            return Ok(None);
        };
        if let Some(error) = found.unreadable.clone().filter(ArchiveError::is_temporary) {
            return Err(refused(error));
        }
        found.summary.backup.clone_from(backup);
        found.flaw = catalog.flaw(backup);
        Ok(Some(found))
    }

    /// The backups that can be restored here.
    pub async fn list(self) -> Result<Vec<Found>, Error> {
        self.authorize()?;
        let stores = self.stores();
        let catalog = self.catalog();

        let mut all = Vec::new();
        if stores.own.is_some() || stores.foreign.is_none() {
            all = mq_archive::list_backups(&self.archive()?.store).await.map_err(refused)?;
        }
        if let Some(foreign) = &stores.foreign {
            all.retain(|it| it.archive.id == catalog.archive_id);
            let others = mq_archive::list_backups(foreign).await.map_err(refused)?;
            all.extend(others.into_iter().filter(|it| it.archive.id != catalog.archive_id));
        }

        // The store keeps the manifests of failed attempts until the collector comes. But if another copy of the cluster has
        // used the archive, a manifest that the catalog does not know may be a newer backup than any that it knows.
        let catalog = self.catalog();
        if all.iter().any(|it| is_unknown(&catalog, it)) && !self.is_contested().await? {
            all.retain(|it| !is_unknown(&catalog, it));
        }
        for found in all.iter_mut().filter(|it| is_own(&catalog, it)) {
            found.flaw = catalog.flaw(&found.summary.backup);
        }
        Ok(all)
    }

    /// Checks the objects of a backup. The catalog and the leaders hear of the bad ones.
    pub async fn verify(
        self,
        selection: &Selection,
        is_deep: bool,
    ) -> Result<(Found, BoxStream<'static, Result<Verified, Error>>), Error> {
        let catalog = self.catalog();
        let purpose = Purpose { preferred_id: Some(&catalog.archive_id), needs_all: false };
        let mut found = selection.choose(self.list().await?, purpose).map_err(refused)?;
        if is_deep {
            found.flaw = found.summary.backup.omission(); // the check itself shows whether known damage is still there
        }

        let manifest = found.archive.manifest(found.summary.backup.id()).await.map_err(refused)?;
        let results = mq_archive::verify(found.archive.clone(), manifest, is_deep)
            .map(|result| result.map_err(refused));
        if !is_own(&self.catalog(), &found) {
            return Ok((found, results.boxed()));
        }

        let router = Arc::clone(&self.client.node().router);
        let reported = results.then(move |result| {
            let router = Arc::clone(&router);
            async move {
                if let Ok(verified) = &result {
                    report_verified(&router, verified, is_deep).await;
                }
                result
            }
        });
        Ok((found, reported.boxed()))
    }

    /// Deletes a backup by its name or number, or takes back the request for one.
    pub async fn delete(self, name: String, validate_only: bool) -> Result<(), Error> {
        let catalog = self.catalog();
        let is_named = |backup: &&Backup| !name.is_empty() && backup.name == name;
        let named = catalog.backups.iter().find(is_named);
        let others = catalog.kept().filter(|it| is_named(it) || name.parse() == Ok(it.number));

        // Two copies of a cluster go through the same numbers. Of two such backups, the older one goes first.
        let backup = named.or(others.min_by_key(|it| it.taken_at_ms));
        let action = match backup {
            Some(other) if named.is_none() => {
                ArchiveAction::Forget(Forget { backups: vec![other.token], claims: Vec::new() })
            }
            _ => ArchiveAction::Delete(name.clone()),
        };
        self.change(action, validate_only).await?;
        if let (Some(backup), Ok(archive), false) = (backup, self.stores().archive(), validate_only) {
            let key = archive.manifest_key(backup.id());
            if archive.store.delete(&key).await.is_ok() {
                tracing::info!(key, "deleted the manifest of a backup on request"); // or else the collector does
            }
        }
        Ok(())
    }

    /// The backups in the cluster's archive that the catalog does not know, if another copy of the cluster may have taken them.
    pub(super) async fn unknown_backups(self) -> Result<Vec<Backup>, Error> {
        if !self.is_contested().await? {
            return Ok(Vec::new());
        }
        let all = mq_archive::list_archive(&self.archive()?).await.map_err(refused)?;
        let catalog = self.catalog();
        let mut unknown = Vec::new();
        for found in all.into_iter().filter(|it| is_unknown(&catalog, it)) {
            match found.unreadable {
                None => unknown.push(found.summary.backup),
                Some(error) if error.is_damage() => {}
                Some(error) => return Err(refused(error)),
            }
        }
        Ok(unknown)
    }

    pub(super) fn check_room(self) -> Result<(), Error> {
        self.authorize()?;
        self.stores().check_room_for_backup(&self.client.node().views).map_err(|why| invalid("store", why))
    }

    async fn is_contested(self) -> Result<bool, Error> {
        let stored = self.archive()?.list_claims().await.map_err(refused)?;
        Ok(self.catalog().is_contested(&stored))
    }

    /// A request that is refused anyway must not open the archive.
    pub(super) async fn change_with_archive(
        self,
        action: ArchiveAction,
        validate_only: bool,
    ) -> Result<(), Error> {
        self.change(action.clone(), true).await?;
        open_archive(&self.client.node().router, &self.client.caller, validate_only).await?;
        self.change(action, validate_only).await
    }

    pub(super) async fn change(self, action: ArchiveAction, validate_only: bool) -> Result<(), Error> {
        self.authorize()?;
        let node = self.client.node();
        let request = Request::ChangeArchive { change: action.into(), validate_only };
        let audit = crate::audit::audit_metadata_change(node, self.client.session(), &request);
        crate::audit::audited(audit, node.router.change_metadata(&self.client.caller, None, request))
            .await
            .map(drop)
    }

    /// A cluster without logins has no administrator, and lets everybody read and delete all records anyway.
    pub(super) fn authorize(self) -> Result<(), Error> {
        let has_users = !self.client.node().images.current().access.users.is_empty();
        if has_users || self.client.authority().mode() == Mode::Enforce {
            self.authorize_administrator()?;
        }
        Ok(())
    }

    pub(super) fn authorize_administrator(self) -> Result<(), Error> {
        self.client.authority().authorize_administrator(self.client.session())
    }

    pub(super) fn catalog(self) -> Arc<Catalog> {
        Arc::clone(&self.client.node().images.current().catalog)
    }

    pub(super) fn archive(self) -> Result<Archive, Error> {
        self.stores().archive().map_err(refused)
    }

    pub(super) fn stores(self) -> &'a Stores {
        &self.client.node().local.stores
    }
}

/// Whether this cluster has taken the backup, and keeps it.
fn is_own(catalog: &Catalog, found: &Found) -> bool {
    let id = found.summary.backup.id();
    found.archive.id == catalog.archive_id
        && catalog.keeps(id)
        && catalog.adopted.iter().all(|it| it.id() != id)
}

/// Whether the backup is in this cluster's archive, and not in its catalog. An archive that cannot be listed has number 0.
pub(super) fn is_unknown(catalog: &Catalog, found: &Found) -> bool {
    let id = found.summary.backup.id();
    found.archive.id == catalog.archive_id && id.number > 0 && !catalog.keeps(id)
}
