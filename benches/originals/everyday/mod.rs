//! Keyed records to many partitions while a group reads them, beside a Kafka that has its defaults and so does not sync.

mod disk;
mod franz;
mod native;
mod probe;
mod round;
pub(crate) mod workloads;

use crate::pair::{Pair, Side};
use crate::plot::{self, Curves};
use crate::turns::Records;
use anyhow::Result;
use disk::Throttle;
use mq_benches::report::{Entry, Row, Target};
use round::{
    BYTES_PER_BYTE, CPU, Figure, Load, P50, P99, PROBE_P99, RATE, Round, WRITES_PER_MB, WRITES_PER_SECOND,
};
use std::time::Duration;
use workloads::compare;

const MANY_PARTITIONS_COUNT: u32 = 1_000;

/// In records a second.
const RISING: [u32; 6] = [1_000, 5_000, 10_000, 20_000, 40_000, 60_000];

/// The limit of a basic volume in a cloud.
const WRITES_PER_SECOND_MAX: u32 = 3_000;

const RISING_ROUND: Duration = Duration::from_secs(2);
/// How long Kafka's JVMs need to reach their speed.
const WARM_UP: Duration = Duration::from_secs(50);

/// Must come before the other measurements.
pub(crate) fn warm_up(pair: &Pair) -> Result<()> {
    franz::build(pair.run)?;
    let load = Load { length: Load::length(pair.run, WARM_UP), ..Load::steady(pair.run, "warm-up") };
    franz::round(pair, &pair.kafka, &load).map(drop)
}

pub(crate) fn steady(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let load = Load::steady(pair.run, "steady");
    let sides = Sides::measure(pair, &load)?;
    let is_single = pair.mq.processes.len() == 1;
    let (p50_max, p99_max, cpu_max) = if is_single { (Some(1.1), 1.0, 0.5) } else { (None, 0.2, 0.4) };
    entry.rows.extend(sides.rows(P50, p50_max.map(Target::RatioAtMost)));
    entry.rows.extend(sides.rows(P99, Some(Target::RatioAtMost(p99_max))));
    entry.rows.extend(sides.rows(CPU, Some(Target::RatioAtMost(cpu_max))));

    for (figure, value_max) in [(WRITES_PER_MB, 400.0), (BYTES_PER_BYTE, 3.0)] {
        let [mq, kafka, native] = sides.rows(figure, None);
        entry.rows.extend([mq.with_target(Target::ValueAtMost(value_max)), kafka, native]);
    }
    Ok(())
}

pub(crate) fn full_speed(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let load = Load { per_second: None, ..Load::steady(pair.run, "full") };
    let sides = Sides::measure(pair, &load)?;
    let brokers_count = pair.mq.processes.len();
    let (rate_min, cpu_max) = if brokers_count == 1 { (1.0, Some(0.7)) } else { (1.3, None) };
    entry.rows.extend(sides.rows(RATE, Some(Target::RatioAtLeast(rate_min))));
    entry.rows.extend(sides.rows(CPU, cpu_max.map(Target::RatioAtMost)));

    // All replicas are on the one disk.
    let plain = || crate::writing::write_plain_file(pair, Records::new(pair.run, 250_000));
    let [plain] = pair.by_turns([&plain])?;
    let limits = plain.iter().map(|round| round.per_second / brokers_count as f64).collect();
    let limit = Row::new("write + fdatasync, 4 MiB, afterwards", RATE.unit, limits);
    entry.rows.push(limit.with_ratio_to(&RATE.of(&sides.mq)).with_target(Target::RatioAtLeast(0.9)));
    Ok(())
}

pub(crate) fn many_partitions(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let many = Load { partitions_count: MANY_PARTITIONS_COUNT, ..Load::steady(pair.run, "many") };
    let usual = Load::steady(pair.run, "usual");
    let round = |side, load| move || franz::round(pair, side, load);
    let [many, usual, kafka] =
        pair.by_turns([&round(&pair.mq, &many), &round(&pair.mq, &usual), &round(&pair.kafka, &many)])?;

    let ours = P99.row("mq", &many);
    let usual = P99.row("mq, 100 partitions", &usual).with_ratio_to(&ours.samples);
    let kafka = P99.row("Kafka", &kafka).with_ratio_to(&ours.samples);
    entry.rows.extend([ours, usual.with_target(Target::RatioAtMost(1.5)), kafka]);
    Ok(())
}

pub(crate) fn slow_disk(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let processes = [&pair.mq.processes[..], &pair.kafka.processes].concat();
    let throttle = match Throttle::new(&pair.mq.dir, &processes, WRITES_PER_SECOND_MAX) {
        Ok(throttle) => throttle,
        Err(error) => {
            entry.notes.push(format!("skipped: {error:#}"));
            return Ok(());
        }
    };
    entry.notes.extend(throttle.caveat().map(str::to_owned));

    let load = Load::steady(pair.run, "slow");
    let sides = Sides::measure(pair, &load)?;
    entry.rows.extend([P50, P99, WRITES_PER_SECOND].into_iter().flat_map(|figure| sides.rows(figure, None)));
    Ok(())
}

pub(crate) fn rising_load(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let length = Load::length(pair.run, RISING_ROUND);
    let mut load = Load { length, has_probe: true, ..Load::steady(pair.run, "rising") };
    let mut curves: [Curves; 2] = Default::default();
    for per_second in RISING {
        load.per_second = Some(per_second);
        let rounds = pair.on_both(|side| franz::round(pair, side, &load))?;
        for (figure, [our_curve, their_curve]) in [P50, P99].into_iter().zip(&mut curves) {
            let [ours, theirs] = compare(figure, &format!(", {per_second} a second"), &rounds, None);
            our_curve.push((per_second, ours.value.median));
            their_curve.push((per_second, theirs.value.median));
            entry.rows.extend([ours, theirs]);
        }
        entry.rows.extend(compare(
            PROBE_P99,
            &format!(", {per_second} a second, fdatasync beside it"),
            &rounds,
            None,
        ));
    }

    let path = pair.run.target.join("everyday.svg");
    plot::draw("From produce to consume", &curves, &path)?;
    entry.notes.push(format!("the plot is in {}", path.display()));
    Ok(())
}

/// The rounds of one load.
struct Sides {
    mq: Vec<Round>,
    kafka: Vec<Round>,
    /// mq with `mq-client` in place of franz-go.
    native: Vec<Round>,
}

impl Sides {
    fn measure(pair: &Pair, load: &Load) -> Result<Sides> {
        let native_load = Load { topic: format!("{}-native", load.topic), ..*load };
        pair.cluster.create_topic(&native_load.topic, load.partitions_count)?;
        pair.cluster.leaders(&native_load.topic)?;

        let by_franz = |side: &Side| franz::round(pair, side, load);
        let [mq, kafka, native] =
            pair.by_turns([&|| by_franz(&pair.mq), &|| by_franz(&pair.kafka), &|| {
                native::round(pair, &native_load)
            }])?;
        Ok(Sides { mq, kafka, native })
    }

    /// The target is for the ratio of mq to Kafka.
    fn rows(&self, figure: Figure, target: Option<Target>) -> [Row; 3] {
        let mq = figure.row("mq", &self.mq);
        let kafka = figure.row("Kafka", &self.kafka).with_ratio_to(&mq.samples);
        [mq, target.into_iter().fold(kafka, Row::with_target), figure.row("mq, with mq-client", &self.native)]
    }
}
