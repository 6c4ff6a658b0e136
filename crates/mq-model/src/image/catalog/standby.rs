//! What the catalog says about a standby, and about a primary that hands over to one.

use crate::api::{Error, invalid};
use crate::image::{Backup, Catalog, HandOver, Image, Restore, SavedMetadata, Schedule, Standby, Step};
use mq_types::Index;
use std::fmt;

/// When a client should try again after a hand-over, in ms. Its address may lead to the new primary by then.
const HAND_OVER_RETRY_MS: u32 = 1_000;

impl Catalog {
    /// `None` unless this cluster is a standby.
    pub fn standby(&self) -> Option<&Standby> {
        self.restore.as_ref()?.standby.as_deref()
    }

    /// Refuses what only a primary can do.
    ///
    /// # Errors
    /// This cluster is a standby.
    pub fn check_not_standby(&self) -> Result<(), Error> {
        if self.standby().is_none() {
            return Ok(());
        }
        Err(invalid(
            "cluster",
            "this is a standby cluster; connect to the primary, or run `mqctl standby promote`",
        ))
    }

    /// Refuses a write that the last backup would lack. The error is temporary, so that neither clients nor the broker's own
    /// publishers discard the record.
    ///
    /// # Errors
    /// This cluster has handed over to its standby.
    pub fn check_not_handed_over(&self) -> Result<(), Error> {
        let why = match &self.hand_over {
            None => return Ok(()),
            Some(_) if self.is_fenced() => "its standby was promoted",
            Some(_) => "it has handed over to its standby",
        };
        let problem = format!("this cluster accepts no writes, because {why}");
        Err(Error::Overloaded { problem, retry_after_ms: HAND_OVER_RETRY_MS })
    }

    /// Why clients should write to another cluster; `None`: this one is the writable primary.
    pub fn why_not_writable(&self) -> Option<&'static str> {
        if self.standby().is_some() {
            Some("this cluster is a standby")
        } else if self.restore.as_ref().is_some_and(Restore::is_full) {
            Some("this cluster is being restored from a backup")
        } else if self.is_fenced() {
            Some("this cluster was fenced by its promoted standby")
        } else {
            self.hand_over.as_ref().map(|_| "this cluster has handed over to its standby")
        }
    }

    /// Refuses writes from this revision on, and asks for the last backup.
    ///
    /// # Errors
    /// The cluster cannot have a standby, or the name cannot be used.
    pub fn begin_hand_over(&mut self, backup_name: &str, revision: Index) -> Result<(), Error> {
        self.check_not_standby()?;
        if self.restore.is_some() {
            return Err(invalid("cluster", "a restore is in progress; wait for it, or cancel it"));
        }
        if self.last_backup().is_none() {
            return Err(invalid("cluster", "it has no backup, so no standby can be following it"));
        }
        self.cancel_hand_over();
        self.want(backup_name)?;
        self.hand_over = Some(HandOver { revision: revision.0, backup_name: backup_name.to_owned() });
        Ok(())
    }

    /// Accepts writes again. A last backup that is still wanted would lack them, and is given up.
    pub fn cancel_hand_over(&mut self) {
        if let Some(earlier) = self.hand_over.take().filter(|earlier| earlier.backup_name == self.wanted_name)
        {
            self.wanted_name.clear();
            self.void_attempt_at(&earlier.backup_name);
        }
    }

    /// Ends the schedule, a hand-over and any attempt, as the cluster becomes a standby.
    pub fn stop_backups(&mut self) {
        self.schedule.every_ms = 0;
        self.hand_over = None;
        self.wanted_name.clear();
        self.attempt = Backup { number: self.attempt.number + 1, ..Backup::default() };
    }
}

impl Standby {
    /// The last backup that was applied completely.
    pub fn applied(&self) -> Option<&Backup> {
        (self.finished.number > 0).then_some(&self.finished.backup)
    }

    /// Whether the partitions may be in the states of different backups.
    pub fn is_within_step(&self) -> bool {
        self.begun.number > self.finished.number
    }

    /// Whether a promotion is asked for, and all that it waits for is applied.
    pub fn is_promotion_due(&self) -> bool {
        let numbers = self.promotion.zip(self.applied());
        !self.is_within_step()
            && numbers.is_some_and(|(wanted, applied)| applied.number >= wanted.backup_number)
    }

    /// Whether a promotion is asked for that goes ahead even if a step cannot be finished.
    pub fn is_promotion_forced(&self) -> bool {
        self.promotion.is_some_and(|wanted| wanted.accepts_incomplete)
    }

    /// Asserts what holds between the commands of a standby.
    pub fn assert_invariants(&self) {
        let (begun, finished) = (&self.begun, &self.finished);
        assert!(finished.number <= begun.number, "step {} has finished before it began", finished.number);
        assert!(
            self.is_within_step() || finished == begun,
            "the finished step differs from the one that began"
        );
        assert!(!self.has_ended || self.promotion.is_some(), "only a promotion ends the steps");
        assert!(!self.has_ended || begun.number > 0, "a standby without a backup is not promoted");
    }

    /// Whether the promotion will bring users.
    pub fn has_users(&self) -> bool {
        Image::decode(&self.metadata.image).is_ok_and(|saved| !saved.access.users.is_empty())
    }

    /// The age of the applied backup, or without one that of the standby, in ms.
    pub fn lag_ms(&self, now_ms: i64) -> u64 {
        let then_ms = self.applied().map_or(self.since_ms, |backup| backup.taken_at_ms);
        now_ms.saturating_sub(then_ms).max(0).unsigned_abs()
    }
}

impl Step {
    /// Whether the primary may still be accepting writes, if this step has its newest backup. Only an overdue backup suggests
    /// that it has stopped, and without a schedule none is ever overdue.
    pub fn is_primary_alive(&self, now_ms: i64) -> bool {
        let age_ms = now_ms.saturating_sub(self.backup.taken_at_ms).max(0).unsigned_abs();
        let is_overdue = self.every_ms > 0 && age_ms > Schedule::overdue_after_ms(self.every_ms);
        !self.is_retired && !is_overdue
    }
}

impl fmt::Debug for SavedMetadata {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "SavedMetadata of {} bytes", self.image.len() + self.groups.len())
    }
}
