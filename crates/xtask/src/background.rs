//! Runs the steps of the simulator at the lowest priority while the other steps run.
//!
//! The other steps often wait for timeouts, disks and downloads. The simulator needs only processors, and its results
//! do not depend on how fast it runs.

use std::{
    io::{self, BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

use crate::steps::{cargo_program, simulations};

/// A step that has printed more waits until its output is shown.
const KEPT_LINES_MAX: usize = 10_000;

/// The steps of the simulator, which run one after the other. What they print is kept until it is asked for.
#[derive(Debug)]
pub struct Background(Receiver<Event>);

enum Event {
    Line(String),
    /// Whether the step found nothing wrong.
    End(io::Result<bool>),
}

impl Background {
    /// Starts the first step.
    #[must_use]
    pub fn start(metadata: &Metadata) -> Background {
        let (events, received) = sync_channel(KEPT_LINES_MAX);
        let root = metadata.workspace_root.clone().into_std_path_buf();
        thread::spawn(move || {
            simulations().try_for_each(|arguments| events.send(Event::End(run(&root, arguments, &events))))
        });
        Background(received)
    }

    /// Prints the output of the next step, until the step ends. Returns whether it found nothing wrong.
    ///
    /// # Errors
    /// Cargo could not be started.
    pub fn show_next(&self) -> Result<bool> {
        loop {
            match self.0.recv().context("no step of the simulator is left")? {
                Event::Line(line) => println!("{line}"),
                Event::End(passed) => return passed.context("cannot run cargo with nice"),
            }
        }
    }
}

fn run(root: &Path, arguments: &[&str], events: &SyncSender<Event>) -> io::Result<bool> {
    let (output, writer) = io::pipe()?;
    let mut child = Command::new("nice")
        .args(["-n", "19"])
        .arg(cargo_program())
        .args(arguments)
        .current_dir(root)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    for line in BufReader::new(output).split(b'\n') {
        let _ = events.send(Event::Line(String::from_utf8_lossy(&line?).into_owned()));
    }
    Ok(child.wait()?.success())
}
