//! Runs the commands of a page in one bash, as a reader would type them.
//!
//! The shell has a network namespace of its own, so pages use the default ports and meet no other broker. It is also the
//! first process of a PID namespace, so all that it has started ends with it.

use super::output;
use super::page::Step;
use mq_tests::process::{program, scratch};
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

const UNSHARE: [&str; 6] = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child"];
/// A page takes seconds; this only ends one that hangs.
const TIMEOUT: [&str; 3] = ["timeout", "--signal=KILL", "150"];
const LOG_LINES_SHOWN_COUNT: usize = 15;

/// Why this machine cannot run the steps, if it cannot.
pub(super) fn why_skipped(steps: &[Step]) -> Option<String> {
    let needs_curl = steps.iter().any(|step| step.command.contains("curl "));
    let probe = if needs_curl { "ip link set lo up && curl --version" } else { "ip link set lo up" };
    match bash(Path::new("/")).args(["-c", probe]).output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Some(format!("timeout: {error}")),
    }
}

/// Runs the steps in a new directory. The error describes the first one that did not do what the page says.
pub(super) fn run(steps: &[Step]) -> Result<(), String> {
    let (home, results) = (scratch(), scratch());
    let mut script = "set -o pipefail\nip link set lo up\n".to_owned();
    for (number, step) in steps.iter().enumerate() {
        let stop_if = if expects_error(step) { "&&" } else { "||" };
        script +=
            &format!("{{ {}\n}} > \"$1/{number}.out\" 2> \"$1/{number}.err\" {stop_if} exit\n", step.command);
        script += &format!(": > \"$1/{number}.ok\"\n");
    }
    let ended =
        bash(home.path()).args(["-c", &script, "bash"]).arg(results.path()).output().expect("bash starts");

    for (number, step) in steps.iter().enumerate() {
        let [stdout, stderr] = ["out", "err"].map(|stream| {
            let bytes = fs::read(results.path().join(format!("{number}.{stream}"))).unwrap_or_default();
            String::from_utf8_lossy(&bytes).into_owned()
        });
        let printed = if stdout.is_empty() { &stderr } else { &stdout };
        let problem = if !results.path().join(format!("{number}.ok")).exists() {
            let expected = if expects_error(step) { "an error" } else { "success" };
            format!("expected {expected}, got {}. {}", ended.status, String::from_utf8_lossy(&ended.stderr))
        } else if !step.shown.is_empty() && !output::matches(&step.shown, printed) {
            format!("the page shows:\n{}", step.shown.join("\n"))
        } else {
            continue;
        };
        return Err(format!(
            "$ {}\n{stdout}{stderr}\n{problem}\n{}",
            step.command,
            ends_of_logs(home.path())
        ));
    }
    Ok(())
}

fn expects_error(step: &Step) -> bool {
    step.shown.first().is_some_and(|line| line.starts_with("mqctl: "))
}

fn bash(home: &Path) -> Command {
    let mqd = program("mqd");
    let programs = mqd.parent().expect("a program is in a directory").display();
    let path = format!("{programs}:{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new(TIMEOUT[0]);
    command.args(&TIMEOUT[1..]).args(UNSHARE).arg("bash").current_dir(home).stdin(Stdio::null());
    command.env_clear().env("PATH", path).env("HOME", home).env("TMPDIR", home);
    // Other tests write to the same file system, and `syncfs` would wait for them.
    command.env("MQ__LOG__SYNCFS", "false");
    command
}

/// The last lines of the logs that the page's brokers have written.
fn ends_of_logs(home: &Path) -> String {
    let mut ends = String::new();
    for path in fs::read_dir(home).expect("the directory is ours").flatten().map(|entry| entry.path()) {
        if path.extension().is_some_and(|extension| extension == "log") {
            let log = fs::read_to_string(&path).unwrap_or_default();
            let lines = Vec::from_iter(log.lines());
            let end = lines[lines.len().saturating_sub(LOG_LINES_SHOWN_COUNT)..].join("\n");
            ends += &format!("\n{} ends with:\n{end}\n", path.display());
        }
    }
    ends
}

#[test]
#[ignore = "needs namespaces: cargo xtask ci"]
fn a_page_that_is_wrong_fails() {
    if let Some(why) = why_skipped(&[]) {
        return mq_tests::print_always(&format!("skipped: {why}"));
    }
    let run_block = |block: &str| {
        run(&super::page::Page::parse("", &format!("```console\n{block}\n```\n")).steps_to_run())
    };
    assert_eq!(run_block("$ word=one\n$ echo $word\none\n$ echo mqctl: no >&2; false\nmqctl: no"), Ok(()));
    for wrong in
        ["$ false", "$ false | cat", "$ echo one\ntwo", "$ echo mqctl: no >&2\nmqctl: no", "$ echo 'open"]
    {
        assert!(run_block(wrong).is_err(), "{wrong}");
    }
}
