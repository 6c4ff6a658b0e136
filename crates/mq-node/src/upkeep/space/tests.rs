//! The ballast on a real file system.

use super::Space;
use crate::options::Limits;
use mq_log::OsDisk;
use mq_testkit::unit::logged;

#[test]
fn the_ballast_is_created_released_once_and_restored() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let limits = Limits { disk_reserve_bytes: 1 << 20, disk_ballast_bytes: 1 << 20, ..Limits::default() };
    let space = Space::open(&OsDisk::new(directory.path()), &limits).expect("the file system works");
    assert_eq!(space.ballast_bytes(), 0, "a start alone takes no space");
    assert!(space.has_room(true));
    assert_eq!(space.ballast_bytes(), 1 << 20);
    assert!(space.release_ballast());
    assert_eq!(space.ballast_bytes(), 256 << 10);
    assert!(!space.release_ballast(), "the rest is for the next start");
    assert!(space.has_room(false));
    assert_eq!(space.ballast_bytes(), 1 << 20);
}

#[test]
fn with_enough_room_only_the_creation_of_the_ballast_is_logged() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let limits = Limits { disk_reserve_bytes: 0, disk_ballast_bytes: 4_096, ..Limits::default() };
    let start = || {
        let space = Space::open(&OsDisk::new(directory.path()), &limits).expect("the file system works");
        assert!(space.has_room(true));
    };
    assert_eq!(logged(start), "INFO the ballast is in place ballast_bytes=4096");
    assert_eq!(logged(start), "");
}
