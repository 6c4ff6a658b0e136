//! Draws latency against load, for mq and Kafka.

use anyhow::Result;
use plotters::prelude::*;
use std::path::Path;

pub(crate) const PERCENTILES: [&str; 2] = ["p50", "p99"];
pub(crate) const SIDES: [(&str, RGBColor); 2] =
    [("mq", RGBColor(0, 114, 178)), ("Kafka", RGBColor(213, 94, 0))];
const FONT: (&str, u32) = ("sans-serif", 17);

/// The points of each side at one percentile: a load, and a latency in ms.
pub(crate) type Curves = [Vec<(u32, f64)>; 2];

/// One half of the plot has the curves of p50, the other those of p99.
pub(crate) fn draw(title: &str, curves: &[Curves; 2], path: &Path) -> Result<()> {
    let latency_ms_max = curves.iter().flatten().flatten().fold(10.0, |most, (_, ms)| ms.max(most));
    let load_max = curves.iter().flatten().flatten().fold(1, |most, (load, _)| most.max(*load));
    let area = SVGBackend::new(path, (880, 380)).into_drawing_area();
    area.fill(&WHITE)?;
    for ((half, curves), percentile) in area.split_evenly((1, 2)).iter().zip(curves).zip(PERCENTILES) {
        let mut chart = ChartBuilder::on(half)
            .caption(format!("{title}, {percentile}"), FONT)
            .margin(16)
            .x_label_area_size(44)
            .y_label_area_size(56)
            .build_cartesian_2d(0..load_max, (1.0..2.0 * latency_ms_max).log_scale())?;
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
