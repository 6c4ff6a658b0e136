//! Files that the configuration puts into the data directory.

use super::{ConfiguredFiles, DataDir, DataDirError, META, Meta};
use mq_types::BrokerId;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

fn create(directory: &Path, names: &[&str]) {
    for name in names {
        let file = directory.join(name);
        fs::create_dir_all(file.parent().expect("it is in the directory")).expect("it is writable");
        fs::write(file, "").expect("it is writable");
    }
}

/// What `mqd` does with the data directory, from its first step to the start of the broker.
fn start(data_dir: &Path, audit_file: &Path) -> Result<DataDir, DataDirError> {
    let files = [("audit.file", audit_file.to_owned()), ("tls.dir", data_dir.join("tls"))];
    let configured = ConfiguredFiles::find(data_dir, &files)?;
    configured.claim_data_dir(BrokerId(1))?;
    configured.create_directory_of(audit_file)?;
    fs::write(audit_file, "").expect("its directory is there");
    DataDir::open(data_dir, &Meta::fresh(BrokerId(1)))
}

#[test]
fn the_audit_file_may_lie_anywhere_in_a_directory_that_does_not_exist_yet() {
    for file in
        ["data/audit.log", "data/logs/mq/audit.log", "data/../data/./audit.log", "link/data/audit.log"]
    {
        let directory = tempfile::tempdir().expect("a temporary directory");
        symlink(".", directory.path().join("link")).expect("it is writable");
        let started = start(&directory.path().join("data"), &directory.path().join(file));
        started.unwrap_or_else(|error| panic!("{file}: {error}"));
    }
}

#[test]
fn what_a_failed_first_start_or_a_wiped_broker_has_left_is_accepted() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let logs = ["logs/audit.log", "logs/audit.log.1", "logs/audit.log-20260101.gz"];
    create(directory.path(), &logs);
    create(directory.path(), &["tls/tls.crt", "tls/notes", "lock", "broker.meta.new", "roster.new"]);
    start(directory.path(), &directory.path().join(logs[0])).expect("nothing is foreign");
}

#[test]
fn a_link_from_the_data_directory_to_the_audit_file_is_accepted() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    create(directory.path(), &["elsewhere/other.log", "data/lock"]);
    symlink("../elsewhere", directory.path().join("data/logs")).expect("it is writable");
    let data_dir = directory.path().join("data");
    start(&data_dir, &data_dir.join("logs/audit.log")).expect("nothing is foreign");
}

#[test]
fn foreign_files_beside_configured_ones_are_refused_and_nothing_is_made() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    create(directory.path(), &["logs/audit.logic", "logs/state", "thesis.txt"]);
    let audit_file = directory.path().join("logs/audit.log");
    let refused = start(directory.path(), &audit_file).expect_err("it is refused").to_string();
    assert!(refused.contains("other files (logs/audit.logic, logs/state, thesis.txt)"), "{refused}");
    assert!(!audit_file.exists() && !directory.path().join(META).exists());
}

#[test]
fn the_data_directory_itself_as_a_configured_one_excuses_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    create(directory.path(), &["tls.crt", "thesis.txt"]);
    let files = [("tls.dir", directory.path().to_owned()), ("tls.dir", directory.path().join("tls.crt"))];
    let configured = ConfiguredFiles::find(directory.path(), &files).expect("none is the broker's");
    let refused = configured.claim_data_dir(BrokerId(1)).expect_err("it is refused").to_string();
    assert!(refused.contains("other files (thesis.txt)"), "{refused}");
}

#[test]
fn no_configured_file_may_take_the_place_of_one_of_the_broker() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data_dir = directory.path().join("data");
    symlink("data/roster", directory.path().join("link")).expect("it is writable");
    let files = ["data/broker.meta", "data/roster.new", "data/quorums/0-1/log", "data/x/../clock", "link"];
    for file in files {
        let refused = start(&data_dir, &directory.path().join(file)).expect_err(file).to_string();
        assert!(
            refused.starts_with("audit.file is ") && refused.contains("belongs to the broker"),
            "{refused}"
        );
    }
    assert!(!data_dir.exists());
}

#[test]
fn files_elsewhere_leave_the_data_directory_alone() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (data_dir, file) = (directory.path().join("data"), directory.path().join("data/../data-logs/lock"));
    let configured =
        ConfiguredFiles::find(&data_dir, &[("audit.file", file.clone())]).expect("it is outside");
    configured.claim_data_dir(BrokerId(1)).expect("there is nothing to do");
    configured.create_directory_of(&file).expect("there is nothing to do");
    assert_eq!(fs::read_dir(directory.path()).expect("it is there").count(), 0);
}
