//! The main function of all benchmarks: starts helper processes in their roles, parses arguments, creates directories
//! for the data, shows progress, and prints the report.

use crate::arguments::Arguments;
use crate::machine::Machine;
use crate::report::{Entry, Report};
use crate::{client, mqd, stand_in};
use anyhow::{Context, Result};
use clap::Parser;
use indicatif::{ProgressBar, ProgressStyle};
use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The role of the client process.
pub const CLIENT: &str = "client";
/// The role of the server that stores nothing.
pub const STAND_IN: &str = "stand-in";

/// A run of a benchmark.
pub struct Run {
    /// The arguments.
    pub arguments: Arguments,
    /// The machine.
    pub machine: Machine,
    /// The progress bar. [`Run::add_steps`] adds to its length.
    pub progress: ProgressBar,
    /// The directory in which [`Run::new_dir`] creates others.
    scratch: PathBuf,
    /// Cargo's target directory.
    pub target: PathBuf,
}

/// Runs the benchmark `name`. `measure` runs its measurements and returns their results.
///
/// # Errors
/// A measurement fails. To miss a target is not an error.
pub fn main(name: &'static str, measure: impl FnOnce(&Run) -> Result<Vec<Entry>>) -> Result<()> {
    let given: Vec<String> = std::env::args().skip(1).collect();
    match given.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [CLIENT] => return client::run(),
        [STAND_IN] => return stand_in::run(),
        _ => {}
    }
    let arguments = Arguments::parse();
    if !arguments.bench {
        eprintln!("nothing is measured: run it with `cargo bench -p mq-benches`");
        return Ok(());
    }
    let run = Run::new(arguments)?;
    let entries = measure(&run).with_context(|| format!("{name} failed"))?;
    run.progress.finish_and_clear();
    let Run { arguments, machine, .. } = run;
    let report = Report { bench: name, machine, quick: arguments.quick, rounds: arguments.rounds(), entries };
    if report.entries.is_empty() {
        eprintln!("{name}: nothing of it was asked for");
        return Ok(());
    }
    println!("{report}");
    if let Some(path) = &arguments.json {
        let mut line = serde_json::to_string(&report).context("a report can be written as JSON")?;
        line.push('\n');
        let file = OpenOptions::new().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes()))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

impl Run {
    fn new(arguments: Arguments) -> Result<Run> {
        let target = mqd::target_dir()?;
        let scratch = arguments.dir.clone().unwrap_or_else(|| target.join("tmp"));
        std::fs::create_dir_all(&scratch).with_context(|| format!("cannot make {}", scratch.display()))?;
        let machine = Machine::detect(&scratch)?;
        machine.check_not_in_memory(&scratch)?;
        let style =
            ProgressStyle::with_template("{bar:30} {pos}/{len} {msg}").context("the template is good")?;
        let progress = ProgressBar::new(0).with_style(style);
        Ok(Run { arguments, machine, progress, scratch, target })
    }

    /// Creates a directory for data, which is deleted when dropped.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn new_dir(&self) -> Result<TempDir> {
        tempfile::tempdir_in(&self.scratch).context("cannot make a directory for the data")
    }

    /// The program of the broker, which is built if necessary; `None` to run without a broker.
    ///
    /// # Errors
    /// The build fails.
    pub fn broker(&self) -> Result<Option<PathBuf>> {
        match &self.arguments.mqd {
            Some(program) => Ok(Some(program.clone())),
            None if self.arguments.limits_only => Ok(None),
            None => match std::env::var_os("MQ_BIN_DIR") {
                Some(dir) => Ok(Some(Path::new(&dir).join("mqd"))),
                None => mqd::build(&self.target).map(Some),
            },
        }
    }

    /// Adds steps to the progress bar.
    pub fn add_steps(&self, steps: u64) {
        self.progress.inc_length(steps);
    }
}

/// How much memory to touch between two rounds: more than any round uses.
const WARM_BYTES: usize = 1536 << 20;
const PAGE_BYTES: usize = 4096;

/// Prepares the machine for the next round.
///
/// First, syncs the file system of `dir`, so that the writes and deletions of one round do not disturb the next. Then
/// touches and frees memory. The host of a virtual machine takes back memory that is not used for a few seconds, and
/// filling a page for the first time after that takes ten times as long.
///
/// # Errors
/// The sync fails.
pub fn quiesce(dir: &Path) -> Result<()> {
    let opened = std::fs::File::open(dir).with_context(|| format!("cannot open {}", dir.display()))?;
    rustix::fs::syncfs(&opened)
        .with_context(|| format!("cannot sync the file system of {}", dir.display()))?;
    let mut memory = vec![0_u8; WARM_BYTES];
    memory.iter_mut().step_by(PAGE_BYTES).for_each(|byte| *byte = 1);
    std::hint::black_box(&memory);
    Ok(())
}
