//! Measures producing and fetching over loopback, and compares them with gRPC and the disk alone.
//!
//! The broker, the client and a server that stores nothing run in their own processes, which this one controls. The
//! README of the benchmarks explains the figures.

use anyhow::Result;
use mq_benches::bench::{self, Run};
use mq_benches::measurement::{self, GRPC, Measurement, ZEROED};
use mq_benches::report::{Entry, Target};
use mq_benches::task::{Call, Form, Space};
use mq_benches::testbed::{Contender, Sizes, Work};

/// The allocator of the broker. That of glibc is several times slower with large messages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const FULL: Sizes = Sizes { bulk_bytes: 256 << 20, passes: 4, single_records: 8_000, open_loop_ms: 0 };
const QUICK: Sizes = Sizes { bulk_bytes: 32 << 20, passes: 2, single_records: 800, open_loop_ms: 0 };

/// The sizes of a batch.
const BATCH_BYTES: [usize; 3] = [16 << 10, 256 << 10, 1 << 20];
/// The usual size of a batch, which has targets.
const USUAL_BYTES: usize = 256 << 10;
const CONNECTIONS: [u32; 2] = [1, 4];
const SMALL_CLIENTS: u32 = 256;

/// The target for producing over plain writes, with 4 connections and batches of the usual size.
const PRODUCE_RATIO_MIN: f64 = 0.7;
/// The target for fetching over the gRPC server that stores nothing.
const FETCH_RATIO_MIN: f64 = 0.6;
/// The target for producing with idempotence over producing without.
const IDEMPOTENT_RATIO_MIN: f64 = 0.95;
/// The target for calls with an idempotency key over calls without.
const KEYED_RATIO_MIN: f64 = 0.9;
const IN_CPU_MS_PER_MB_MAX: f64 = 0.6;
const OUT_CPU_MS_PER_MB_MAX: f64 = 0.4;
const SMALL_CLIENTS_ACKS_PER_SECOND_MIN: f64 = 40_000.0;

fn main() -> Result<()> {
    bench::main("produce_fetch", measure)
}

fn measure(run: &Run) -> Result<Vec<Entry>> {
    let sizes = if run.arguments.quick { QUICK } else { FULL };
    let mut measurements = Vec::new();
    for batch_bytes in BATCH_BYTES {
        measurements.extend(CONNECTIONS.map(|connections| produce(Form::Batch, batch_bytes, connections)));
    }
    measurements.extend(CONNECTIONS.map(|connections| produce(Form::Records, USUAL_BYTES, connections)));
    for batch_bytes in BATCH_BYTES {
        measurements.push(fetch(Form::Batch, batch_bytes, 1));
    }
    measurements.push(fetch(Form::Batch, USUAL_BYTES, 4));
    measurements.push(fetch(Form::Records, USUAL_BYTES, 1));
    measurements.push(small_clients("few connections", 4, Call::Stream));
    measurements.push(small_clients("one connection each", SMALL_CLIENTS, Call::Stream));
    measurements.push(small_clients("unary, few connections", 4, Call::Unary));
    measurements.extend(idempotent());
    measurements.extend(keyed());
    measurement::run_all(run, measurements, sizes)
}

/// Bulk goes as records. This client sends one batch again and again, and would have to copy it for each sequence: a
/// cost that no real producer has.
fn idempotent() -> [Measurement; 2] {
    let without = [(Contender::WithoutIdempotence, Some(Target::RatioAtLeast(IDEMPOTENT_RATIO_MIN)))];
    let bulk = Work::Produce { form: Form::Records, batch_bytes: USUAL_BYTES, connections: 4 };
    let small = Work::ManyClients { clients: SMALL_CLIENTS, connections: 4, call: Call::Stream };
    [
        Measurement::new(format!("idempotent {}", shape(Form::Records, USUAL_BYTES, 4)), bulk, &without),
        Measurement::new(format!("idempotent, {SMALL_CLIENTS} small clients"), small, &without),
    ]
}

/// `ProduceOnce` beside `Produce`. With smaller calls, the rounds would fill the table of keys and be slowed down.
fn keyed() -> [Measurement; 3] {
    let without = [(Contender::WithoutIdempotence, Some(Target::RatioAtLeast(KEYED_RATIO_MIN)))];
    [(USUAL_BYTES, 32), (USUAL_BYTES, 1), (16 << 10, 64)].map(|(batch_bytes, clients)| {
        let name = format!("keyed calls of {} KiB, {clients} at a time", batch_bytes >> 10);
        Measurement::new(name, Work::Calls { batch_bytes, clients }, &without)
    })
}

fn produce(form: Form, batch_bytes: usize, connections: u32) -> Measurement {
    let headline = form == Form::Batch && batch_bytes == USUAL_BYTES && connections == 4;
    let ratio = headline.then_some(Target::RatioAtLeast(PRODUCE_RATIO_MIN));
    let opaque_and_large = form == Form::Batch && batch_bytes >= USUAL_BYTES;
    Measurement {
        cpu_ms_per_mb_max: opaque_and_large.then_some(IN_CPU_MS_PER_MB_MAX),
        ..Measurement::new(
            format!("produce {}", shape(form, batch_bytes, connections)),
            Work::Produce { form, batch_bytes, connections },
            &[GRPC, (Contender::Disk(Space::Reserved), ratio), ZEROED],
        )
    }
}

fn fetch(form: Form, batch_bytes: usize, connections: u32) -> Measurement {
    let opaque = form == Form::Batch;
    let opaque_and_large = opaque && batch_bytes >= USUAL_BYTES;
    let call = if opaque { "fetch" } else { "read" };
    Measurement {
        cpu_ms_per_mb_max: opaque_and_large.then_some(OUT_CPU_MS_PER_MB_MAX),
        ..Measurement::new(
            format!("{call} {}, warm", shape(form, batch_bytes, connections)),
            Work::Fetch { form, batch_bytes, connections },
            &[(Contender::Grpc, opaque_and_large.then_some(Target::RatioAtLeast(FETCH_RATIO_MIN)))],
        )
    }
}

fn small_clients(how: &str, connections: u32, call: Call) -> Measurement {
    Measurement {
        target: (call == Call::Stream).then_some(Target::ValueAtLeast(SMALL_CLIENTS_ACKS_PER_SECOND_MIN)),
        ..Measurement::new(
            format!("{SMALL_CLIENTS} small clients, {how}"),
            Work::ManyClients { clients: SMALL_CLIENTS, connections, call },
            &[GRPC],
        )
    }
}

fn shape(form: Form, batch_bytes: usize, connections: u32) -> String {
    let form = match form {
        Form::Batch => "batches",
        Form::Records => "records",
    };
    let connections =
        if connections == 1 { "1 connection".to_owned() } else { format!("{connections} connections") };
    format!("{form} of {} KiB, {connections}", batch_bytes >> 10)
}
