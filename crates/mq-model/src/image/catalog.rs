//! The *catalog*: what the cluster knows of its archive, and the commands that change it.
//!
//! Only the newest attempt at a backup can be committed. So the lists of each backup were taken after those of the one
//! before, which the collector relies on.

mod damage;
mod retention;
mod standby;
mod succession;

pub use damage::Fate;

use super::{Backup, Catalog, Schedule};
use crate::api::{Error, RETRY_SOON_MS, invalid};
use crate::controller::{ArchiveAction, Backups, Forget, NewClaim};
use std::collections::BTreeSet;

/// How much of the names of the partitions that a backup lacks is kept in the catalog, in bytes. Its manifest has all.
const LACKS_BYTES_MAX: usize = 300;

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

    /// Whether one of the claims in the store is unknown to this cluster.
    pub fn has_foreign_claim(&self, stored: &[u64]) -> bool {
        stored.iter().any(|claim| !self.claims.contains(claim))
            && !mq_types::planted!("foreign_claim_ignored")
    }

    /// Whether another copy of the cluster seems to use the archive that has these claims.
    pub fn is_contested(&self, stored: &[u64]) -> bool {
        self.needs_claim || self.has_foreign_claim(stored)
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

    /// Applies a change that concerns only the catalog. The archive of a new one is named after the cluster.
    ///
    /// # Errors
    /// Why the change is refused.
    pub fn apply(&mut self, action: &ArchiveAction, cluster_id: &str, at_ms: i64) -> Result<(), Error> {
        match action {
            // A standby's backup would have no topics, and could be mistaken for the newest state.
            ArchiveAction::Want(_) | ArchiveAction::Schedule(Schedule { every_ms: 1.., .. })
                if self.standby().is_some() =>
            {
                self.check_not_standby()?;
            }
            ArchiveAction::Open(()) if !self.is_open() => cluster_id.clone_into(&mut self.archive_id),
            ArchiveAction::Schedule(schedule) => self.schedule = Schedule { since_ms: at_ms, ..*schedule },
            ArchiveAction::Want(name) => self.want(name)?,
            ArchiveAction::WantLists(()) => self.wants_lists = true,
            ArchiveAction::Begin(token) => {
                let number = self.attempt.number + 1;
                let name = self.wanted_name.clone();
                let has_only_lists = name.is_empty() && !self.is_scheduled();
                self.attempt = Backup {
                    number,
                    token: *token,
                    name,
                    taken_at_ms: at_ms,
                    has_only_lists,
                    lacks: String::new(),
                };
            }
            ArchiveAction::Commit(backup) => self.commit(backup)?,
            ArchiveAction::Expire(horizon) => self.expire(*horizon),
            ArchiveAction::Delete(name) => self.delete(name)?,
            ArchiveAction::Claim(NewClaim { token, stored }) => {
                let newest = self.claims.split_off(self.claims.len().saturating_sub(UNSEEN_CLAIMS_COUNT_MAX));
                self.claims.retain(|old| stored.contains(old));
                self.claims.extend(newest.into_iter().chain([*token]));
            }
            ArchiveAction::Claimed(()) => {
                self.needs_claim = false;
                self.claimed_at_ms = at_ms;
            }
            ArchiveAction::Adopt(Backups { backups }) => self.adopt(backups),
            ArchiveAction::Forget(forget) => {
                self.forget(forget)?;
                self.claimed_at_ms = at_ms;
            }
            ArchiveAction::ChangeDamage(change) => self.change_damage(change),
            _ => {}
        }
        self.forget_harmless_damage();
        Ok(())
    }
}
