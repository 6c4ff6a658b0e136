//! The *catalog*: what the cluster knows of its archive, and the commands that change it.
//!
//! Only the newest attempt at a backup can be committed. So the lists of each backup were taken after those of the one
//! before, which the collector relies on.

pub use crate::store::controller::archive_change::Action as ArchiveAction;
pub use crate::store::controller::{ArchiveChange, Backup, Backups, Catalog, Forget, NewClaim, Schedule};

use super::damage::DAMAGE;
use super::{Feature, Image, LeaderView, Options, Rejection, Reply};
use crate::api::{Error, invalid};
use crate::fetch::RETRY_SOON_MS;
use mq_types::name::check_topic_name;
use std::collections::BTreeSet;
use std::sync::Arc;

/// How many backups a schedule may keep, and how many may have names.
const SCHEDULED_COUNT_MAX: u64 = 20_000;
const NAMED_COUNT_MAX: usize = 4_096;

/// How much of the names of the partitions that a backup lacks is kept in the catalog, in bytes. Its manifest has all.
const LACKS_BYTES_MAX: usize = 300;

/// The shortest time between two scheduled backups, in ms.
const EVERY_MS_MIN: u64 = 1_000;

/// How many of its newest claims a cluster remembers although it has not seen them in the store. A write may end late.
const UNSEEN_CLAIMS_COUNT_MAX: usize = 64;

/// Names the manifest of a backup within its archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupId {
    /// See [`Backup::number`].
    pub number: u64,
    /// See [`Backup::token`].
    pub token: u64,
    /// See [`Backup::has_only_lists`].
    pub has_only_lists: bool,
}

impl From<ArchiveAction> for ArchiveChange {
    fn from(action: ArchiveAction) -> ArchiveChange {
        ArchiveChange { action: Some(action) }
    }
}

impl From<ArchiveAction> for super::Request {
    fn from(action: ArchiveAction) -> super::Request {
        super::Request::ChangeArchive { change: action.into(), validate_only: false }
    }
}

impl ArchiveChange {
    /// What the cluster must have for this change.
    pub(super) fn feature(&self) -> Feature {
        use ArchiveAction::{AddGaps, Adopt, BeginRestore, ChangeDamage, Commit, Forget};
        match &self.action {
            Some(Adopt(_) | Forget(_) | ChangeDamage(_) | AddGaps(_)) => DAMAGE,
            Some(BeginRestore(restore)) if restore.skips_damage => DAMAGE,
            Some(Commit(backup)) if !backup.lacks.is_empty() => DAMAGE,
            _ => crate::archive::ARCHIVE,
        }
    }

    /// Checks what a client may get wrong, and places a new topic.
    pub(super) fn plan(
        mut self,
        image: &Image,
        view: &LeaderView,
        options: &Options,
    ) -> Result<ArchiveChange, Error> {
        match &mut self.action {
            None => return Err(Error::Unimplemented { what: "this change of the archive".to_owned() }),
            Some(ArchiveAction::Schedule(schedule)) => schedule.check()?,
            Some(ArchiveAction::Want(name)) => {
                if check_topic_name(name).is_err() || name.parse::<u64>().is_ok() {
                    return Err(invalid(
                        "name",
                        "use up to 249 letters, digits, '.', '_' and '-', and not only digits",
                    ));
                }
                if image.catalog.backups.iter().filter(|it| !it.name.is_empty()).count() >= NAMED_COUNT_MAX {
                    return Err(invalid(
                        "name",
                        format_args!("{NAMED_COUNT_MAX} backups have names; delete some"),
                    ));
                }
            }
            Some(ArchiveAction::AddTopic(topic)) => topic.plan(image, view, options)?,
            Some(_) => {}
        }
        Ok(self)
    }
}

impl Schedule {
    fn check(self) -> Result<(), Error> {
        if (1..EVERY_MS_MIN).contains(&self.every_ms) {
            return Err(invalid("every", "backups are at least a second apart"));
        }
        match self.keep_ms.checked_div(self.every_ms).filter(|count| *count > SCHEDULED_COUNT_MAX) {
            Some(count) => Err(invalid(
                "keep",
                format_args!("that would keep {count} backups; the limit is {SCHEDULED_COUNT_MAX}"),
            )),
            None => Ok(()),
        }
    }
}

impl Backup {
    /// Names the backup's manifest.
    pub fn id(&self) -> BackupId {
        BackupId { number: self.number, token: self.token, has_only_lists: self.has_only_lists }
    }

    /// The name, or else the number.
    pub fn label(&self) -> String {
        if self.name.is_empty() { self.number.to_string() } else { self.name.clone() }
    }

    /// What the backup lacks, as words that follow its name.
    pub fn omission(&self) -> Option<String> {
        (!self.lacks.is_empty()).then(|| format!("lacks {}", self.lacks))
    }

    /// The text of [`Backup::lacks`] for partitions with these names.
    pub fn sum_up(names: &[String]) -> String {
        let mut size_bytes = 0;
        let fits = |name: &&String| {
            size_bytes += name.len() + ", ".len();
            size_bytes <= LACKS_BYTES_MAX
        };
        let (shown, hidden) = names.split_at(names.iter().take_while(fits).count());
        match hidden.len() {
            0 => shown.join(", "),
            count => format!("{} and {count} more", shown.join(", ")),
        }
    }
}

impl Catalog {
    /// Whether the cluster has an archive. Without one, nothing touches a store.
    pub fn is_open(&self) -> bool {
        !self.archive_id.is_empty()
    }

    /// Whether backups are taken without a request.
    pub fn is_scheduled(&self) -> bool {
        self.schedule.every_ms > 0
    }

    /// The newest backup that can be restored.
    pub fn last_backup(&self) -> Option<&Backup> {
        self.backups.iter().rfind(|backup| !backup.has_only_lists)
    }

    /// The backups and saved lists that the collector must leave whole.
    pub fn kept(&self) -> impl Iterator<Item = &Backup> {
        self.backups.iter().chain(&self.adopted)
    }

    /// Whether this is one of [`Catalog::kept`].
    pub fn keeps(&self, id: BackupId) -> bool {
        let own = self.backups.binary_search_by_key(&id.number, |backup| backup.number);
        own.is_ok_and(|at| self.backups[at].id() == id) || self.adopted.iter().any(|backup| backup.id() == id)
    }

    pub(super) fn is_being_restored(&self, backup: &Backup) -> bool {
        self.restore.as_ref().is_some_and(|restore| restore.backup == *backup)
    }

    fn want(&mut self, name: &str) -> Result<(), Error> {
        if self.kept().any(|backup| backup.name == name) {
            return Err(invalid(
                "name",
                format_args!("backup {name:?} exists; delete it, or choose another name"),
            ));
        }
        if !self.wanted_name.is_empty() && self.wanted_name != name {
            let problem = format!("backup {:?} is being taken; wait for it, or delete it", self.wanted_name);
            return Err(invalid("name", problem));
        }
        self.void_attempt_at(name); // it may lack what was acknowledged before this request
        name.clone_into(&mut self.wanted_name);
        Ok(())
    }

    fn void_attempt_at(&mut self, name: &str) {
        if self.attempt.name == name {
            self.attempt = Backup { number: self.attempt.number + 1, ..Backup::default() };
        }
    }

    fn commit(&mut self, backup: &Backup) -> Result<(), Error> {
        if (backup.number, backup.token) != (self.attempt.number, self.attempt.token) {
            let problem = "a later attempt has replaced this one".to_owned();
            return Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
        }
        if self.backups.last().is_none_or(|last| last.number < backup.number) {
            self.backups.push(backup.clone());
            self.wants_lists = false;
            if self.wanted_name == backup.name {
                self.wanted_name.clear();
            }
        }
        Ok(())
    }

    fn delete(&mut self, name: &str) -> Result<(), Error> {
        match self.backups.iter().position(|backup| backup.name == name) {
            _ if name.is_empty() => return Err(invalid("name", "is missing")),
            Some(at) if self.is_being_restored(&self.backups[at]) => {
                return Err(invalid("name", format_args!("backup {name:?} is being restored")));
            }
            Some(at) => drop(self.backups.remove(at)),
            None if self.wanted_name == name => self.wanted_name.clear(),
            None => return Err(invalid("name", format_args!("this cluster has no backup named {name:?}"))),
        }
        self.void_attempt_at(name);
        Ok(())
    }

    fn adopt(&mut self, backups: &[Backup]) {
        for backup in backups {
            if !self.keeps(backup.id()) {
                self.adopted.push(backup.clone());
            }
        }
        // The next backup gets a higher number than all of them, so that it counts as the newest.
        let highest = backups.iter().map(|backup| backup.number).max().unwrap_or(0);
        self.attempt = Backup { number: self.attempt.number.max(highest) + 1, ..Backup::default() };
    }

    fn forget(&mut self, forget: &Forget) -> Result<(), Error> {
        let tokens = BTreeSet::from_iter(&forget.backups);
        if let Some(restored) =
            self.kept().find(|it| tokens.contains(&it.token) && self.is_being_restored(it))
        {
            return Err(invalid("name", format_args!("backup {} is being restored", restored.label())));
        }
        self.backups.retain(|backup| !tokens.contains(&backup.token));
        self.adopted.retain(|backup| !tokens.contains(&backup.token));
        self.claims.retain(|claim| !forget.claims.contains(claim));
        self.wants_lists = true;
        Ok(())
    }
}

impl Image {
    /// The name of the cluster's archive, which need not exist yet.
    pub fn archive_id(&self) -> &str {
        if self.catalog.is_open() { &self.catalog.archive_id } else { &self.cluster_id }
    }

    pub(super) fn change_archive(&mut self, change: &ArchiveChange, at_ms: i64) -> Result<Reply, Rejection> {
        let Some(action) = &change.action else { return Ok(Reply::Done) };
        match action {
            ArchiveAction::Confirm(()) => {}
            ArchiveAction::BeginRestore(restore) => self.begin_restore(restore)?,
            ArchiveAction::AddTopic(topic) => self.add_closed_topic(topic, at_ms)?,
            ArchiveAction::AddQueue(queue) => self.add_closed_queue(queue)?,
            ArchiveAction::FinishRestore(finish) => self.finish_restore(finish, at_ms)?,
            ArchiveAction::CancelRestore(()) => self.cancel_restore()?,
            ArchiveAction::AddGaps(gaps) => self.add_gaps(gaps)?,
            _ => self.change_catalog(action, at_ms).map_err(Rejection::Archive)?,
        }
        Ok(Reply::Done)
    }

    fn change_catalog(&mut self, action: &ArchiveAction, at_ms: i64) -> Result<(), Error> {
        let catalog = Arc::make_mut(&mut self.catalog);
        match action {
            ArchiveAction::Open(()) if !catalog.is_open() => catalog.archive_id.clone_from(&self.cluster_id),
            ArchiveAction::Schedule(schedule) => catalog.schedule = Schedule { since_ms: at_ms, ..*schedule },
            ArchiveAction::Want(name) => catalog.want(name)?,
            ArchiveAction::WantLists(()) => catalog.wants_lists = true,
            ArchiveAction::Begin(token) => {
                let number = catalog.attempt.number + 1;
                let name = catalog.wanted_name.clone();
                let has_only_lists = name.is_empty() && !catalog.is_scheduled();
                catalog.attempt = Backup {
                    number,
                    token: *token,
                    name,
                    taken_at_ms: at_ms,
                    has_only_lists,
                    lacks: String::new(),
                };
            }
            ArchiveAction::Commit(backup) => catalog.commit(backup)?,
            ArchiveAction::Expire(horizon) => catalog.expire(*horizon),
            ArchiveAction::Delete(name) => catalog.delete(name)?,
            ArchiveAction::Claim(NewClaim { token, stored }) => {
                let newest =
                    catalog.claims.split_off(catalog.claims.len().saturating_sub(UNSEEN_CLAIMS_COUNT_MAX));
                catalog.claims.retain(|old| stored.contains(old));
                catalog.claims.extend(newest.into_iter().chain([*token]));
            }
            ArchiveAction::Claimed(()) => {
                catalog.needs_claim = false;
                catalog.claimed_at_ms = at_ms;
            }
            ArchiveAction::Adopt(Backups { backups }) => catalog.adopt(backups),
            ArchiveAction::Forget(forget) => {
                catalog.forget(forget)?;
                catalog.claimed_at_ms = at_ms;
            }
            ArchiveAction::ChangeDamage(change) => catalog.change_damage(change),
            _ => {}
        }
        catalog.forget_harmless_damage();
        Ok(())
    }
}
