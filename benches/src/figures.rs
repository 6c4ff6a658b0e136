//! Computes the figures of a measurement from its rounds.

use crate::measurement::Measured;
use crate::report::{Entry, Row, Target};
use crate::task::{Form, Sample, Space};
use crate::testbed::{Contender, Observed, Work};

const MB: f64 = 1e6;
const MIB: f64 = 1_048_576.0;

/// The main figure of a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Throughput,
    Latency,
    Requests,
}

impl Kind {
    fn of(work: Work) -> Kind {
        match work {
            Work::Produce { .. } | Work::Calls { .. } | Work::Fetch { .. } => Kind::Throughput,
            Work::OneAtATime | Work::OpenLoop { .. } => Kind::Latency,
            Work::ManyClients { .. } => Kind::Requests,
        }
    }

    fn unit(self) -> &'static str {
        match self {
            Kind::Throughput => "MB/s",
            Kind::Latency => "µs p50",
            Kind::Requests => "acks/s",
        }
    }

    fn figure(self, sample: &Sample) -> f64 {
        match self {
            Kind::Throughput => sample.bytes as f64 / MB / sample.seconds,
            Kind::Latency => sample.latency.p50_us,
            Kind::Requests => sample.messages as f64 / sample.seconds,
        }
    }
}

/// All figures of a measurement, which must have at least one round of each contender.
pub fn entry(measured: &Measured, cores: usize) -> Entry {
    let Measured { measurement, rounds, peak_bytes } = measured;
    let kind = Kind::of(measurement.work);
    let figures = |rounds: &[Observed]| rounds.iter().map(|round| kind.figure(&round.sample)).collect();
    let ours: Option<Vec<f64>> =
        rounds.iter().find(|(contender, _)| *contender == Contender::Ours).map(|(_, rounds)| figures(rounds));
    let mut main_rows = Vec::new();
    for (contender, rounds) in rounds {
        let row = Row::new(name(measurement.work, *contender, rounds), kind.unit(), figures(rounds));
        if *contender == Contender::Ours {
            let own = measurement.target.filter(|target| matches!(target, Target::ValueAtLeast(_)));
            main_rows.push(add_target(row, own));
        } else {
            let row = ours.iter().fold(row, |row, ours| row.with_ratio_to(ours));
            let limit = measurement.limits.iter().find(|(limit, _)| limit == contender);
            main_rows.push(add_target(row, limit.and_then(|(_, target)| *target)));
        }
    }
    if matches!(measurement.work, Work::OneAtATime) {
        let samples_of = |limit| {
            let place = rounds.iter().position(|(contender, _)| *contender == limit)?;
            Some(&main_rows[place].samples[..])
        };
        let both = (samples_of(Contender::Grpc), samples_of(Contender::Disk(Space::Reserved)));
        if let (Some(grpc), Some(disk)) = both {
            let row = sum_of_limits(grpc, disk);
            main_rows.push(match &ours {
                Some(ours) => add_target(row.with_ratio_to(ours), measurement.target),
                None => row,
            });
        }
    }
    let mut entry = Entry::new(&measurement.name);
    entry.rows = main_rows;
    for (contender, rounds) in rounds {
        if kind != Kind::Throughput {
            entry.rows.extend(tail(measurement.work, *contender, rounds));
        }
        if let (Work::OpenLoop { per_second }, Contender::Ours) = (measurement.work, contender) {
            let kept = |sample: &Sample| sample.records as f64 / sample.seconds / f64::from(per_second);
            let kept = rounds.iter().map(|round| 100.0 * kept(&round.sample)).collect();
            entry.rows.push(Row::new("mq, kept of the rate", "%", kept));
        }
        entry.rows.extend(cpu(measured, *contender, rounds));
    }
    if let Some(bytes) = peak_bytes {
        entry.rows.push(Row::new("mq, peak memory", "MiB", vec![*bytes as f64 / MIB]));
    }
    entry.note_usage(rounds.iter().flat_map(|(_, rounds)| rounds).map(|round| &round.usage), cores);
    entry
}

fn add_target(row: Row, target: Option<Target>) -> Row {
    target.into_iter().fold(row, Row::with_target)
}

fn name(work: Work, contender: Contender, rounds: &[Observed]) -> String {
    let bytes: f64 = rounds.iter().map(|round| round.sample.bytes as f64).sum();
    let messages: f64 = rounds.iter().map(|round| round.sample.messages as f64).sum();
    let kib = bytes / messages / 1024.0;
    let messages = if matches!(work, Work::Fetch { .. }) { format!(", {kib:.0} KiB") } else { String::new() };
    match contender {
        Contender::Ours => format!("mq{messages}"),
        Contender::WithoutIdempotence => "mq without idempotence".to_owned(),
        Contender::Grpc => format!("gRPC, nothing stored{messages}"),
        Contender::Disk(Space::Reserved) => format!("write + fdatasync, {kib:.1} KiB"),
        Contender::Disk(Space::Zeroed) => format!("the same into zeros, {kib:.0} KiB"),
    }
}

/// The lower limit for one record: the time to send it plus the time to sync it. Only medians can be added, and even
/// their sum is an approximation, so there are no other percentiles.
fn sum_of_limits(grpc: &[f64], disk: &[f64]) -> Row {
    let sums = grpc.iter().zip(disk).map(|(grpc, disk)| grpc + disk).collect();
    Row::new("gRPC, then write + fdatasync", Kind::Latency.unit(), sums)
}

/// The percentiles that are not the main figure.
fn tail(work: Work, contender: Contender, rounds: &[Observed]) -> Vec<Row> {
    let latencies = || rounds.iter().map(|round| round.sample.latency);
    let columns: [(&'static str, Vec<f64>); 4] = [
        ("µs p50", latencies().map(|latency| latency.p50_us).collect()),
        ("µs p99", latencies().map(|latency| latency.p99_us).collect()),
        ("µs p99.9", latencies().map(|latency| latency.p999_us).collect()),
        ("µs max", latencies().map(|latency| latency.max_us).collect()),
    ];
    let shown = columns.into_iter().filter(|(unit, _)| *unit != Kind::of(work).unit());
    shown.map(|(unit, samples)| Row::new(name(work, contender, rounds), unit, samples)).collect()
}

/// The CPU time of server and client, per MB or per record.
fn cpu(measured: &Measured, contender: Contender, rounds: &[Observed]) -> Vec<Row> {
    let (server, client) = match contender {
        Contender::Ours => ("mq, CPU of the broker", "mq, CPU of the client"),
        Contender::WithoutIdempotence => ("without, CPU of the broker", "without, CPU of the client"),
        Contender::Grpc => ("gRPC, CPU of the server", "gRPC, CPU of the client"),
        Contender::Disk(_) => return Vec::new(),
    };
    let work = measured.measurement.work;
    let row = |what: &str, unit: &'static str, process: usize, scale: fn(&Sample) -> f64| {
        let of_round = |round: &Observed| round.usage.cpu[process].as_secs_f64() * scale(&round.sample);
        Row::new(what, unit, rounds.iter().map(of_round).collect())
    };
    let ms_per_mb = |sample: &Sample| 1e3 * MB / sample.bytes as f64;
    let us_per_record = |sample: &Sample| 1e6 / sample.records as f64;
    let single = !matches!(work, Work::Produce { .. } | Work::Calls { .. } | Work::Fetch { .. });
    let form = match work {
        Work::Produce { form, .. } | Work::Fetch { form, .. } => form,
        Work::Calls { .. } => Form::Records,
        _ => Form::Batch,
    };
    let mut rows = Vec::new();
    if !single {
        let bound = measured.measurement.cpu_ms_per_mb_max.filter(|_| contender == Contender::Ours);
        rows.push(add_target(row(server, "ms/MB", 1, ms_per_mb), bound.map(Target::ValueAtMost)));
        rows.push(row(client, "ms/MB", 0, ms_per_mb));
    }
    if single || form == Form::Records {
        rows.push(row(server, "µs/record", 1, us_per_record));
    }
    rows
}
