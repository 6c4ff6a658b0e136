//! What the log says about deleted files.

use super::*;
use mq_testkit::unit::logged;
use std::fs;

#[test]
fn a_deleted_replica_is_logged_with_its_size_and_a_trimmed_segment_is_not() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let deleting = directory.path().join("deleting");
    fs::create_dir_all(deleting.join("1024-4294967297")).expect("it is writable");
    for name in [
        "1024-4294967297/00000000000000000001-1.seg",
        "1024-4294967297/00000000000000000001-1.idx",
        "1025-4294967298-00000000000000000009-7.seg",
    ] {
        fs::write(deleting.join(name), [7; 100]).expect("it is writable");
    }
    let disk = OsDisk::new(directory.path());
    assert_eq!(
        logged(|| delete_files(&disk, &CancellationToken::new()).expect("it is writable")),
        "INFO deleted the files of a replica quorum=1024 replica=4294967297 freed_bytes=200"
    );
    assert_eq!(fs::read_dir(deleting).expect("it stays").count(), 0);
}
