//! Which backup is chosen, and when none is.

use super::*;
use crate::MemStore;

fn found(archive: &str, number: u64, taken_at_ms: i64) -> Found {
    let archive = Archive { store: Arc::new(MemStore::default()), id: archive.to_owned() };
    let backup = Backup { number, taken_at_ms, ..Backup::default() };
    Found { archive, summary: Summary { backup, ..Summary::default() }, unreadable: None, flaw: None }
}

fn chosen(all: &[Found], backup: &str, at_ms: Option<i64>, purpose: Purpose<'_>) -> String {
    let selection = Selection { backup: backup.to_owned(), at_ms, archive_id: String::new() };
    match selection.choose(all.to_vec(), purpose) {
        Ok(found) => format!("{} at {}", found.archive.id, found.backup().taken_at_ms),
        Err(ArchiveError::Ambiguous { candidates, .. }) => format!("one of {}", candidates.len()),
        Err(error) => error.to_string(),
    }
}

#[test]
fn the_newest_backup_is_taken_unless_another_is_sensible_too() {
    let whole_cluster = Purpose { preferred_id: None, needs_all: true };
    let topic = Purpose { preferred_id: Some("new"), needs_all: true };
    let past_damage = Purpose { preferred_id: None, needs_all: false };

    let plain = [found("old", 1, 10), found("old", 2, 20)];
    let rebuilt = [found("new", 1, 30), found("old", 7, 20)];
    let set_back = [found("old", 2, 20), found("old", 2, 40), found("old", 3, 30)];
    let flawed = [found("old", 1, 10), Found { flaw: Some("lacks t/0".to_owned()), ..found("old", 2, 20) }];
    let corrupt =
        [found("old", 1, 10), Found { unreadable: Some(ArchiveError::corrupt("m")), ..found("old", 2, 0) }];

    for (all, backup, at_ms, purpose, expected) in [
        (&[][..], "", None, whole_cluster, "the store has no backups"),
        (&plain, "", None, whole_cluster, "old at 20"),
        (&plain, "1", None, whole_cluster, "old at 10"),
        (&plain, "", Some(19), whole_cluster, "old at 10"),
        (&plain, "", Some(9), whole_cluster, "the store has no such backup; see `mqctl backup list`"),
        (&rebuilt, "", None, whole_cluster, "one of 2"),
        (&rebuilt, "7", None, whole_cluster, "old at 20"),
        (&rebuilt, "", None, topic, "new at 30"),
        (&set_back, "", None, whole_cluster, "one of 2"),
        (&set_back, "2", None, whole_cluster, "one of 2"),
        (&set_back, "2", Some(39), whole_cluster, "old at 20"),
        (&set_back, "", Some(99), whole_cluster, "old at 40"),
        (&flawed, "", None, whole_cluster, "one of 2"),
        (&flawed, "", None, past_damage, "old at 20"),
        (&flawed, "2", None, whole_cluster, "old at 20"),
        (&corrupt, "", None, whole_cluster, "m is corrupt in the store"),
        (&corrupt, "1", None, whole_cluster, "old at 10"),
    ] {
        assert_eq!(chosen(all, backup, at_ms, purpose), expected, "{backup:?} at {at_ms:?} for {purpose:?}");
    }
}

#[test]
fn no_time_or_number_leads_a_restore_to_a_cluster_that_is_not_named() {
    let shared = [found("ours", 1, 30), found("theirs", 7, 20)];
    for preferred_id in [None, Some("ours")] {
        for (all, own_id, backup, at_ms, archive_id, expected) in [
            (&shared[..], "ours", "", Some(25), "", None),
            (&shared, "ours", "7", None, "", None),
            (&shared, "", "7", None, "", None),
            (&shared, "ours", "1", None, "", Some("ours")),
            (&shared, "ours", "", Some(25), "th", Some("theirs")),
            (&shared[1..], "", "", None, "", Some("theirs")),
        ] {
            let selection = Selection { backup: backup.to_owned(), at_ms, archive_id: archive_id.to_owned() };
            let chosen =
                selection.choose_to_restore(all.to_vec(), Purpose { preferred_id, needs_all: true }, own_id);
            assert_eq!(
                chosen.ok().map(|it| it.archive.id).as_deref(),
                expected,
                "{selection:?} into {own_id:?}"
            );
        }
    }
}
