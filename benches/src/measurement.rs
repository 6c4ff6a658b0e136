//! Measurements of a broker and of the limits of the machine, in interleaved rounds. `figures` computes their results.

use crate::bench::Run;
use crate::figures;
use crate::report::{Entry, Target};
use crate::task::Space;
use crate::testbed::{Contender, Observed, Sizes, Testbed, Work};
use anyhow::{Context, Result};
use indicatif::ProgressBar;

/// A measurement.
#[derive(Clone, Debug)]
pub struct Measurement {
    /// The name.
    pub name: String,
    /// What is done in each round.
    pub work: Work,
    /// The limits to compare the broker with, each with a target for the ratio.
    pub limits: Vec<(Contender, Option<Target>)>,
    /// The target for the CPU time of the broker, in ms per MB of values.
    pub cpu_ms_per_mb_max: Option<f64>,
    /// The target for the main figure, or for its ratio to the sum of the limits.
    pub target: Option<Target>,
}

/// The results of a measurement.
pub struct Measured {
    /// The measurement.
    pub measurement: Measurement,
    /// The rounds of the broker, if there is one, then those of each limit. All have the same number of rounds.
    pub rounds: Vec<(Contender, Vec<Observed>)>,
    /// The broker's peak of memory during the measurement.
    pub peak_bytes: Option<u64>,
}

/// The server that stores nothing, without a target.
pub const GRPC: (Contender, Option<Target>) = (Contender::Grpc, None);
/// Plain writes to files with reserved space, like those of the log, without a target.
pub const RESERVED: (Contender, Option<Target>) = (Contender::Disk(Space::Reserved), None);
/// Plain writes to files of zeros, without a target.
pub const ZEROED: (Contender, Option<Target>) = (Contender::Disk(Space::Zeroed), None);

/// Runs all measurements that the filter selects.
///
/// # Errors
/// A measurement fails.
pub fn run_all(run: &Run, measurements: Vec<Measurement>, sizes: Sizes) -> Result<Vec<Entry>> {
    let wanted = measurements.into_iter().filter(|measurement| run.arguments.wants(&measurement.name));
    let mut wanted: Vec<_> = wanted.collect();
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let mut testbed = Testbed::start(run.new_dir()?, run.broker()?.as_deref(), sizes)?;
    wanted.retain(|measurement| testbed.has_broker() || !measurement.is_idempotent());
    let turns = run.arguments.rounds();
    for measurement in &wanted {
        let contenders = measurement.limits.len() as u64 + u64::from(testbed.has_broker());
        run.add_steps(contenders * (u64::from(turns) + 1));
    }
    let mut entries = Vec::new();
    for measurement in wanted {
        let measured = measurement.run(&mut testbed, turns, &run.progress)?;
        entries.push(figures::entry(&measured, run.machine.cores));
    }
    Ok(entries)
}

impl Measurement {
    /// A measurement without targets for the broker.
    pub fn new(name: impl Into<String>, work: Work, limits: &[(Contender, Option<Target>)]) -> Measurement {
        let (name, limits) = (name.into(), limits.to_vec());
        Measurement { name, work, limits, cpu_ms_per_mb_max: None, target: None }
    }

    fn is_idempotent(&self) -> bool {
        self.limits.iter().any(|(contender, _)| *contender == Contender::WithoutIdempotence)
    }

    /// Runs the rounds. In each turn, every contender has one round. The first turn warms up and does not count.
    fn run(self, testbed: &mut Testbed, turns: u32, progress: &ProgressBar) -> Result<Measured> {
        let ours = testbed.has_broker().then_some(Contender::Ours);
        let contenders = ours.into_iter().chain(self.limits.iter().map(|(contender, _)| *contender));
        let mut rounds: Vec<_> = contenders.map(|contender| (contender, Vec::new())).collect();
        progress.set_message(self.name.clone());
        let prepared = testbed.prepare(self.work)?;
        for turn in 0..=turns {
            for (contender, observed) in &mut rounds {
                let round = testbed.round(self.work, *contender, prepared.as_deref(), self.is_idempotent());
                let round =
                    round.with_context(|| format!("{}: a round of {contender:?} failed", self.name))?;
                if turn > 0 {
                    observed.push(round);
                }
                progress.inc(1);
            }
        }
        let peak_bytes = testbed.finish(self.work, prepared.as_deref())?;
        Ok(Measured { measurement: self, rounds, peak_bytes })
    }
}
