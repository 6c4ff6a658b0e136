//! The processes of a benchmark (broker, client, and a gRPC server that stores nothing), and how to run one round of a
//! measurement with them. Only one task runs at a time.

use crate::bench::{self, CLIENT, STAND_IN};
use crate::helper::Helper;
use crate::meter::{self, Meter, Usage};
use crate::mqd::Mqd;
use crate::payload::{self, RECORD_BYTES};
use crate::task::{Call, Form, Load, Sample, Space, Task};
use anyhow::{Context, Result};
use std::net::SocketAddr;
use std::path::Path;
use tempfile::TempDir;

/// How many bytes of requests a connection may have in flight.
pub const WINDOW_BYTES: usize = 8 << 20;
/// The size of a plain write, if there is no broker whose writes it should match.
const BULK_WRITE_BYTES: u64 = 1 << 20;
/// Writes to zeroed files have a multiple of this size.
const PAGE_BYTES: u64 = 4096;
/// The broker has one shard for each core, but not more than this.
const WRITERS_MAX_COUNT: u32 = 4;
/// The partitions that many small clients share.
const SHARED_PARTITIONS_COUNT: u32 = 4;

/// What a contender does in a round.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    /// Produces full batches, with many requests in flight. Each connection has its own partition.
    Produce {
        /// How records are encoded in messages.
        form: Form,
        /// The size of a batch.
        batch_bytes: usize,
        /// The number of connections.
        connections: u32,
    },
    /// Reads records that are in the page cache. Each connection has its own partition.
    Fetch {
        /// How records are encoded in messages.
        form: Form,
        /// The size of a batch.
        batch_bytes: usize,
        /// The number of connections.
        connections: u32,
    },
    /// Produces records by unary calls, from clients that share a few partitions and as many connections.
    Calls {
        /// The size of the records of a call.
        batch_bytes: usize,
        /// The number of clients, each with one call under way.
        clients: u32,
    },
    /// Produces batches of one record, each after the previous one is acknowledged.
    OneAtATime,
    /// As [`Work::OneAtATime`], with many clients that share a few partitions.
    ManyClients {
        /// The number of clients.
        clients: u32,
        /// The number of connections that the clients share.
        connections: u32,
        /// The gRPC method.
        call: Call,
    },
    /// Produces batches of one record at a fixed rate.
    OpenLoop {
        /// Records per second.
        per_second: u32,
    },
}

/// What is measured: the broker, or a limit of this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contender {
    /// The broker.
    Ours,
    /// The broker again, in a measurement whose producers are otherwise idempotent.
    WithoutIdempotence,
    /// A gRPC server that stores nothing.
    Grpc,
    /// Plain writes with a sync after each. Their size is the mean size of the broker's writes in its last round.
    Disk(Space),
}

/// The amount of work in a round.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// The size of the values that a round with full batches produces or reads, over all connections.
    pub bulk_bytes: u64,
    /// How often a round of reading reads all of them.
    pub passes: u32,
    /// The number of records that a round sends one at a time. [`Work::ManyClients`] sends eight times as many.
    pub single_records: u32,
    /// The duration of an open loop, in ms.
    pub open_loop_ms: u32,
}

/// The result of one round of one contender.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The result of the client.
    pub sample: Sample,
    /// The CPU time of the client, then that of the server, if there was one.
    pub usage: Usage,
}

/// The processes of a benchmark. Fields are dropped in this order, so that processes end before their directory is
/// removed.
pub struct Testbed {
    mqd: Option<Mqd>,
    client: Helper,
    stand_in: Helper,
    stand_in_address: SocketAddr,
    sizes: Sizes,
    topics_made: u32,
    /// The mean size of the broker's writes in its last round.
    write_bytes: Option<u64>,
    dir: TempDir,
}

impl Testbed {
    /// Starts all processes. `mqd` is the program of the broker; `None`: run without a broker.
    ///
    /// # Errors
    /// A process does not start.
    pub fn start(dir: TempDir, mqd: Option<&Path>, sizes: Sizes) -> Result<Testbed> {
        let mqd = mqd.map(|program| Mqd::start(program, dir.path())).transpose()?;
        let client = Helper::start(CLIENT)?;
        let mut stand_in = Helper::start(STAND_IN)?;
        let stand_in_address = stand_in.call(&())?;
        Ok(Testbed { mqd, client, stand_in, stand_in_address, sizes, topics_made: 0, write_bytes: None, dir })
    }

    /// Whether there is a broker.
    pub fn has_broker(&self) -> bool {
        self.mqd.is_some()
    }

    /// Prepares the rounds of this work, and resets the broker's peak of memory. For reading, returns the topic that
    /// all rounds read.
    ///
    /// # Errors
    /// The broker returns an error.
    pub fn prepare(&mut self, work: Work) -> Result<Option<String>> {
        self.write_bytes = None;
        let Some(mqd) = &self.mqd else { return Ok(None) };
        let (pid, server) = (mqd.id(), mqd.grpc);
        let topic = match work {
            Work::Fetch { batch_bytes, connections, .. } => {
                let topic = self.create_topic(server, connections)?;
                let fill = Work::Produce { form: Form::Batch, batch_bytes, connections };
                let task = self.task(fill, server, &topic);
                self.client.call::<Sample>(&task)?;
                Some(topic)
            }
            _ => None,
        };
        meter::reset_peak(pid)?;
        Ok(topic)
    }

    /// Removes the topic of [`Testbed::prepare`], and returns the broker's peak of memory in bytes since then.
    ///
    /// # Errors
    /// The broker returns an error.
    pub fn finish(&mut self, work: Work, prepared: Option<&str>) -> Result<Option<u64>> {
        let Some(mqd) = &self.mqd else { return Ok(None) };
        let peak_bytes = meter::memory(mqd.id())?.peak;
        if let Some(topic) = prepared {
            self.purge_topic(topic, partitions(work))?;
        }
        Ok(Some(peak_bytes))
    }

    /// Runs one round. A round that produces has its own topic, which is deleted before this returns, so that all
    /// rounds begin with the same state of disk and memory. `idempotent` applies to [`Contender::Ours`].
    ///
    /// # Errors
    /// The round fails.
    pub fn round(
        &mut self,
        work: Work,
        contender: Contender,
        prepared: Option<&str>,
        idempotent: bool,
    ) -> Result<Observed> {
        bench::quiesce(self.dir.path())?;
        match contender {
            Contender::Grpc => {
                let task = self.task(work, self.stand_in_address, "any");
                self.observe(Some(self.stand_in.id()), &task)
            }
            Contender::Disk(space) => {
                let task = self.write_task(work, space);
                self.observe(None, &task)
            }
            Contender::Ours | Contender::WithoutIdempotence => {
                let mqd = self.mqd.as_ref().context("the broker does not take part")?;
                let (pid, server) = (mqd.id(), mqd.grpc);
                if let Some(topic) = prepared {
                    let task = self.task(work, server, topic);
                    return self.observe(Some(pid), &task);
                }
                let topic = self.create_topic(server, partitions(work))?;
                let mut task = self.task(work, server, &topic);
                if let Task::Produce { load, .. } = &mut task {
                    load.idempotent = idempotent && contender == Contender::Ours;
                }
                let before = self.mqd.as_ref().map(Mqd::rounds).transpose()?.unwrap_or_default();
                let observed = self.observe(Some(pid), &task)?;
                let after = self.mqd.as_ref().map(Mqd::rounds).transpose()?.unwrap_or_default();
                let mean_bytes = (after.bytes - before.bytes) / (after.count - before.count).max(1.0);
                self.write_bytes = Some((mean_bytes as u64).max(1));
                self.purge_topic(&topic, partitions(work))?;
                Ok(observed)
            }
        }
    }

    fn task(&self, work: Work, server: SocketAddr, topic: &str) -> Task {
        let Sizes { bulk_bytes, passes, single_records, open_loop_ms } = self.sizes;
        let topic = topic.to_owned();
        let load = Load {
            topic: topic.clone(),
            partitions: partitions(work),
            round_robin: false,
            idempotent: false,
            form: Form::Batch,
            call: Call::Stream,
            clients: 1,
            connections: 1,
            requests: single_records,
            records: 1,
            window_requests: 1,
        };
        let requests_each = |records: u32, connections: u32| {
            let bytes = u64::from(records) * RECORD_BYTES as u64 * u64::from(connections);
            u32::try_from(bulk_bytes.div_ceil(bytes)).expect("a round is far smaller than 4 billion batches")
        };
        match work {
            Work::Produce { form, batch_bytes, connections } => {
                let records = payload::records_in(batch_bytes);
                let load = Load {
                    form,
                    clients: connections,
                    connections,
                    requests: requests_each(records, connections),
                    records,
                    window_requests: (WINDOW_BYTES / batch_bytes) as u32,
                    ..load
                };
                Task::Produce { server, load }
            }
            Work::Fetch { form, batch_bytes, connections } => {
                let records = payload::records_in(batch_bytes);
                let batches = requests_each(records, connections);
                Task::Fetch { server, topic, form, connections, records, batches, passes }
            }
            Work::Calls { batch_bytes, clients } => {
                let records = payload::records_in(batch_bytes);
                let requests = requests_each(records, clients);
                let connections = SHARED_PARTITIONS_COUNT.min(clients);
                let load = Load {
                    form: Form::Records,
                    call: Call::Unary,
                    clients,
                    connections,
                    requests,
                    records,
                    ..load
                };
                Task::Produce { server, load }
            }
            Work::OneAtATime => Task::Produce { server, load },
            Work::ManyClients { clients, connections, call } => {
                let requests = (8 * single_records).div_ceil(clients);
                Task::Produce { server, load: Load { clients, connections, call, requests, ..load } }
            }
            Work::OpenLoop { per_second } => {
                let requests = (u64::from(per_second) * u64::from(open_loop_ms)).div_ceil(1_000);
                let requests = u32::try_from(requests).expect("a round takes seconds");
                Task::OpenLoop { server, topic, per_second, requests, records: 1 }
            }
        }
    }

    fn write_task(&self, work: Work, space: Space) -> Task {
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32);
        let writers = partitions(work).min(cores).min(WRITERS_MAX_COUNT);
        let bulk = matches!(work, Work::Produce { .. } | Work::Fetch { .. });
        let assumed_bytes = if bulk { BULK_WRITE_BYTES } else { PAGE_BYTES };
        let mut write_bytes = self.write_bytes.unwrap_or(assumed_bytes);
        if space == Space::Zeroed {
            write_bytes = write_bytes.next_multiple_of(PAGE_BYTES);
        }
        let writes = if bulk {
            let writes = self.sizes.bulk_bytes.div_ceil(write_bytes * u64::from(writers));
            u32::try_from(writes).unwrap_or(u32::MAX)
        } else {
            self.sizes.single_records
        };
        Task::Write { dir: self.dir.path().to_owned(), space, writers, writes, write_bytes }
    }

    fn create_topic(&mut self, server: SocketAddr, partitions: u32) -> Result<String> {
        self.topics_made += 1;
        let topic = format!("bench-{}", self.topics_made);
        self.client.call::<Sample>(&Task::CreateTopic { server, topic: topic.clone(), partitions })?;
        Ok(topic)
    }

    fn purge_topic(&mut self, topic: &str, partitions: u32) -> Result<()> {
        let Some(mqd) = &self.mqd else { return Ok(()) };
        let (server, topic) = (mqd.grpc, topic.to_owned());
        let left = mqd.replicas_count().saturating_sub(partitions as usize);
        self.client.call::<Sample>(&Task::PurgeTopic { server, topic })?;
        mqd.wait_for_replicas_count(left)
    }

    fn observe(&mut self, server: Option<u32>, task: &Task) -> Result<Observed> {
        let mut processes = vec![self.client.id()];
        processes.extend(server);
        let meter = Meter::start(&processes)?;
        let sample = self.client.call(task)?;
        Ok(Observed { sample, usage: meter.stop()? })
    }
}

/// The number of partitions that this work needs.
fn partitions(work: Work) -> u32 {
    match work {
        Work::Produce { connections, .. } | Work::Fetch { connections, .. } => connections,
        Work::ManyClients { .. } | Work::Calls { .. } => SHARED_PARTITIONS_COUNT,
        Work::OneAtATime | Work::OpenLoop { .. } => 1,
    }
}
