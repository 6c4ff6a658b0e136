//! The time until a Java producer has its acknowledgement, at rising loads, as rows and as a plot.

use crate::java::last_numbers;
use crate::pair::{PARTITIONS_COUNT, Pair, Side};
use anyhow::{Result, ensure};
use mq_benches::report::{Entry, Row};
use plotters::prelude::*;
use std::path::Path;

/// In records a second.
const LOADS: [u32; 7] = [1_000, 5_000, 10_000, 20_000, 40_000, 60_000, 80_000];
const PERCENTILES: [&str; 2] = ["p50", "p99"];
const SIDES: [(&str, RGBColor); 2] = [("mq", RGBColor(0, 114, 178)), ("Kafka", RGBColor(213, 94, 0))];
const FONT: (&str, u32) = ("sans-serif", 17);

/// The points of each side at one percentile: a load, and a latency in ms.
type Curves = [Vec<(u32, f64)>; 2];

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
    plot(&curves, &path)?;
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

fn plot(curves: &[Curves; 2], path: &Path) -> Result<()> {
    let latency_ms_max = curves.iter().flatten().flatten().fold(10.0, |most, (_, ms)| ms.max(most));
    let area = SVGBackend::new(path, (880, 380)).into_drawing_area();
    area.fill(&WHITE)?;
    for ((half, curves), percentile) in area.split_evenly((1, 2)).iter().zip(curves).zip(PERCENTILES) {
        let mut chart = ChartBuilder::on(half)
            .caption(format!("Time until the acknowledgement, {percentile}"), FONT)
            .margin(16)
            .x_label_area_size(44)
            .y_label_area_size(56)
            .build_cartesian_2d(0..LOADS[LOADS.len() - 1], (1.0..2.0 * latency_ms_max).log_scale())?;
        chart
            .configure_mesh()
            .light_line_style(TRANSPARENT)
            .max_light_lines(1)
            .label_style(FONT)
            .x_desc("thousand records of 1 KiB a second")
            .x_label_formatter(&|load| (load / 1_000).to_string())
            .y_desc("ms")
            .y_label_formatter(&|ms| format!("{ms:.0}"))
            .draw()?;
        for (points, (name, color)) in curves.iter().zip(SIDES) {
            let style = color.filled().stroke_width(2);
            chart
                .draw_series(LineSeries::new(points.iter().copied(), style).point_size(3))?
                .label(name)
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style));
        }
        let mut legend = chart.configure_series_labels();
        legend.position(SeriesLabelPosition::UpperLeft).label_font(FONT).background_style(WHITE).draw()?;
    }
    Ok(area.present()?)
}
