//! The time until a Java producer has its acknowledgement, at rising loads, as rows and as a plot.

use crate::java::last_numbers;
use crate::pair::{PARTITIONS_COUNT, Pair, Side};
use crate::plot::{self, Curves, PERCENTILES, SIDES};
use anyhow::{Result, ensure};
use mq_benches::report::{Entry, Row};

/// In records a second.
const LOADS: [u32; 7] = [1_000, 5_000, 10_000, 20_000, 40_000, 60_000, 80_000];

pub(crate) fn measure(pair: &Pair, entry: &mut Entry) -> Result<()> {
    pair.create_topic("latency", PARTITIONS_COUNT)?;
    let sides = pair.on_both(|side| sweep(pair, side))?;
    let mut curves: [Curves; 2] = Default::default();
    let figures = LOADS.into_iter().flat_map(|load| (0..PERCENTILES.len()).map(move |at| (load, at)));
    for (figure, (load, percentile)) in figures.enumerate() {
        let [mq, kafka] = [0, 1].map(|side| {
            let name = format!("{}, {load} a second, {}", SIDES[side].0, PERCENTILES[percentile]);
            let row = Row::new(name, "ms", sides[side].iter().map(|round| round[figure]).collect());
            curves[percentile][side].push((load, row.value.median));
            row
        });
        let kafka = kafka.with_ratio_to(&mq.samples);
        entry.rows.extend([mq, kafka]);
    }
    let path = pair.run.target.join("latency.svg");
    plot::draw("Time until the acknowledgement", &curves, &path)?;
    entry.notes.push(format!("the plot is in {}", path.display()));
    Ok(())
}

/// The percentiles of one load after the other.
fn sweep(pair: &Pair, side: &Side) -> Result<Vec<f64>> {
    let step_ms = if pair.run.arguments.quick { 100 } else { 1_500 };
    let loads = LOADS.map(|load| load.to_string()).join(" ");
    let printed = pair.java.run(&format!("Latency {} latency {step_ms} {loads}", side.address))?;
    let figures = last_numbers(&printed);
    ensure!(figures.len() == LOADS.len() * PERCENTILES.len(), "Latency has printed: {printed}");
    Ok(figures)
}
