//! `mqctl log repair` on a real directory: the plan it prints, the confirmation, and the exit code.

use mq_log::OsDisk;
use mq_types::Index;
use std::{
    fs::{self, File},
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use crate::{
    broker::scratch,
    data_directory::{damage, directory, directory_of, mqctl_in, options},
    program::{outcome, text},
};

fn mqctl(args: &[&str], dir: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqctl"));
    command.args(["log", "repair"]).arg(dir).args(args).stdin(Stdio::null());
    command.output().expect("the program was built")
}

#[test]
fn a_good_directory_needs_no_repair() {
    let (dir, _) = directory();
    for args in [&["--dry-run"][..], &[], &["--yes"]] {
        let ran = mqctl(args, dir.path());
        assert_eq!(ran.status.code(), Some(0), "{}", text(&ran.stderr));
        assert!(text(&ran.stderr).starts_with("nothing to repair"), "{}", text(&ran.stderr));
    }
}

#[test]
fn a_lost_log_is_cut_only_after_a_confirmation() {
    let (dir, segment) = directory();
    damage(&segment);
    let before = fs::read(&segment).expect("it exists");

    let ran = mqctl(&["--dry-run"], dir.path());
    let plan = text(&ran.stdout);
    assert_eq!(ran.status.code(), Some(10), "{plan}");
    assert!(plan.contains("quorum 1024") && plan.contains("index 5 stays the last one"), "{plan}");
    assert!(plan.contains("lost: 1 entry (6 to 6)") && plan.contains("-1.seg"), "{plan}");
    assert!(!dir.path().join("lock").exists() && !dir.path().join("quarantine").exists());

    let ran = mqctl(&[], dir.path());
    assert_eq!(ran.status.code(), Some(2), "nobody can answer");
    assert!(text(&ran.stderr).contains("add --yes, or --dry-run"), "{}", text(&ran.stderr));

    let ran = mqctl(&["--yes", "-o", "json"], dir.path());
    assert_eq!(ran.status.code(), Some(0), "{}", text(&ran.stderr));
    let said: serde_json::Value = serde_json::from_slice(&ran.stdout).expect("it is JSON");
    assert_eq!(
        (&said["repaired"], &said["replicas"][0]["health"]),
        (&true.into(), &"Lost(CorruptEnd)".into())
    );
    let cut = &said["replicas"][0]["cut"];
    assert_eq!((&cut["last_index"], &cut["gone_last_index"]), (&5.into(), &6.into()));
    assert_eq!(fs::read(&segment).expect("it exists"), before, "the old bytes stay");

    assert_eq!(mqctl(&[], dir.path()).status.code(), Some(0), "there is nothing left to repair");
    let found = mq_log::open(OsDisk::new(dir.path()), options()).expect("it opens");
    assert_eq!(found[0].recovered[0].last_index, Index(5));
}

/// The path and everything below it.
fn all_below(path: &Path) -> Vec<PathBuf> {
    let mut found = vec![path.to_owned()];
    if path.is_dir() {
        let entries = fs::read_dir(path).expect("it can be read");
        found.extend(entries.flat_map(|entry| all_below(&entry.expect("it can be read").path())));
    }
    found
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn files_created_by_a_repair_belong_to_the_owner_of_the_directory() {
    const OWNER: (u32, u32) = (12_345, 23_456);
    let (dir, segment) = directory();
    damage(&segment);
    for path in all_below(dir.path()) {
        if let Err(error) = chown(&path, Some(OWNER.0), Some(OWNER.1)) {
            eprintln!("skipped: only root can give files away: {error}");
            return;
        }
    }
    let before = all_below(dir.path());
    let ran = mqctl(&["--yes"], dir.path());
    assert_eq!(ran.status.code(), Some(0), "{}", text(&ran.stderr));
    let after = all_below(dir.path());
    assert!(
        after.iter().filter(|path| !before.contains(path)).count() > 5,
        "a repair makes files: {after:?}"
    );
    for path in after {
        let found = fs::metadata(&path).expect("it is there");
        assert_eq!((found.uid(), found.gid()), OWNER, "{}", path.display());
    }
}

#[test]
fn a_destroyed_state_is_unhealthy_and_the_message_says_to_replace_the_broker() {
    let (dir, _) = directory();
    for copy in ["a", "b"] {
        fs::write(dir.path().join(format!("state/0/1.{copy}")), [0; 100]).expect("it can be written");
    }
    let ran = mqctl(&["--yes"], dir.path());
    assert_eq!(ran.status.code(), Some(10));
    assert!(text(&ran.stderr).contains("Keep the data directory"), "{}", text(&ran.stderr));
}

#[test]
fn a_directory_in_use_or_without_a_log_is_not_repaired() {
    let (dir, segment) = directory();
    damage(&segment);
    let lock = File::create(dir.path().join("lock")).expect("it can be made");
    lock.lock().expect("nobody else has it");
    for args in [&["--dry-run"][..], &["--yes"]] {
        let ran = mqctl(args, dir.path());
        assert_eq!(ran.status.code(), Some(1));
        assert!(text(&ran.stderr).contains("stop it first"), "{}", text(&ran.stderr));
    }
    let ran = mqctl(&["--yes"], &dir.path().join("quorums"));
    assert_eq!(ran.status.code(), Some(1), "{}", text(&ran.stderr));
    assert!(text(&ran.stderr).contains("data directory"), "{}", text(&ran.stderr));
    let ran = mqctl(&["--yes"], &dir.path().join("missing"));
    assert_eq!(ran.status.code(), Some(1), "{}", text(&ran.stderr));
    assert!(text(&ran.stderr).ends_with("missing: No such file or directory (os error 2)\n"));
}

#[test]
fn a_state_that_cannot_be_read_is_an_error_that_says_so_once() {
    let (dir, _) = directory();
    fs::remove_dir_all(dir.path().join("state")).expect("the broker made it");
    File::create(dir.path().join("state")).expect("it can be made");
    let ran = mqctl(&["--dry-run"], dir.path());
    assert_eq!(ran.status.code(), Some(1), "{}", text(&ran.stderr));
    assert_eq!(text(&ran.stderr).matches("os error").count(), 1, "{}", text(&ran.stderr));
}

#[test]
fn a_log_that_must_not_be_cut_is_left_and_the_directory_stays_unhealthy() {
    let (dir, segment) = directory_of(&[1024, 0]);
    damage(&segment);
    damage(&dir.path().join("quorums/0-4294967299/00000000000000000002-1.seg"));
    let ran = mqctl(&["--yes"], dir.path());
    assert!(text(&ran.stdout).contains("  not repaired: it holds the cluster's metadata"), "{ran:?}");
    let said = "repaired: 1 cut, 1 left as they are\nnew records reuse the truncated offsets. Groups are \
                rewound automatically when the broker starts. Rewind each consumer \
                that stores its own offsets\nnot sound: quorum 0 is lost: entries that were on the disk are missing or \
                corrupt\n";
    assert_eq!((ran.status.code(), text(&ran.stderr)), (Some(10), said));
    let again = mqctl(&[], dir.path());
    assert_eq!((again.status.code(), text(&again.stderr)), (Some(10), "nothing was changed: see above\n"));
}

#[test]
fn a_file_named_like_the_directory_of_the_logs_is_no_log() {
    let dir = scratch();
    File::create(dir.path().join("quorums")).expect("it can be made");
    let said = "mqctl: . holds no log: name a broker's data directory\n";
    assert_eq!(outcome(&mqctl_in(&dir, "log repair . --yes")), (1, "", said));
}

#[test]
fn nothing_is_planned_or_repaired_if_the_lock_cannot_be_opened() {
    for (target, option) in [("lock", "--dry-run"), ("missing/lock", "--yes")] {
        let (dir, _) = directory();
        std::os::unix::fs::symlink(target, dir.path().join("lock")).expect("it can be made");
        let ran = mqctl_in(&dir, &format!("log repair . {option}"));
        assert!(text(&ran.stderr).starts_with("mqctl: could not open ./lock: "), "{ran:?}");
    }
}
