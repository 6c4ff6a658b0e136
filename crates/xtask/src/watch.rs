//! Runs a step as a process of its own and reads all that it prints. So a skip is seen wherever it happens: in xtask, in
//! a test, or in a script that a test has started.

use std::{
    collections::BTreeSet,
    io::{self, BufRead, BufReader},
    process::{self, Command},
};

use anyhow::Context;
use cargo_metadata::Metadata;

use crate::{
    cargo::command,
    outcome::{Outcome, skip_reason},
};

/// How a process competes for the processors. The numbers are those of `nice`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Priority {
    Normal = 0,
    Lowest = 19,
}

/// The command that starts this program again.
pub(crate) fn xtask(metadata: &Metadata, priority: Priority) -> Command {
    let mut xtask = command(metadata, "nice");
    xtask.args(["-n", &(priority as u8).to_string()]);
    // A build of the workspace replaces this program's file while it runs.
    xtask.arg(format!("/proc/{}/exe", process::id()));
    xtask
}

/// Runs a command to its end, and passes each line of its stdout and stderr to `show`.
pub fn run(mut command: Command, mut show: impl FnMut(&str)) -> Outcome {
    let mut skips = BTreeSet::new();
    let outcome = Outcome::of(|| {
        let (output, writer) = io::pipe()?;
        command.stdout(writer.try_clone()?).stderr(writer);
        let mut child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        drop(command); // the command holds the pipe open

        for line in BufReader::new(output).split(b'\n') {
            let line = line?;
            let line = String::from_utf8_lossy(&line);
            skips.extend(skip_reason(&line).map(str::to_owned));
            show(&line);
        }
        Ok(child.wait()?.success())
    });
    match outcome {
        Outcome::Passed(_) if !skips.is_empty() => Outcome::Skipped(Vec::from_iter(skips).join("; ")),
        outcome => outcome,
    }
}
