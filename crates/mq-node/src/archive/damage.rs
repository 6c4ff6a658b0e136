//! Passes on the damage that reads, inspections and checks on this broker have met.

use super::stores::Stores;
use crate::forward::{Caller, Router, calls};
use crate::local::Local;
use crate::refusals::jittered;
use mq_archive::{Inspected, Verified};
use mq_auth::Session;
use mq_engine::Input;
use mq_model::archive::{Inspection, ObjectId, Request};
use mq_model::controller::{ArchiveAction, DamageChange};
use mq_model::image::Damage;
use std::sync::Arc;
use std::time::Duration;

/// How many damaged objects wait to be reported. Those beyond are met again.
const UNREPORTED_COUNT_MAX: usize = 256;

/// The pause after an inspection that has not found all objects, since the next one is ordered at once.
const FAILURE_PAUSE: Duration = Duration::from_secs(2);

impl Stores {
    /// Whether the catalog records damage to this object.
    fn is_known_damaged(&self, id: ObjectId) -> bool {
        self.images.current().catalog.is_damaged(id)
    }

    /// Notes an object that is missing or corrupt. The partition's leader and the catalog hear of it within a second.
    pub(super) fn note_damage(&self, damage: Damage) {
        if !self.is_known_damaged(damage.id()) {
            self.failures.note(&damage.problem); // until the catalog has it, or if it cannot
        }
        let mut unreported = self.unreported.lock();
        if unreported.len() < UNREPORTED_COUNT_MAX {
            unreported.insert(damage.id(), damage);
        }
    }
}

/// Reports what was noted. What gets lost on the way is noted again by whoever still needs the object.
pub(super) async fn report_damage(router: &Router) {
    let noted = Vec::from_iter(std::mem::take(&mut *router.local.stores.unreported.lock()).into_values());
    if noted.is_empty() {
        return;
    }
    let caller = &caller();
    let image = router.local.replicas.images.current();

    let found = image.catalog.new_damage(&noted);
    for damage in &found {
        tracing::error!(
            partition = crate::shards::events::partition_name(&image, damage.quorum()),
            "{}",
            damage.problem
        );
    }
    if !found.is_empty() {
        let change = ArchiveAction::ChangeDamage(DamageChange { found, ..DamageChange::default() });
        if router.change_metadata(caller, None, change.into()).await.is_ok() {
            noted.iter().for_each(|damage| router.local.stores.failures.forget(&damage.problem));
        }
    }

    let distrust = |damage: &Damage| {
        let request = Request::Distrust(damage.object.name);
        router.call_leader(caller, calls::Archive { quorum: damage.quorum(), request })
    };
    futures::future::join_all(noted.iter().map(distrust)).await;
}

/// Reports what a check of a backup has found: damage, or with `is_deep` a damaged object that has been put back.
pub async fn report_verified(router: &Router, verified: &Verified, is_deep: bool) {
    let stores = &router.local.stores;
    if let Some(damage) = &verified.damage {
        stores.note_damage(damage.clone());
        return report_damage(router).await;
    }

    let is_whole = is_deep && verified.problem.is_none();
    if is_whole && stores.is_known_damaged(verified.object.id(verified.quorum)) {
        let mended = vec![Damage::new(verified.quorum, verified.object, "")];
        let change = ArchiveAction::ChangeDamage(DamageChange { mended, ..DamageChange::default() });
        _ = router.change_metadata(&caller(), None, change.into()).await; // or else the keeper finds out
    }
}

fn caller() -> Caller {
    Caller::new(Session::local("archive")).without_waiting()
}

/// Carries out the inspection that an engine has ordered.
pub(crate) async fn inspect(local: Arc<Local>, order: Box<Inspection>) {
    let Inspection { quorum, objects } = *order;
    let inspected = match local.stores.archive() {
        Ok(archive) => {
            let _permit = local.stores.inspections.acquire().await.expect("it is never closed");
            archive.inspect(quorum, objects).await
        }
        Err(error) => Inspected { problem: Some(error), ..Default::default() },
    };

    inspected.damaged.into_iter().for_each(|damage| local.stores.note_damage(damage));
    if let Some(problem) = inspected.problem {
        if !problem.is_damage() {
            local.stores.failures.note(&problem.to_string());
        }
        tokio::time::sleep(jittered(FAILURE_PAUSE)).await;
    }
    local.replicas.inboxes.of(quorum).push([Input::Inspected { quorum, present: inspected.present }]);
}
