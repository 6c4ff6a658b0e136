//! `mqd demo`, the first command that a new user runs.

use crate::launch::directory;
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::process::{Command, Output, Stdio};

fn demo(directory: &Path, arguments: &[&str]) -> (Option<i32>, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqd"));
    command.env_clear().env("TMPDIR", directory).current_dir(directory).arg("demo").args(arguments);
    let Output { status, stdout, stderr } = command.stdin(Stdio::null()).output().unwrap();
    (status.code(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

#[test]
fn the_demo_shows_every_line_of_the_readme_read_back_and_leaves_nothing_behind() {
    let directory = directory();
    let (code, said, complaints) = demo(directory.path(), &[]);
    assert_eq!((code, complaints.as_str()), (Some(0), ""), "{said}");
    let readme =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../README.md")).unwrap();
    let lines = readme.lines().count();
    let plural = if lines == 1 { "" } else { "s" };
    assert!(said.contains(&format!("{lines} line{plural}, byte for byte, in order: all equal")), "{said}");
    assert!(said.contains("All checks passed.") && said.contains("mqctl consume hello"), "{said}");
    assert!(!said.contains('\x1b'), "no colours where nobody sees them: {said:?}");
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "the temporary directory is gone");
}

#[test]
fn the_demo_takes_any_file() {
    let directory = directory();
    let mut bytes = Vec::new();
    for number in 0..5_000_u32 {
        // Includes empty lines, carriage returns, bytes that are not UTF-8, and a last line without a newline.
        let line: &[u8] = match number % 4 {
            0 => b"",
            1 => b"a line\r",
            2 => &[0, 0xff, 0xfe, 7],
            _ => "räksmörgås".as_bytes(),
        };
        bytes.extend_from_slice(line);
        bytes.push(b'\n');
    }
    bytes.extend_from_slice(b"the last one");
    std::fs::write(directory.path().join("lines"), bytes).unwrap();
    let (code, said, complaints) = demo(directory.path(), &["lines"]);
    assert_eq!((code, complaints.as_str()), (Some(0), ""), "{said}");
    assert!(said.contains("5001 records by offset, 1667 + 1667 + 1667 by partition"), "{said}");
}

#[test]
fn a_cluster_loses_no_line_and_its_leader_is_killed_if_a_majority_remains() {
    let directory = directory();
    let lines: String = (0..101).map(|number| format!("line {number}\n")).collect();
    std::fs::write(directory.path().join("lines"), lines).unwrap();
    for (count, kills) in [("2", false), ("3", true)] {
        let (code, said, complaints) = demo(directory.path(), &["--brokers", count, "lines"]);
        assert_eq!((code, complaints.as_str()), (Some(0), ""), "{said}");
        for step in ["the leader of partition 2, without warning after 50 lines", "a new leader acknowledged"]
        {
            assert_eq!(said.contains(step), kills, "{said}");
        }
        assert!(said.contains("read 50 records, committed") && said.contains("got the other 51,"), "{said}");
        assert_eq!(said.contains("This build is not optimised"), cfg!(debug_assertions), "{said}");
        assert!(said.contains("101 lines, byte for byte, in order: all equal"), "{said}");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1, "only the input is left");
    }
}

#[test]
fn the_demo_reports_why_it_cannot_run() {
    let directory = directory();
    std::fs::write(directory.path().join("empty"), "").unwrap();
    for (arguments, expected) in [
        (&["empty"], "mqd: empty is empty: there is no line to produce\n"),
        (&["missing"], "mqd: could not open missing: No such file or directory (os error 2)\n"),
    ] {
        let (code, _, complaints) = demo(directory.path(), arguments);
        assert_eq!((code, complaints.as_str()), (Some(1), expected));
    }
    for count in ["0", "8"] {
        assert_eq!(demo(directory.path(), &["--brokers", count]).0, Some(2), "{count} brokers");
    }
}

#[test]
fn a_signal_ends_the_demo_and_leaves_nothing_behind() {
    for signal in [Signal::INT, Signal::TERM] {
        let directory = directory();
        let lines = directory.path().join("lines");
        std::fs::write(&lines, "one of many lines\n".repeat(500_000)).unwrap();
        let temporary = directory.path().join("temporary");
        std::fs::create_dir(&temporary).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqd"));
        command.env_clear().env("TMPDIR", &temporary).arg("demo").arg(&lines);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        // Send the signal as soon as the temporary directory exists, while the broker is still starting.
        let left = || std::fs::read_dir(&temporary).unwrap().count();
        // A wait with pauses would miss that moment.
        while left() == 0 && child.try_wait().unwrap().is_none() {
            std::thread::yield_now();
        }
        kill_process(Pid::from_child(&child), signal).unwrap();
        let ended = child.wait_with_output().unwrap();
        let said = String::from_utf8(ended.stderr).unwrap();
        assert_eq!(ended.status.code(), Some(1), "{said}");
        assert!(said.contains("interrupted by SIG"), "{said}");
        assert_eq!(left(), 0, "the temporary directory is gone");
    }
}

/// The calls that only Linux has, as strace prints them for a demo with three brokers.
fn linux_calls(environment: &[(&str, &str)]) -> String {
    let directory = directory();
    let trace = directory.path().join("trace");
    let mut strace = Command::new("strace");
    strace.args(["--follow-forks", "--seccomp-bpf", "-qq", "--signal=none", "--output"]).arg(&trace);
    strace.arg("--trace=fallocate,sync_file_range,syncfs,fadvise64,preadv2,setpriority");
    strace.args([env!("CARGO_BIN_EXE_mqd"), "demo", "--brokers", "3"]);
    strace.env("TMPDIR", directory.path()).envs(environment.iter().copied());

    let output = strace.stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    std::fs::read_to_string(trace).unwrap()
}

#[test]
#[ignore = "needs strace: cargo xtask ci"]
fn the_demo_passes_without_the_calls_that_only_linux_has() {
    assert!(linux_calls(&[]).contains("fallocate("));

    let trace = linux_calls(&[("PORTABLE_PLATFORM", "1")]);
    // strace prints "???" for a thread that ends with its process.
    assert!(trace.lines().all(|line| line.contains("???")), "{trace}");
}
