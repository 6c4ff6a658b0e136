//! The file `clock`, and what the log says about it.

use super::*;
use mq_testkit::unit::logged;

#[test]
fn a_note_survives_a_restart_and_one_flipped_byte_but_not_two() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let note = ClockNote { expected_ms: 7, shown_ms: -9, steady_ms: 11 };
    let first = Clock::open(directory.path(), true, 0).expect("it is made");
    assert!(first.note().is_believed() && first.note().shown_ms > 1_700_000_000_000);
    assert_eq!(Clock::open(directory.path(), false, 0).expect("it is there").note(), first.note());
    first.store(note);
    assert_eq!(Clock::open(directory.path(), false, 0).expect("it is there").note(), note);
    let sound = std::fs::read(directory.path().join(NAME)).expect("it is there");
    assert_eq!(sound.len(), BYTES);
    for at in 0..BYTES {
        let mut bytes = sound.clone();
        bytes[at] ^= 1 + 6 * at as u8;
        std::fs::write(directory.path().join(NAME), &bytes).expect("it is writable");
        assert_eq!(Clock::open(directory.path(), false, 0).expect("it is there").note(), note, "byte {at}");
        assert_eq!(std::fs::read(directory.path().join(NAME)).expect("it is there"), sound, "byte {at}");
        bytes[(at + 7) % BYTES] ^= 1;
        std::fs::write(directory.path().join(NAME), bytes).expect("it is writable");
        let damaged = Clock::open(directory.path(), false, 0).expect("it is there").note();
        assert_eq!(damaged, ClockNote::believed(0), "byte {at}");
    }
}

#[test]
fn a_missing_note_is_logged_unless_the_broker_is_new() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let open = |is_new| logged(|| Clock::open(directory.path(), is_new, 0).expect("it is writable"));
    assert_eq!(open(true), "");
    assert_eq!(open(false), "");
    let file = directory.path().join(NAME);
    std::fs::remove_file(&file).expect("it is there");
    let warning = "WARN the note of when this broker last ran is missing or damaged";
    assert_eq!(open(false), format!("{warning} file={}", file.display()));
}

#[test]
fn the_end_of_the_pause_after_a_jump_is_logged_once() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let clock = Clock::open(directory.path(), true, 0).expect("it is made");
    let (believed, jumped) =
        (ClockNote::believed(7), ClockNote { expected_ms: 7, shown_ms: 9, steady_ms: 0 });
    let lines = [jumped, jumped, believed, believed].map(|note| logged(|| clock.store(note)));
    assert_eq!(lines, ["", "", "INFO the wall clock is believed again: old records are deleted by age", ""]);
}
