//! The requests to the client process, and its results.

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// How records are encoded in messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Form {
    /// As a Kafka RecordBatch.
    Batch,
    /// As a protobuf message for each record.
    Records,
}

/// The gRPC method with which records are produced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// `ProduceStream`.
    Stream,
    /// `Produce`.
    Unary,
}

/// The load of a task that produces, with one or more clients at the same time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Load {
    /// The topic.
    pub topic: String,
    /// The number of partitions. Client *n* produces to partition *n* modulo this.
    pub partitions: u32,
    /// Whether each client sends its requests to all partitions in turn instead.
    pub round_robin: bool,
    /// Whether each client is an idempotent producer, on a stream to one partition. Unary calls get a key instead.
    pub idempotent: bool,
    /// How records are encoded in messages.
    pub form: Form,
    /// The gRPC method.
    pub call: Call,
    /// The number of clients, each with its own stream.
    pub clients: u32,
    /// The number of connections that the clients share.
    pub connections: u32,
    /// The number of requests of each client.
    pub requests: u32,
    /// The number of records in each request.
    pub records: u32,
    /// How many requests of a client may be in flight; 1 for unary calls.
    pub window_requests: u32,
}

impl Load {
    /// One client streams batches to all partitions in turn. Their logs may hold something already.
    pub fn one_stream(
        topic: &str,
        partitions: u32,
        requests: u32,
        records: u32,
        window_requests: u32,
    ) -> Load {
        Load {
            topic: topic.to_owned(),
            partitions,
            round_robin: true,
            idempotent: false,
            form: Form::Batch,
            call: Call::Stream,
            clients: 1,
            connections: 1,
            requests,
            records,
            window_requests,
        }
    }
}

/// How plain files are prepared before the measured writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Space {
    /// New files with reserved space, but without changing their length, as in the log.
    Reserved,
    /// Files that were filled with zeros before, so that writes change no metadata. Writes have whole pages.
    Zeroed,
}

/// A task of the client process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Task {
    /// Creates a topic.
    CreateTopic {
        /// The broker.
        server: SocketAddr,
        /// The name of the topic.
        topic: String,
        /// The number of partitions.
        partitions: u32,
    },
    /// Deletes a topic without moving it to the trash.
    PurgeTopic {
        /// The broker.
        server: SocketAddr,
        /// The name of the topic.
        topic: String,
    },
    /// Produces as fast as possible.
    Produce {
        /// The broker, or the server that stores nothing.
        server: SocketAddr,
        /// The load.
        load: Load,
    },
    /// Produces to a cluster as fast as possible.
    ProduceToCluster {
        /// The broker of each connection.
        servers: Vec<SocketAddr>,
        /// The load.
        load: Load,
    },
    /// Produces to partition 0 at a fixed rate, even if the server stalls.
    OpenLoop {
        /// The broker, or the server that stores nothing.
        server: SocketAddr,
        /// The topic.
        topic: String,
        /// Requests per second.
        per_second: u32,
        /// The number of requests.
        requests: u32,
        /// The number of records in each.
        records: u32,
    },
    /// Reads whole partitions, one with each connection.
    Fetch {
        /// The broker, or the server that stores nothing.
        server: SocketAddr,
        /// The topic.
        topic: String,
        /// How records are encoded in messages.
        form: Form,
        /// The number of connections and partitions.
        connections: u32,
        /// The number of records in each stored batch.
        records: u32,
        /// The number of batches in each partition.
        batches: u32,
        /// How often each partition is read.
        passes: u32,
    },
    /// Fetches single batches at random offsets of partition 0, one after the other.
    FetchAtRandom {
        /// The broker.
        server: SocketAddr,
        /// The topic.
        topic: String,
        /// The end of the log: the offsets are below it.
        end_offset: i64,
        /// The number of fetches.
        fetches: u32,
    },
    /// Produces a record, and repeats this until a broker acknowledges it.
    FirstAck {
        /// The broker.
        server: SocketAddr,
        /// The topic.
        topic: String,
    },
    /// Writes to plain files, with `fdatasync` after each write.
    Write {
        /// The directory for the files.
        dir: PathBuf,
        /// How the files are prepared.
        space: Space,
        /// The number of writers, each with its own thread and file.
        writers: u32,
        /// The number of writes of each writer.
        writes: u32,
        /// The size of each write.
        write_bytes: u64,
    },
}

/// The result of a task. All fields are 0 for tasks that measure nothing.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Sample {
    /// The duration without preparations.
    pub seconds: f64,
    /// The number of records that were acknowledged or read.
    pub records: u64,
    /// The size of the records' values, or of the data written to plain files.
    pub bytes: u64,
    /// The number of requests with these records, responses with them, or writes.
    pub messages: u64,
    /// The time from each request or write to its end. In an open loop, from the time at which it was due.
    pub latency: Latency,
}

/// Percentiles of latencies, in µs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Latency {
    /// The median.
    pub p50_us: f64,
    /// The 99th percentile.
    pub p99_us: f64,
    /// The 99.9th percentile.
    pub p999_us: f64,
    /// The maximum.
    pub max_us: f64,
}

/// A histogram of latencies from 1 µs to one minute, with three significant digits or half a µs.
#[derive(Clone, Debug)]
pub struct Latencies {
    histogram: Histogram<u64>,
}

impl Default for Latencies {
    fn default() -> Latencies {
        let histogram = Histogram::new_with_bounds(1_000, 60_000_000_000, 3);
        Latencies { histogram: histogram.expect("the bounds are in order") }
    }
}

impl Latencies {
    /// Records a latency.
    pub fn record(&mut self, latency: Duration) {
        self.histogram.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Adds all latencies of another histogram.
    pub fn add(&mut self, other: &Latencies) {
        self.histogram.add(&other.histogram).expect("all have the same bounds");
    }

    /// The percentiles.
    pub fn summary(&self) -> Latency {
        let quantile = |quantile| self.histogram.value_at_quantile(quantile) as f64 / 1_000.0;
        Latency {
            p50_us: quantile(0.5),
            p99_us: quantile(0.99),
            p999_us: quantile(0.999),
            max_us: self.histogram.max() as f64 / 1_000.0,
        }
    }
}
