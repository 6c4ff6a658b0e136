//! The calls about backups. They change the catalog, and the keeper on the controller's leader does the work.

use super::BrokerSession;
use futures::stream::{BoxStream, StreamExt};
use mq_archive::{ArchiveError, Found, RestorePlan, Selection, Status, Verified};
use mq_auth::Permission;
use mq_engine::access::Mode;
use mq_engine::access::Operation::Describe;
use mq_engine::api::{Error, invalid};
use mq_engine::archive::{self, ARCHIVE};
use mq_engine::controller::{ArchiveAction, Catalog, Request, Restore, Schedule};
use mq_node::forward::calls;
use mq_node::{Stores, ask_stores, open_archive};
use mq_types::name::check_topic_name;
use prost::Message;
use std::sync::Arc;

/// For how long scheduled backups are kept unless an operator says otherwise, in ms.
const KEEP_MS_DEFAULT: u64 = 7 * 24 * 60 * 60 * 1_000;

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

fn refused(error: ArchiveError) -> Error {
    match error {
        ArchiveError::Unavailable(problem) => invalid("store", problem),
        ArchiveError::Damaged(problem) | ArchiveError::Refused(problem) => invalid("backup", problem),
    }
}

impl<'a> BackupCalls<'a> {
    /// Asks all brokers.
    pub async fn overview(self) -> Result<BackupsOverview, Error> {
        self.client.permissions().authorize(Permission::cluster(Describe))?;
        let (node, catalog) = (self.client.node(), self.catalog());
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
        Ok(BackupsOverview {
            store: self.stores().location.as_ref().map(ToString::to_string).unwrap_or_default(),
            is_on_own_disk: self.stores().is_on_own_disk,
            waiting_bytes: reports.iter().map(|(_, report)| report.waiting_bytes).sum(),
            catalog,
            status,
            problems,
        })
    }

    /// Asks for a backup with a name.
    pub async fn create(self, name: String, validate_only: bool) -> Result<(), Error> {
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
        let keep_ms =
            keep_ms.unwrap_or(if old.keep_ms == 0 && every_ms > 0 { KEEP_MS_DEFAULT } else { old.keep_ms });
        let action = ArchiveAction::Schedule(Schedule { every_ms, keep_ms, since_ms: 0 });
        match every_ms {
            0 => self.change(action, validate_only).await?,
            _ => self.change_with_archive(action, validate_only).await?,
        }
        Ok(keep_ms)
    }

    /// The backups that can be restored here.
    pub async fn list(self) -> Result<Vec<Found>, Error> {
        self.authorize()?;
        let (stores, mut all) = (self.stores(), Vec::new());
        if stores.own.is_some() || stores.foreign.is_none() {
            all =
                mq_archive::list_backups(&stores.archive().map_err(refused)?.store).await.map_err(refused)?;
        }
        let catalog = self.catalog();
        if let Some(foreign) = &stores.foreign {
            all.retain(|it| it.archive.id == catalog.archive_id);
            let others = mq_archive::list_backups(foreign).await.map_err(refused)?;
            all.extend(others.into_iter().filter(|it| it.archive.id != catalog.archive_id));
        }
        // The store keeps the manifests of failed attempts until the collector comes.
        let is_kept = |Found { summary, .. }: &Found| {
            let at = catalog.backups.binary_search_by_key(&summary.backup.number, |kept| kept.number);
            at.is_ok_and(|at| catalog.backups[at].token == summary.backup.token)
        };
        all.retain(|it| it.archive.id != catalog.archive_id || is_kept(it));
        Ok(all)
    }

    /// Checks the objects of a backup. Leaders hear of the bad ones, and upload again what they still have.
    pub async fn verify(
        self,
        selection: &Selection,
        is_deep: bool,
    ) -> Result<(Found, BoxStream<'static, Result<Verified, Error>>), Error> {
        let found = self.find(selection).await?;
        let manifest = found.archive.manifest(&found.summary.backup).await.map_err(refused)?;
        let (router, caller) = (Arc::clone(&self.client.node().router), self.client.caller.without_waiting());
        let is_own = found.archive.id == self.catalog().archive_id;
        let results = mq_archive::verify(found.archive.clone(), manifest, is_deep).then(move |result| {
            let (router, caller) = (Arc::clone(&router), caller.clone());
            async move {
                if let (Ok(Verified { quorum, object, problem: Some(_) }), true) = (&result, is_own) {
                    let report =
                        calls::Archive { quorum: *quorum, request: archive::Request::Distrust(object.name) };
                    let _ = router.call_leader(&caller, report).await; // the topic may be gone
                }
                result.map_err(refused)
            }
        });
        Ok((found, results.boxed()))
    }

    /// Deletes a backup that has a name.
    pub async fn delete(self, name: String, validate_only: bool) -> Result<(), Error> {
        let backup = self.catalog().backups.iter().find(|backup| backup.name == name).cloned();
        self.change(ArchiveAction::Delete(name), validate_only).await?;
        if let (Some(backup), Ok(archive), false) = (backup, self.stores().archive(), validate_only) {
            let _ = archive.store.delete(&archive.manifest_key(&backup)).await; // or else the collector does
        }
        Ok(())
    }

    /// Begins to restore one topic, or with an empty name the whole cluster. Returns the restore's token too.
    pub async fn restore(
        self,
        selection: &Selection,
        topic: String,
        new_name: String,
        validate_only: bool,
    ) -> Result<(u64, Found, RestorePlan), Error> {
        let found = self.find(selection).await?;
        let new_name = if new_name.is_empty() { topic.clone() } else { new_name };
        if !new_name.is_empty() {
            check_topic_name(&topic).map_err(|error| invalid("topic", error))?;
            check_topic_name(&new_name).map_err(|error| invalid("new_name", error))?;
        }
        let (image, token) = (self.client.node().images.current(), uuid::Uuid::new_v4().as_u64_pair().1);
        image.require(ARCHIVE)?;
        let restore = Restore {
            token,
            archive_id: found.archive.id.clone(),
            backup: found.summary.backup.clone(),
            topic,
            new_name,
        };
        let manifest = found.archive.manifest(&restore.backup).await.map_err(refused)?;
        // Records that logins have guarded must not come out through a new cluster that has none yet.
        if !manifest.image.access.users.is_empty() {
            self.authorize_administrator()?;
        }
        let plan = mq_archive::plan_restore(&manifest, &restore, &image).map_err(refused)?;
        if let Some(same) =
            image.catalog.restore.as_ref().filter(|it| Restore { token, ..Restore::clone(it) } == restore)
        {
            return Ok((same.token, found, plan));
        }
        let action = ArchiveAction::BeginRestore(restore);
        self.change(action.clone(), true).await?;
        plan.check_objects(&found.archive, &manifest).await.map_err(refused)?;
        match plan.has_tiered_topic() {
            true => self.change_with_archive(action, validate_only).await?,
            false => self.change(action, validate_only).await?,
        }
        Ok((token, found, plan))
    }

    /// Gives up the restore that is under way.
    pub async fn cancel_restore(self, validate_only: bool) -> Result<(), Error> {
        self.change(ArchiveAction::CancelRestore(()), validate_only).await
    }

    /// Lets the collector delete again. Returns how many foreign claims there were.
    pub async fn claim(self, validate_only: bool) -> Result<usize, Error> {
        self.change(ArchiveAction::Claimed(()), true).await?;
        let archive = self.stores().archive().map_err(refused)?;
        let count = mq_archive::remove_foreign_claims(&archive, &self.catalog(), validate_only)
            .await
            .map_err(refused)?;
        self.change(ArchiveAction::Claimed(()), validate_only).await.map(|()| count)
    }

    async fn find(self, selection: &Selection) -> Result<Found, Error> {
        selection.choose(self.list().await?, &self.catalog().archive_id).map_err(refused)
    }

    /// A request that is refused anyway must not open the archive.
    async fn change_with_archive(self, action: ArchiveAction, validate_only: bool) -> Result<(), Error> {
        self.change(action.clone(), true).await?;
        open_archive(&self.client.node().router, &self.client.caller, validate_only).await?;
        self.change(action, validate_only).await
    }

    async fn change(self, action: ArchiveAction, validate_only: bool) -> Result<(), Error> {
        self.authorize()?;
        let (node, request) =
            (self.client.node(), Request::ChangeArchive { change: action.into(), validate_only });
        let audit = crate::audit::audit_metadata_change(node, self.client.session(), &request);
        crate::audit::audited(audit, node.router.change_metadata(&self.client.caller, None, request))
            .await
            .map(drop)
    }

    /// A cluster without logins has no administrator, and lets everybody read and delete all records anyway.
    fn authorize(self) -> Result<(), Error> {
        let has_users = !self.client.node().images.current().access.users.is_empty();
        match has_users || self.client.authority().mode() == Mode::Enforce {
            true => self.authorize_administrator(),
            false => Ok(()),
        }
    }

    fn authorize_administrator(self) -> Result<(), Error> {
        self.client.authority().authorize_administrator(self.client.session())
    }

    fn catalog(self) -> Arc<Catalog> {
        Arc::clone(&self.client.node().images.current().catalog)
    }

    fn stores(self) -> &'a Stores {
        &self.client.node().local.stores
    }
}
