//! When a backup is due, and which backups expire.

use crate::image::{Backup, Catalog, Schedule};
use mq_types::append_times::CLOCK_SKEW_MS_MAX;

/// A scheduled backup is overdue after two intervals and this time, in ms.
const OVERDUE_SLACK_MS: u64 = 60_000;

impl Schedule {
    /// How many backups a schedule may keep.
    pub const KEPT_COUNT_MAX: u64 = 20_000;

    /// For how long scheduled backups are kept unless an operator says otherwise, in ms.
    pub const KEEP_MS_DEFAULT: u64 = 7 * 24 * 60 * 60 * 1_000;

    /// The schedule that continues the one that a backup has recorded; `None`: its cluster had none.
    pub fn inherited(every_ms: u64, keep_ms: u64) -> Option<Schedule> {
        // The backups of a cluster below level 15 do not say for how long they are kept.
        let default_ms = Schedule::KEEP_MS_DEFAULT.min(every_ms.saturating_mul(Schedule::KEPT_COUNT_MAX));
        let keep_ms = if keep_ms > 0 { keep_ms } else { default_ms };
        (every_ms > 0).then_some(Schedule { every_ms, keep_ms, since_ms: 0 })
    }

    /// The age of the last backup that this interval no longer explains.
    pub fn overdue_after_ms(every_ms: u64) -> u64 {
        every_ms.saturating_mul(2).saturating_add(OVERDUE_SLACK_MS)
    }
}

impl Catalog {
    /// Whether the keeper should begin an attempt. Without a schedule, it saves lists every `lists_every_ms`.
    pub fn is_attempt_due(&self, now_ms: i64, lists_every_ms: u64) -> bool {
        let (last, every_ms) = if self.is_scheduled() {
            (self.last_backup(), self.schedule.every_ms)
        } else {
            (self.backups.last(), lists_every_ms)
        };
        let is_time = last.is_none_or(|last| now_ms.abs_diff(last.taken_at_ms) >= every_ms);
        self.is_open() && (is_time || self.wants_lists || !self.wanted_name.is_empty())
    }

    /// The attempt that may yet be committed.
    pub(super) fn open_attempt(&self) -> Option<&Backup> {
        let is_void = self.attempt.token == 0;
        let is_committed = self.backups.last().is_some_and(|last| last.number >= self.attempt.number);
        (!is_void && !is_committed).then_some(&self.attempt)
    }

    /// Whether a backup is scheduled, asked for, or under way.
    pub fn expects_backup(&self) -> bool {
        let is_under_way = self.open_attempt().is_some_and(|attempt| !attempt.has_only_lists);
        self.is_scheduled() || !self.wanted_name.is_empty() || is_under_way
    }

    /// The *horizon*: the newest backup that is older than the schedule's reach and than `grace_ms`. Times count in the
    /// order of the backups, so that a clock that was behind cannot make a young one the horizon.
    pub fn horizon(&self, now_ms: i64, grace_ms: u64) -> Option<&Backup> {
        let old_ms = now_ms.saturating_sub_unsigned(self.schedule.keep_ms.max(grace_ms));
        let plausible =
            self.backups.iter().filter(|it| it.taken_at_ms <= now_ms.saturating_add(CLOCK_SKEW_MS_MAX));
        let old = plausible.take_while(|backup| backup.taken_at_ms <= old_ms);
        // While scheduled backups fail, the last one must not expire.
        old.filter(|backup| !(backup.has_only_lists && self.is_scheduled())).last()
    }

    /// Drops the backups that are older than the horizon with this number, except those that somebody relies on.
    pub(super) fn expire(&mut self, horizon: u64) {
        let fallbacks = self.fallbacks();
        let is_kept =
            |it: &Backup| it.number >= horizon || fallbacks.contains(&it.number) || self.is_pinned(it);
        let backups = Vec::from_iter(self.backups.iter().filter(|it| is_kept(it)).cloned());

        // The newest adopted backup may be the only copy of what its cluster has written, so only an operator deletes it.
        let replaced_until =
            backups.iter().find(|it| it.number == horizon && !it.has_only_lists).map(|it| it.taken_at_ms);
        let newest_ms = self.adopted.iter().map(|it| it.taken_at_ms).max();
        let is_kept = |it: &Backup| {
            Some(it.taken_at_ms) >= replaced_until || Some(it.taken_at_ms) == newest_ms || self.is_pinned(it)
        };
        self.adopted = self.adopted.iter().filter(|it| is_kept(it)).cloned().collect();
        self.backups = backups;
    }

    /// The last backup without omissions and the last without any flaw, which flawed ones must not displace.
    fn fallbacks(&self) -> Vec<u64> {
        if self.last_backup().is_none_or(|newest| self.flaw(newest).is_none()) {
            return Vec::new();
        }
        let newest_first = || self.backups.iter().rev().filter(|backup| !backup.has_only_lists);
        let complete = newest_first().find(|backup| backup.lacks.is_empty());
        let sound = newest_first().find(|backup| self.flaw(backup).is_none());
        complete.into_iter().chain(sound).map(|backup| backup.number).collect()
    }

    fn is_pinned(&self, backup: &Backup) -> bool {
        !backup.name.is_empty() || self.is_being_restored(backup)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::Damage;

    /// One backup for each letter, a second apart: `s`cheduled, `n`amed, `i`ncomplete, `d`amaged, or only `l`ists.
    fn catalog(kinds: &str) -> Catalog {
        let mut catalog = Catalog { archive_id: "a".to_owned(), ..Catalog::default() };
        for (number, kind) in (1_u64..).zip(kinds.chars()) {
            let if_kind = |wanted, text: &str| if kind == wanted { text.to_owned() } else { String::new() };
            let taken_at_ms = 1_000 * number.cast_signed();
            let name = if_kind('n', "named");
            let lacks = if_kind('i', "t/0");
            catalog.backups.push(Backup {
                number,
                token: 1,
                name,
                taken_at_ms,
                has_only_lists: kind == 'l',
                lacks,
            });
            if kind == 'd' {
                let last_backup = Some(number);
                catalog.damage.push(Damage { reviewed_backup: number - 1, last_backup, ..Damage::default() });
            }
        }
        catalog
    }

    fn numbers(backups: &[Backup]) -> Vec<u64> {
        backups.iter().map(|backup| backup.number).collect()
    }

    #[test]
    fn old_backups_expire_except_named_ones_and_the_last_that_can_be_restored_whole() {
        for (kinds, horizon, kept) in [
            ("ssss", 3, &[3, 4][..]),
            ("snss", 4, &[2, 4]),
            ("ssll", 4, &[4]),
            ("ssii", 4, &[2, 4]),
            ("siis", 3, &[3, 4]),
            ("ssdd", 4, &[2, 4]),
            ("sdii", 4, &[1, 2, 4]),
            ("iiii", 4, &[4]),
        ] {
            let mut catalog = catalog(kinds);
            catalog.expire(horizon);
            assert_eq!(numbers(&catalog.backups), kept, "{kinds}");
        }
    }

    #[test]
    fn adopted_backups_expire_only_behind_a_backup_and_never_the_newest() {
        for (own, kept) in [("llll", &[1, 2, 3][..]), ("ssss", &[2, 3])] {
            let mut catalog = Catalog { adopted: catalog("sns").backups, ..catalog(own) };
            catalog.expire(4);
            assert_eq!(numbers(&catalog.adopted), kept, "{own}");
        }
    }

    #[test]
    fn an_attempt_is_due_by_the_schedule_or_else_by_the_last_lists() {
        for (kinds, every_ms, now_ms, is_due) in [
            ("", 0, 0, true),
            ("sl", 0, 6_999, false),
            ("sl", 0, 7_000, true),
            ("sl", 2_000, 2_999, false),
            ("sl", 2_000, 3_000, true),
            ("s", 2_000, -5_000, true),
        ] {
            let catalog =
                Catalog { schedule: Schedule { every_ms, ..Schedule::default() }, ..catalog(kinds) };
            assert_eq!(catalog.is_attempt_due(now_ms, 5_000), is_due, "{kinds} at {now_ms}");
        }
    }
}
