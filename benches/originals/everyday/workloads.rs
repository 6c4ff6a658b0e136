//! The workloads that differ from `steady` only in the client's settings, and their targets.

use super::franz;
use super::round::{CPU, Figure, Load, P50, P99, PROBE_P99, RATE, Round};
use crate::pair::Pair;
use anyhow::Result;
use mq_benches::report::Target::{RatioAtLeast, RatioAtMost};
use mq_benches::report::{Entry, Row, Target};

/// With few partitions, a batch has enough records to compress well.
const FEW_PARTITIONS_COUNT: u32 = 12;

pub(crate) fn busy(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let load = Load { per_second: Some(40_000), ..Load::steady(pair.run, "busy") };
    paced(pair, entry, load, None, RatioAtMost(0.6))
}

pub(crate) fn services(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let flags = "-producers 200 -linger 0s";
    let load = Load { per_second: Some(4_000), flags, ..Load::steady(pair.run, "services") };
    paced(pair, entry, load, None, RatioAtMost(1.0))
}

pub(crate) fn fanout(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let load = Load { per_second: Some(3_000), flags: "-groups 10", ..Load::steady(pair.run, "fanout") };
    paced(pair, entry, load, None, RatioAtMost(1.0))
}

pub(crate) fn lz4(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let load = Load { flags: "-codec lz4", ..Load::steady(pair.run, "lz4") };
    paced(pair, entry, load, Some(RatioAtMost(1.0)), RatioAtMost(0.5))
}

pub(crate) fn zstd(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let load = Load {
        per_second: Some(15_000),
        partitions_count: FEW_PARTITIONS_COUNT,
        flags: "-codec zstd",
        ..Load::steady(pair.run, "zstd")
    };
    paced(pair, entry, load, None, RatioAtMost(0.6))
}

pub(crate) fn small(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let load = Load {
        per_second: None,
        partitions_count: FEW_PARTITIONS_COUNT,
        value_bytes: 100,
        flags: "-codec lz4",
        ..Load::steady(pair.run, "small")
    };
    let rounds = pair.on_both(|side| franz::round(pair, side, &load))?;
    entry.rows.extend(compare(RATE, "", &rounds, Some(RatioAtLeast(1.0))));
    entry.rows.extend(compare(CPU, "", &rounds, Some(RatioAtMost(0.8))));
    Ok(())
}

/// `full` from several clients. One client alone is limited by its own buffer, divided by the broker's latency.
pub(crate) fn crowd(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let load = Load { per_second: None, flags: "-producers 8", ..Load::steady(pair.run, "crowd") };
    let rounds = pair.on_both(|side| franz::round(pair, side, &load))?;
    entry.rows.extend(compare(RATE, "", &rounds, Some(RatioAtLeast(1.0))));
    entry.rows.extend(compare(CPU, "", &rounds, None));
    Ok(())
}

/// Changes one setting of `steady` at a time. Under none of them may mq need more CPU time than Kafka.
pub(crate) fn variations(pair: &Pair, entry: &mut Entry) -> Result<()> {
    let steady = || Load::steady(pair.run, "variations");
    let with = |flags| Load { flags, ..steady() };
    for (name, load) in [
        ("gzip", with("-codec gzip")),
        ("snappy", with("-codec snappy")),
        ("zstd", with("-codec zstd")),
        ("10 B values", Load { value_bytes: 10, ..steady() }),
        ("16 KiB values", Load { value_bytes: 16 << 10, ..steady() }),
        ("512 KiB values", Load { value_bytes: 512 << 10, per_second: Some(100), ..steady() }),
        ("20 headers", with("-headers 20")),
        ("TLS", Load { uses_tls: true, ..steady() }),
        ("fetches of at most 16 KiB", with("-fetch-max 16384")),
        ("fetches of at least 1 MiB", with("-fetch-min 1048576")),
        ("transactions of 100 ms", with("-transaction 100ms")),
    ] {
        let rounds = pair.on_both(|side| franz::round(pair, side, &load))?;
        entry.rows.extend(compare(CPU, &format!(", {name}"), &rounds, Some(RatioAtMost(1.0))));
    }
    Ok(())
}

fn paced(pair: &Pair, entry: &mut Entry, load: Load, p50: Option<Target>, cpu: Target) -> Result<()> {
    let load = Load { has_probe: true, ..load };
    let rounds = pair.on_both(|side| franz::round(pair, side, &load))?;
    entry.rows.extend(compare(P50, "", &rounds, p50));
    entry.rows.extend(compare(P99, "", &rounds, Some(RatioAtMost(1.0))));
    entry.rows.extend(compare(PROBE_P99, ", fdatasync beside it", &rounds, None));
    entry.rows.extend(compare(CPU, "", &rounds, Some(cpu)));
    Ok(())
}

/// The rows of mq and Kafka, whose names end with `suffix`. The target is for their ratio.
pub(super) fn compare(
    figure: Figure,
    suffix: &str,
    [mq, kafka]: &[Vec<Round>; 2],
    target: Option<Target>,
) -> [Row; 2] {
    let mq = figure.row(&format!("mq{suffix}"), mq);
    let kafka = figure.row(&format!("Kafka{suffix}"), kafka).with_ratio_to(&mq.samples);
    [mq, target.into_iter().fold(kafka, Row::with_target)]
}
