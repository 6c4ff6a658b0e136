//! Which directories a broker accepts, refuses and creates.

use super::{DataDir, DataDirError, LOCK, META, Meta, ROSTER, checksum, failed};
use mq_peer::{Hello, Roster};
use mq_types::{BrokerId, DirectoryId, Level};
use std::fmt::Debug;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::Path;
use tempfile::TempDir;

fn directory() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn fresh(broker: u32, byte: u8) -> Meta {
    Meta {
        cluster_id: format!("cluster-{byte}"),
        broker_id: BrokerId(broker),
        directory_id: DirectoryId([byte; 16]),
        cluster_created: false,
    }
}

fn message(result: Result<DataDir, DataDirError>) -> String {
    result.expect_err("it is refused").to_string()
}

#[test]
fn the_ids_and_the_note_that_the_cluster_was_created_survive_restarts() {
    let directory = directory();
    let path = directory.path().join("made/on/demand");
    let first = DataDir::open(&path, &fresh(1, 1)).expect("an empty directory is taken");
    assert_eq!(*first.meta(), fresh(1, 1));
    drop(first);
    let second = DataDir::open(&path, &fresh(1, 2)).expect("it opens again");
    assert_eq!(*second.meta(), fresh(1, 1));
    second.write_meta(&Meta { cluster_created: true, ..fresh(1, 1) }).expect("it is writable");
    drop(second);
    let third = DataDir::open(&path, &fresh(1, 3)).expect("it opens again");
    assert_eq!(*third.meta(), Meta { cluster_created: true, ..fresh(1, 1) });
}

#[test]
fn a_directory_in_use_is_refused_and_named() {
    let directory = directory();
    let _held = DataDir::open(directory.path(), &fresh(1, 1)).expect("an empty directory is taken");
    let refused = message(DataDir::open(directory.path(), &fresh(1, 1)));
    assert!(
        refused.contains("another mqd") && refused.contains(&directory.path().display().to_string()),
        "{refused}"
    );
}

#[test]
fn another_brokers_directory_is_refused_and_left_as_it_was() {
    let directory = directory();
    drop(DataDir::open(directory.path(), &fresh(7, 1)).expect("an empty directory is taken"));
    let refused = message(DataDir::open(directory.path(), &fresh(8, 2)));
    assert!(refused.contains("belongs to broker 7, and this is broker 8"), "{refused}");
    assert!(DataDir::open(directory.path(), &fresh(7, 2)).is_ok());
}

#[test]
fn data_without_broker_meta_is_refused() {
    let directory = directory();
    fs::create_dir_all(directory.path().join("quorums/0-1")).expect("it is writable");
    let refused = message(DataDir::open(directory.path(), &fresh(1, 1)));
    assert!(refused.contains("quorums/ but no broker.meta"), "{refused}");
    assert!(!directory.path().join(META).exists());
}

#[test]
fn a_folder_of_other_files_is_refused_and_left_as_it_was() {
    let directory = directory();
    for name in ["d.txt", "a.txt", "c.txt", "b.txt"] {
        fs::write(directory.path().join(name), "").expect("it is writable");
    }
    let refused = message(DataDir::open(directory.path(), &fresh(1, 1)));
    assert!(refused.contains("holds other files (a.txt, b.txt, c.txt, …)"), "{refused}");
    assert_eq!(fs::read_dir(directory.path()).expect("it is there").count(), 4, "nothing was made");
    fs::remove_file(directory.path().join("b.txt")).expect("it is writable");
    let refused = message(DataDir::open(directory.path(), &fresh(1, 1)));
    assert!(refused.contains("holds other files (a.txt, c.txt, d.txt)"), "{refused}");
}

#[test]
fn an_empty_file_system_and_an_interrupted_first_start_are_accepted() {
    let directory = directory();
    fs::create_dir(directory.path().join("lost+found")).expect("it is writable");
    for name in [".snapshot", "lock", "broker.meta.new"] {
        fs::write(directory.path().join(name), "").expect("it is writable");
    }
    drop(DataDir::open(directory.path(), &fresh(1, 1)).expect("nobody else's files are there"));
    fs::write(directory.path().join("notes.txt"), "").expect("it is writable");
    DataDir::open(directory.path(), &fresh(1, 1)).expect("it is this broker's already");
}

/// Flips each byte of a small file in turn: `read` must give the same as before, and leave the file whole. With a
/// second flipped byte, or without its end, the file must be refused and left as it is.
fn assert_one_byte_is_corrected<T: Debug + PartialEq>(
    file: &Path,
    read: impl Fn() -> Result<T, DataDirError>,
) {
    let (good, expected) = (fs::read(file).expect("it was written"), read().expect("it is sound"));
    let assert_refused = |bad: &[u8]| {
        fs::write(file, bad).expect("it is writable");
        read().expect_err("the damage is noticed");
        assert_eq!(fs::read(file).expect("it is there"), bad);
    };
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1 + (at * 37 % 255) as u8;
        fs::write(file, &bad).expect("it is writable");
        assert_eq!(read().expect("one byte is corrected"), expected, "byte {at}");
        assert_eq!(fs::read(file).expect("it is there"), good, "byte {at}");
        if at.is_multiple_of(8) {
            bad[(at + 7) % good.len()] ^= 1;
            assert_refused(&bad);
            assert_refused(&good[..at]);
        }
    }
    fs::write(file, good).expect("it is writable");
}

#[test]
fn a_flipped_byte_of_broker_meta_is_corrected_by_a_start_by_recover_and_while_the_broker_runs() {
    let directory = directory();
    let (path, file) = (directory.path(), directory.path().join(META));
    let running = DataDir::open(path, &fresh(1, 1)).expect("an empty directory is taken");
    assert_one_byte_is_corrected(&file, || running.read_meta());
    drop(running);
    assert_one_byte_is_corrected(&file, || Ok(DataDir::open(path, &fresh(1, 2))?.meta));
    assert_one_byte_is_corrected(&file, || {
        Ok(super::read_only::ReadOnlyDataDir::open(path)?.into_writable()?.meta)
    });
}

#[test]
fn a_flipped_byte_of_the_roster_is_corrected_and_changes_no_age() {
    let directory = directory();
    let data_dir = DataDir::open(directory.path(), &fresh(1, 1)).expect("an empty directory is taken");
    let mut roster = Roster::default();
    roster.age = 300;
    roster.cluster_level = Some(Level::THIRD);
    roster.note(&Hello { broker: BrokerId(2), endpoint: "two:9651".to_owned(), ..Hello::default() }, 7);
    data_dir.write_roster(&roster).expect("it is writable");
    assert_one_byte_is_corrected(&directory.path().join(ROSTER), || data_dir.read_roster());
    assert_eq!(data_dir.read_roster().expect("it is sound"), roster);
}

#[test]
fn what_the_lock_file_holds_does_not_matter() {
    let directory = directory();
    drop(DataDir::open(directory.path(), &fresh(1, 1)).expect("an empty directory is taken"));
    fs::write(directory.path().join(LOCK), "#").expect("it is writable");
    DataDir::open(directory.path(), &fresh(1, 1)).expect("the file is never read");
}

#[test]
fn a_newer_format_is_refused_with_the_advice_to_start_a_newer_mq() {
    let directory = directory();
    drop(DataDir::open(directory.path(), &fresh(1, 1)).expect("an empty directory is taken"));
    let file = directory.path().join(META);
    let mut bytes = fs::read(&file).expect("it was written");
    bytes[8] = 2;
    let checksum = checksum(&bytes);
    bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
    fs::write(&file, bytes).expect("it is writable");
    let refused = message(DataDir::open(directory.path(), &fresh(1, 1)));
    assert!(refused.contains("format version 2") && refused.contains("newer mq"), "{refused}");
}

#[test]
fn a_dangling_link_is_refused_and_named_with_its_target() {
    let directory = directory();
    let (link, target) = (directory.path().join("link"), directory.path().join("disk"));
    symlink(&target, &link).expect("it is writable");
    for path in [link.clone(), link.join("data")] {
        let refused = message(DataDir::open(&path, &fresh(1, 1)));
        let expected = format!("{} is a symbolic link to {}, which", link.display(), target.display());
        assert!(refused.starts_with(&expected) && refused.contains("No such file"), "{refused}");
    }
    assert!(!target.exists(), "nothing was made");
    fs::create_dir(&target).expect("it is writable");
    DataDir::open(&link, &fresh(1, 1)).expect("a link to a directory is as good as the directory");
}

#[test]
fn the_advice_fits_the_error_of_the_file_system() {
    for (kind, advice) in [
        (ErrorKind::ReadOnlyFilesystem, "mount it writable"),
        (ErrorKind::StorageFull, "free some"),
        (ErrorKind::NotADirectory, "a part of this path is a file"),
        (ErrorKind::PermissionDenied, "writable by this user"),
    ] {
        let refused = failed("create", Path::new("/data"))(kind.into()).to_string();
        assert!(refused.starts_with("could not create /data: ") && refused.contains(advice), "{refused}");
    }
}

#[test]
fn a_path_through_a_file_is_refused_and_the_systems_error_is_quoted_once() {
    let directory = directory();
    let file = directory.path().join("file");
    fs::write(&file, "").expect("it is writable");
    let refused = message(DataDir::open(&file, &fresh(1, 1)));
    assert!(refused.contains("file is not a directory"), "{refused}");
    let refused = DataDir::open(&file.join("data"), &fresh(1, 1)).expect_err("a file holds no directory");
    assert!(std::error::Error::source(&refused).is_none(), "{refused:?}");
    assert!(refused.to_string().contains("Not a directory"), "{refused}");
}

#[test]
fn what_cannot_be_read_is_not_taken_for_missing() {
    for name in [META, "state", "quorums"] {
        let directory = directory();
        let path = directory.path().join(name);
        // A link to itself, because permissions do not stop root.
        symlink(&path, &path).expect("it is writable");
        let refused = message(DataDir::open(directory.path(), &fresh(1, 1)));
        assert!(refused.starts_with(&format!("could not read {}: ", path.display())), "{refused}");
        assert!(!directory.path().join(META).exists(), "no new broker was made");
    }
}

#[test]
fn a_bare_name_is_created_in_the_working_directory() {
    // All tests share the working directory, so it cannot be changed. `unused` removes what is made in it.
    let unused = tempfile::tempdir_in(".").expect("a temporary directory");
    fs::remove_dir(unused.path()).expect("it is empty");
    let name = unused.path().file_name().expect("it has a name");
    DataDir::open(Path::new(name), &fresh(1, 1)).expect("it is created");
    assert!(unused.path().join(META).exists());
}
