//! Runs one seed, from an empty cluster to a verdict: first with faults, then without, until everything must work and
//! agree.

use crate::liveness;
use crate::markers;
use crate::run_config::RunConfig;
use crate::run_stats::RunStats;
use crate::sleep;
use crate::transcript::{Transcript, TranscriptDetail};
use crate::world::World;

/// The outcome of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The configuration of the run.
    pub config: RunConfig,
    /// What happened, in numbers.
    pub stats: RunStats,
    /// How often each rare situation occurred, in the order of [`markers::ALL`].
    pub markers: [u64; markers::ALL.len()],
    /// The transcript of the run.
    pub transcript: Transcript,
    /// The first violation, if any.
    pub violation: Option<String>,
}

/// Runs one seed.
#[must_use]
pub fn run(config: &RunConfig, detail: TranscriptDetail) -> Outcome {
    let _ = markers::take(); // Left over from a run that panicked.
    let is_printed = detail == TranscriptDetail::Print;
    let mut world = World::new(config.clone(), detail);
    let lived = if config.has_standby {
        crate::archive::live_with_standby(&mut world, is_printed)
    } else {
        live(&mut world)
    };
    let mut stats = std::mem::take(&mut world.context.stats);
    stats.simulated_us = world.context.now_us();
    stats.operations = world.clients.calls_count();
    stats.facts = world.context.history.count();
    stats.messages_lost = world.network.lost;
    stats.messages_duplicated = world.network.duplicated;
    stats.messages_late = world.network.late;
    let violation = match lived {
        Err(violation) => Some(violation),
        // The primary has stopped in the middle of its faults, and has no final logs. Its standby was judged in its place.
        Ok(()) if config.has_standby => world.context.history.violation(),
        Ok(()) => world.context.history.finish(),
    };
    Outcome {
        config: config.clone(),
        stats,
        markers: markers::take(),
        transcript: world.context.transcript,
        violation,
    }
}

fn live(world: &mut World) -> Result<(), String> {
    world.start();
    world.run_until(world.config.safety_us)?;
    world.heal();
    sleep::check_healed(world)?;
    if let Some(faults) = world.config.lasting_faults.clone() {
        crate::lasting_fault::check(world, &faults)?;
    }
    liveness::check(world)?;
    // The keeper asks partitions for their lists too often for them to fall asleep.
    if world.config.archive.is_some() { crate::archive::check(world) } else { sleep::check_failover(world) }
}
