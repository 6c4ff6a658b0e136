//! What the catalog knows of objects that are missing or corrupt, and of the offsets that a restore has gone on without.

use crate::api::{Error, invalid};
use crate::archive::{Object, ObjectId};
use crate::controller::DamageChange;
use crate::image::{Backup, Catalog, Damage, Gap};
use mq_types::QuorumId;
use std::fmt;

/// How many damaged objects the catalog records. While it is full, no backup counts as sound.
const DAMAGE_COUNT_MAX: usize = 256;
const PROBLEM_CHARS_MAX: usize = 200;

/// How many gaps a restore may leave.
const GAPS_COUNT_MAX: usize = 16_384;

/// What a saved list says of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The list has the object.
    Listed,
    /// Neither this list nor any later one has it.
    Dropped,
    /// The object is newer than the list, or the list could not be saved.
    NotListed,
}

impl Damage {
    /// A record that no review has narrowed yet, and that therefore concerns all backups.
    pub fn new(quorum: QuorumId, object: Object, problem: &str) -> Damage {
        let problem = problem.chars().take(PROBLEM_CHARS_MAX).collect();
        Damage { quorum: quorum.0, object, problem, ..Damage::default() }
    }

    /// The object's partition.
    pub fn quorum(&self) -> QuorumId {
        QuorumId(self.quorum)
    }

    /// Names the object.
    pub fn id(&self) -> ObjectId {
        self.object.id(self.quorum())
    }

    /// Whether the backup with this number may list the object, and has not been reviewed.
    pub fn awaits(&self, backup: u64) -> bool {
        backup > self.reviewed_backup && self.last_backup.is_none_or(|last| backup <= last)
    }

    /// Whether the backup with this number may list the object.
    pub fn affects(&self, backup: u64) -> bool {
        let has_begun =
            backup > self.reviewed_backup || self.first_backup.is_some_and(|first| first <= backup);
        has_begun && self.last_backup.is_none_or(|last| backup <= last)
    }

    /// Takes what a backup's manifest says. Backups must be reviewed in the order of their numbers.
    pub fn learn(&mut self, backup: u64, fate: Fate) {
        if !self.awaits(backup) {
            return;
        }
        self.reviewed_backup = backup;
        match fate {
            Fate::Listed => _ = self.first_backup.get_or_insert(backup),
            Fate::Dropped => self.end_at(backup - 1),
            Fate::NotListed => {}
        }
    }

    /// Notes that no backup after this one lists the object.
    pub fn end_at(&mut self, backup: u64) {
        self.last_backup = Some(self.last_backup.map_or(backup, |last| last.min(backup)));
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Gap { topic, partition, base_offset, end_offset } = self;
        match end_offset {
            Some(end_offset) => {
                write!(f, "the offsets {base_offset} to {} of {topic}/{partition}", end_offset - 1)
            }
            None => write!(f, "all of {topic}/{partition}"),
        }
    }
}

impl Catalog {
    /// Whether the catalog records damage to this object.
    pub fn is_damaged(&self, id: ObjectId) -> bool {
        self.damage.iter().any(|damage| damage.id() == id)
    }

    /// Those of the `found` objects that the catalog lacks, as far as it has room.
    pub fn new_damage(&self, found: &[Damage]) -> Vec<Damage> {
        let new = found.iter().filter(|damage| !self.is_damaged(damage.id()));
        new.take(DAMAGE_COUNT_MAX.saturating_sub(self.damage.len())).cloned().collect()
    }

    /// The damage that readers, the next backup or the newest one would meet.
    pub fn current_damage(&self) -> impl Iterator<Item = &Damage> {
        let newest = self.last_backup().map(|backup| backup.number);
        self.damage
            .iter()
            .filter(move |it| it.last_backup.is_none() || newest.is_some_and(|newest| it.affects(newest)))
    }

    /// Why one of [`Catalog::backups`] cannot be restored whole, as words that follow its name.
    pub fn flaw(&self, backup: &Backup) -> Option<String> {
        let damage = self.damage.iter().find(|damage| damage.affects(backup.number));
        let is_full = self.damage.len() >= DAMAGE_COUNT_MAX;
        backup.omission().or_else(|| match damage {
            Some(damage) => Some(format!("needs a damaged object: {}", damage.problem)),
            None => is_full.then(|| format!("may be damaged, since {DAMAGE_COUNT_MAX} or more objects are")),
        })
    }

    pub(super) fn change_damage(&mut self, change: &DamageChange) {
        for found in &change.found {
            if self.damage.len() < DAMAGE_COUNT_MAX && !self.is_damaged(found.id()) {
                self.damage.push(found.clone());
            }
        }
        for damage in &mut self.damage {
            let Some(reviewed) = change.reviewed.iter().find(|it| it.id() == damage.id()) else { continue };
            // Two reviews may run at once, and the one that knows less may end later.
            if reviewed.reviewed_backup > damage.reviewed_backup {
                damage.reviewed_backup = reviewed.reviewed_backup;
                damage.first_backup = reviewed.first_backup;
            }
            reviewed.last_backup.into_iter().for_each(|last| damage.end_at(last));
        }
        self.damage.retain(|damage| change.mended.iter().all(|mended| mended.id() != damage.id()));
        self.damage.sort_by_key(|damage| (damage.quorum, damage.object.base_offset));
        self.forget_harmless_damage();
    }

    /// Drops the records of objects that nothing lists any more, and that no attempt can bring into a backup.
    pub(super) fn forget_harmless_damage(&mut self) {
        if self.damage.is_empty() {
            return;
        }
        let restorable = self.backups.iter().filter(|backup| !backup.has_only_lists);
        let mut numbers = Vec::from_iter(restorable.map(|backup| backup.number));
        numbers.extend(self.open_attempt().map(|attempt| attempt.number));
        self.damage.retain(|it| it.last_backup.is_none() || numbers.iter().any(|number| it.affects(*number)));
    }

    /// Keeps the gaps sorted, and joins those that touch.
    pub fn add_gaps(&mut self, new: &[Gap]) -> Result<(), Error> {
        let mut all = [&self.restore_gaps, new].concat();
        all.sort_unstable();
        all.dedup_by(|next, gap| {
            let is_joined = (&gap.topic, gap.partition) == (&next.topic, next.partition)
                && gap.end_offset.is_none_or(|end| next.base_offset <= end);
            if is_joined {
                gap.end_offset = gap.end_offset.zip(next.end_offset).map(|(end, next_end)| end.max(next_end));
            }
            is_joined
        });
        if all.len() > GAPS_COUNT_MAX {
            let problem = format_args!(
                "the restore would leave more than {GAPS_COUNT_MAX} gaps; restore single topics"
            );
            return Err(invalid("backup", problem));
        }
        self.restore_gaps = all;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Fate::{Dropped, Listed, NotListed};

    #[test]
    fn damage_concerns_the_backups_that_list_its_object_and_those_that_are_not_reviewed() {
        for (fates, affected) in [
            (&[][..], &[1, 2, 3, 4, 5][..]),
            (&[NotListed, NotListed], &[3, 4, 5]),
            (&[NotListed, Listed, NotListed], &[2, 3, 4, 5]),
            (&[NotListed, Listed, Listed, Dropped], &[2, 3]),
            (&[NotListed, Dropped], &[]),
        ] {
            let mut damage = Damage::default();
            (1..).zip(fates).for_each(|(backup, fate)| damage.learn(backup, *fate));
            assert_eq!(
                Vec::from_iter((1..=5).filter(|backup| damage.affects(*backup))),
                affected,
                "{fates:?}"
            );
        }
    }

    #[test]
    fn damage_is_recorded_until_it_is_mended_or_nothing_lists_its_object() {
        let backup = |number| Backup { number, token: 1, ..Backup::default() };
        let mut catalog =
            Catalog { backups: vec![backup(1), backup(2)], attempt: backup(2), ..Catalog::default() };
        let mut damage = Damage::new(QuorumId(1_024), Object::default(), "k is corrupt");
        let flawed =
            |catalog: &Catalog| Vec::from_iter(catalog.backups.iter().map(|it| catalog.flaw(it).is_some()));

        catalog.change_damage(&DamageChange { found: vec![damage.clone(); 2], ..DamageChange::default() });
        assert_eq!((flawed(&catalog), catalog.current_damage().count()), (vec![true, true], 1));
        let mut put_back = catalog.clone();
        put_back.change_damage(&DamageChange { mended: vec![damage.clone()], ..DamageChange::default() });
        assert_eq!(put_back.damage, []);

        damage.learn(1, Listed);
        damage.learn(2, Dropped);
        catalog.change_damage(&DamageChange { reviewed: vec![damage], ..DamageChange::default() });
        assert_eq!((flawed(&catalog), catalog.current_damage().count()), (vec![true, false], 0));

        catalog.backups.remove(0);
        catalog.forget_harmless_damage();
        assert_eq!(catalog.damage, []);
    }

    #[test]
    fn gaps_are_joined_however_often_and_in_whatever_order_they_are_found() {
        let gap = |partition, base_offset, end_offset| Gap {
            topic: "t".to_owned(),
            partition,
            base_offset,
            end_offset,
        };
        let found = [gap(0, 5, Some(9)), gap(1, 0, None), gap(0, 20, Some(30)), gap(0, 0, Some(5))];
        let mut catalog = Catalog::default();
        for _ in 0..2 {
            catalog.add_gaps(&found).expect("they are few");
        }
        let said = Vec::from_iter(catalog.restore_gaps.iter().map(Gap::to_string));
        assert_eq!(said, ["the offsets 0 to 8 of t/0", "the offsets 20 to 29 of t/0", "all of t/1"]);
    }
}
