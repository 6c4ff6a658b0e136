//! Runs loads by turns, and makes rows of their rates and of the brokers' CPU time.

use anyhow::Result;
use mq_benches::bench::{Run, quiesce};
use mq_benches::meter::Meter;
use mq_benches::report::{Row, Target};
use std::path::Path;
use std::time::Duration;

/// How much one round moves.
#[derive(Clone, Copy)]
pub(crate) struct Records {
    pub(crate) count: usize,
    pub(crate) size_bytes: usize,
}

impl Records {
    /// So many records of 1 KiB; with `--quick`, a twentieth of them.
    pub(crate) fn new(run: &Run, count: usize) -> Records {
        Records { count: if run.arguments.quick { count / 20 } else { count }, size_bytes: 1024 }
    }
}

/// The figures of one round.
pub(crate) struct Round {
    pub(crate) per_second: f64,
    cpu_ms_per_mb: f64,
}

impl Round {
    /// Runs a load, which returns its records a second, and measures the CPU time of these processes meanwhile.
    pub(crate) fn of(
        processes: &[u32],
        records: Records,
        load: impl FnOnce() -> Result<f64>,
    ) -> Result<Round> {
        let meter = Meter::start(processes)?;
        let per_second = load()?;
        let cpu: Duration = meter.stop()?.cpu.iter().sum();
        Ok(Round {
            per_second,
            cpu_ms_per_mb: cpu.as_secs_f64() * 1e9 / (records.count * records.size_bytes) as f64,
        })
    }
}

/// The results of each load. The first turn warms up, and does not count. `dir` is on the brokers' file system.
pub(crate) fn by_turns<T, const N: usize>(
    run: &Run,
    dir: &Path,
    loads: [&dyn Fn() -> Result<T>; N],
) -> Result<[Vec<T>; N]> {
    let mut results = loads.map(|_| Vec::new());
    run.add_steps(u64::from(run.arguments.rounds()) + 1);
    for turn in 0..=run.arguments.rounds() {
        for (load, results) in loads.iter().zip(&mut results) {
            quiesce(dir)?;
            let result = load()?;
            results.extend((turn > 0).then_some(result));
        }
        run.progress.inc(1);
    }
    Ok(results)
}

/// The rounds of one load, with its name.
pub(crate) type Named<'a> = (&'a str, &'a [Round]);

pub(crate) fn rates(ours: Named, theirs: Named, ratio_min: Option<f64>) -> [Row; 2] {
    compare([ours, theirs], "records/s", |round| round.per_second, ratio_min.map(Target::RatioAtLeast))
}

pub(crate) fn cpu_times(ours: Named, theirs: Named, ratio_max: Option<f64>) -> [Row; 2] {
    compare([ours, theirs], "ms CPU/MB", |round| round.cpu_ms_per_mb, ratio_max.map(Target::RatioAtMost))
}

fn compare(
    loads: [Named; 2],
    unit: &'static str,
    figure: fn(&Round) -> f64,
    target: Option<Target>,
) -> [Row; 2] {
    let [ours, theirs] =
        loads.map(|(name, rounds)| Row::new(name, unit, rounds.iter().map(figure).collect()));
    let theirs = target.into_iter().fold(theirs.with_ratio_to(&ours.samples), Row::with_target);
    [ours, theirs]
}
