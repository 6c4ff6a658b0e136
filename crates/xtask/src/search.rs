//! Searches: the simulator, and the tests that try every crash. Searches run in an optimised build that checks for
//! overflows, the profile `search`, where they are about six times as fast.
//!
//! When all steps run, the searches run at the lowest priority beside the others, which often wait for timeouts, disks
//! and downloads. A search needs only processors, and its result does not depend on how fast it runs.

use std::{
    fmt,
    io::{self, BufRead, BufReader},
    process::Command,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

use crate::{
    cargo::{cargo_program, command, succeeds},
    steps::{Outcome, searches},
};

/// A search that has printed more waits until its output is shown.
const KEPT_LINES_MAX: usize = 10_000;
/// The lowest priority, in the terms of `nice`.
const LOWEST_PRIORITY: &str = "19";

/// One search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Search {
    /// All tests of this test program.
    Tests(&'static str),
    /// `mq-sim` with these arguments.
    Simulator(&'static [&'static str]),
}

impl Search {
    /// Runs the search in the foreground. Returns whether it found nothing wrong.
    pub(crate) fn run(self, metadata: &Metadata) -> Result<bool> {
        self.run_with(metadata, "0", |mut command| succeeds(&mut command))
    }

    fn run_with(
        self,
        metadata: &Metadata,
        priority: &str,
        mut run: impl FnMut(Command) -> Result<bool>,
    ) -> Result<bool> {
        let search = match self {
            Search::Tests(program) => {
                cargo(metadata, priority, "test", &["--test", program, "--", "--nocapture"])
            }
            Search::Simulator(arguments) => simulator(metadata, priority, arguments),
        };
        Ok(run(build(metadata, priority))? && run(search)?)
    }
}

impl fmt::Display for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Search::Tests(program) => write!(f, "cargo test --profile search --workspace --test {program}"),
            Search::Simulator(arguments) => {
                write!(f, "cargo run --profile search -p mq-sim -- {}", arguments.join(" "))
            }
        }
    }
}

/// The command that builds all searches. One by one, the last crate of each would leave the other processors idle.
pub(crate) fn build(metadata: &Metadata, priority: &str) -> Command {
    let mut build = cargo(metadata, priority, "build", &["--bin", "mq-sim"]);
    for search in searches() {
        if let Search::Tests(program) = search {
            build.args(["--test", program]);
        }
    }
    build
}

/// The command that runs the simulator of [`build`]. `cargo run` cannot name the whole workspace.
pub(crate) fn simulator(metadata: &Metadata, priority: &str, arguments: &[&str]) -> Command {
    let mut simulator = command(metadata, "nice");
    simulator.args(["-n", priority]).arg(metadata.target_directory.join("search/mq-sim")).args(arguments);
    // Each seed needs the memory that the last one has freed, so the allocator keeps it.
    simulator.env("MIMALLOC_PURGE_DELAY", "-1");
    simulator
}

fn cargo(metadata: &Metadata, priority: &str, verb: &str, arguments: &[&str]) -> Command {
    let mut cargo = command(metadata, "nice");
    cargo.args(["-n", priority]).arg(cargo_program());
    cargo.args([verb, "--profile", "search", "--workspace"]).args(arguments);
    cargo
}

/// All searches, which run one after the other. What they print is kept until it is asked for.
#[derive(Debug)]
pub struct Background(Receiver<Event>);

enum Event {
    Line(String),
    End(Outcome),
}

impl Background {
    /// Starts the first search.
    #[must_use]
    pub fn start(metadata: &Metadata) -> Background {
        let (events, received) = sync_channel(KEPT_LINES_MAX);
        let metadata = metadata.clone();
        thread::spawn(move || {
            searches().try_for_each(|search| {
                let run = || search.run_with(&metadata, LOWEST_PRIORITY, |command| capture(command, &events));
                events.send(Event::End(Outcome::of(run)))
            })
        });
        Background(received)
    }

    /// Prints the output of the next search until it ends. The outcome has the time that it took in the background.
    #[must_use]
    pub fn show_next(&self) -> Outcome {
        loop {
            match self.0.recv().expect("each search has a step, and each ends with an outcome") {
                Event::Line(line) => println!("{line}"),
                Event::End(outcome) => return outcome,
            }
        }
    }
}

fn capture(mut command: Command, events: &SyncSender<Event>) -> Result<bool> {
    let (output, writer) = io::pipe()?;
    let mut child =
        command.stdout(writer.try_clone()?).stderr(writer).spawn().context("cannot start nice")?;
    drop(command); // the command holds the pipe open
    for line in BufReader::new(output).split(b'\n') {
        let _ = events.send(Event::Line(String::from_utf8_lossy(&line?).into_owned()));
    }
    Ok(child.wait()?.success())
}
