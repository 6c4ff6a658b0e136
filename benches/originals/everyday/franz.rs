//! The load with franz-go: `go/load.go`.

use super::round::{Load, Round, Seen};
use crate::java::{last_numbers, output_of};
use crate::pair::{Pair, Side};
use anyhow::{Result, bail};
use mq_benches::bench::Run;
use std::path::PathBuf;
use std::process::Command;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/originals/everyday/go");

fn program(run: &Run) -> PathBuf {
    run.target.join("tmp/originals/everyday")
}

pub(super) fn build(run: &Run) -> Result<()> {
    let mut go = Command::new("go");
    go.args(["build", "-buildvcs=false", "-o"]).arg(program(run)).current_dir(SOURCES);
    output_of(&mut go).map(drop)
}

pub(super) fn round(pair: &Pair, side: &Side, load: &Load) -> Result<Round> {
    let load = &load.of_round(pair);
    let mut client = Command::new(program(pair.run));
    if load.uses_tls {
        client.args(["-broker", &side.tls_address.to_string(), "-ca"]).arg(&pair.ca_file);
    } else {
        client.args(["-broker", &side.address.to_string()]);
    }
    client.args(["-topic", &load.topic, "-partitions", &load.partitions_count.to_string()]);
    client.args(["-replicas", &side.processes.len().to_string()]);
    client.args(["-size", &load.value_bytes.to_string()]).args(load.flags.split_whitespace());
    client.args(["-rate", &load.per_second.unwrap_or(0).to_string()]);
    client.args(["-for", &format!("{}ms", load.length.as_millis())]);
    Round::of(side, load, || {
        let printed = output_of(&mut client)?;
        let [records_count, per_second, p50_ms, p99_ms] = last_numbers(&printed)[..] else {
            bail!("the load has printed: {printed}");
        };
        Ok(Seen { records_count, per_second, p50_ms, p99_ms })
    })
}
