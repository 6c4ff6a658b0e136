//! A queue in the engine by itself, without a disk or a network: its time for each record, and its memory.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use mq_benches::bench::Run;
use mq_benches::meter;
use mq_benches::report::{Entry, Row, Target};
use mq_engine::{CatchUpLimits, Effect, Engine, Input, Options};
use mq_model::Now;
use mq_model::api::{self, Acks, Produce, RequestId};
use mq_model::controller::{self, Configure, QueueAction, QueueChange};
use mq_model::image::BrokerInfo;
use mq_model::queues::{self, Ack, Acknowledge, Operation, Pull, Token, Verdict};
use mq_queues::{RecordInfo, Scanned};
use mq_types::batch::{BatchBuilder, NewRecord, ValidateOptions, ValidatedBatch, validate};
use mq_types::compression::Compression;
use mq_types::{BrokerId, DirectoryId, Level, Offset, QuorumId, ShardId, ShardRule, TopicId};
use std::time::Instant;

const NAME: &str = "a queue in the engine";
const QUORUM: QuorumId = QuorumId::FIRST_PARTITION;
const TOPIC_ID: TopicId = TopicId([1; 16]);
const RECORDS: u32 = 1_000_000;
/// The records of a batch, of a pull and of an ack.
const RECORDS_AT_ONCE: u32 = 250;
const KEYS: u64 = 10_000;
const RECORD_NS_MAX: f64 = 500.0;
const NOW: Now = Now { monotonic_ms: 0, wall_ms: 1_700_000_000_000 };

pub(crate) fn measure(run: &Run) -> Result<Option<Entry>> {
    if !run.arguments.wants(NAME) {
        return Ok(None);
    }
    let memory = memory_rows()?; // first, while the allocator has no memory to spare
    let records = if run.arguments.quick { RECORDS / 20 } else { RECORDS };
    let rounds = |configs: Option<&[(&str, &str)]>| -> Result<Vec<f64>> {
        (0..run.arguments.rounds()).map(|_| record_ns(configs, records)).collect()
    };
    let (what, unit, ours) = ("append, scan, pull, ack and apply", "ns a record", rounds(Some(&[]))?);
    let mut rows = vec![
        Row::new(what, unit, ours.clone()).with_target(Target::ValueAtMost(RECORD_NS_MAX)),
        Row::new("append without a queue", unit, rounds(None)?).with_ratio_to(&ours),
        Row::new("with key order", unit, rounds(Some(&[("key.order", "true")]))?),
        Row::new("with priorities", unit, rounds(Some(&[("priority.max", "3")]))?),
    ];
    rows.extend(memory);
    Ok(Some(Entry { rows, ..Entry::new(NAME) }))
}

/// The time for one record. `configs`: those of the queue; `None`: there is no queue.
fn record_ns(configs: Option<&[(&str, &str)]>, records: u32) -> Result<f64> {
    let mut shard = Shard::start(configs)?;
    let began = Instant::now();
    for _ in 0..records / RECORDS_AT_ONCE {
        shard.append()?;
        if configs.is_some() {
            let mut tokens = shard.pull()?;
            if tokens.len() < RECORDS_AT_ONCE as usize {
                tokens.extend(shard.pull()?); // a queue that was idle has not looked far ahead
            }
            ensure!(tokens.len() == RECORDS_AT_ONCE as usize, "pulls have got {} records", tokens.len());
            let acks = vec![Ack::new(Verdict::Accept, tokens)];
            shard.ask_queue(Operation::Acknowledge(Acknowledge { acks }))?;
        }
    }
    Ok(began.elapsed().as_secs_f64() * 1e9 / f64::from(records))
}

/// How much the process grows by a million records that wait, and then by nearly all the locks that a partition may have.
fn memory_rows() -> Result<[Row; 2]> {
    let mut shard = Shard::start(Some(&[]))?;
    let anonymous_mb = || anyhow::Ok(meter::memory(std::process::id())?.anonymous as f64 / 1e6);
    let empty_mb = anonymous_mb()?;
    (0..RECORDS / RECORDS_AT_ONCE).try_for_each(|_| shard.append())?;
    let waiting_mb = anonymous_mb()? - empty_mb;
    (0..RECORDS / RECORDS_AT_ONCE / 4).try_for_each(|_| shard.pull().map(drop))?;
    let locked_mb = anonymous_mb()? - empty_mb;
    Ok([
        Row::new("1,000,000 records wait", "MB", vec![waiting_mb]),
        Row::new("a quarter of them are locked", "MB", vec![locked_mb]),
    ])
}

/// An engine whose writes are durable at once, and whose scans cost nothing.
struct Shard {
    engine: Engine,
    queue: u64,
    batch: ValidatedBatch,
}

impl Shard {
    fn start(configs: Option<&[(&str, &str)]>) -> Result<Shard> {
        let mut builder = BatchBuilder::new();
        for _ in 0..RECORDS_AT_ONCE {
            builder.push(&NewRecord { value: Some(&[0; 100]), ..NewRecord::default() })?;
        }
        let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
        let batch = validate(&builder.finish(Compression::None), &limits)?;
        let mut shard = Shard { engine: Engine::new(options(), Vec::new())?, queue: 0, batch };
        shard.settle(vec![Input::Tick]);
        shard.ask(api::Request::Controller(controller::Request::CreateTopic {
            name: "jobs".to_owned(),
            topic_id: TOPIC_ID,
            partition_count: Some(1),
            replication_factor: None,
            configs: [].into(),
            validate_only: false,
        }))?;
        if let Some(configs) = configs {
            let set = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            let configure =
                Configure { topic_id: Bytes::from_static(&TOPIC_ID.0), set, ..Configure::default() };
            let action = Some(QueueAction::Configure(configure));
            let change = QueueChange {
                name: "workers".to_owned(),
                host: String::new(),
                action,
                needs_created_host: false,
            };
            shard.ask(api::Request::Controller(controller::Request::ChangeQueues(change)))?;
        }
        Ok(shard)
    }

    fn append(&mut self) -> Result<()> {
        let batch = self.batch.clone();
        let produce = Produce { quorum: QUORUM, batch, acks: Acks::Majority, expected_next_offset: None };
        self.ask(api::Request::Produce(produce)).map(drop)
    }

    fn pull(&mut self) -> Result<Vec<Token>> {
        let pull = Pull { records_max: RECORDS_AT_ONCE, bytes_max: u64::MAX, ..Pull::default() };
        match self.ask_queue(Operation::Pull(pull))? {
            api::Reply::Queue(queues::Reply::Pulled(pulled)) => {
                Ok(pulled.deliveries.iter().map(|it| it.token).collect())
            }
            other => bail!("{other:?} is no reply to a pull"),
        }
    }

    fn ask_queue(&mut self, operation: Operation) -> Result<api::Reply> {
        self.ask(api::Request::Queue { quorum: QUORUM, request: operation.on(self.queue) })
    }

    fn ask(&mut self, request: api::Request) -> Result<api::Reply> {
        Ok(self
            .settle(vec![Input::Request { id: RequestId(1), request }])
            .context("the engine has not replied")??)
    }

    /// Runs turns until the engine has nothing more to do, and returns its reply.
    fn settle(&mut self, mut inputs: Vec<Input>) -> Option<api::Outcome> {
        let mut reply = None;
        while !inputs.is_empty() {
            for effect in self.engine.turn(NOW, std::mem::take(&mut inputs)) {
                match effect {
                    Effect::Persist { number, write } => {
                        inputs.push(Input::Persisted { quorum: write.quorum, number, status: None });
                    }
                    Effect::Send { message, .. } => inputs.push(Input::Peer(message)),
                    Effect::Scan(scan) => {
                        let records = Offset::each(scan.locations.clone()).map(record_info).collect();
                        inputs.push(Input::Scanned {
                            outcome: Ok(Scanned { records, until: scan.locations.end }),
                            scan,
                        });
                    }
                    Effect::Image(image) => {
                        self.queue =
                            image.topics.values().flat_map(|it| it.queues.values()).map(|it| it.id).sum();
                    }
                    Effect::Reply { outcome, .. } => reply = Some(outcome),
                    _ => {}
                }
            }
        }
        reply
    }
}

fn record_info(location: Offset) -> RecordInfo {
    let (key, priority) = (1 + location.0 * 7_919 % KEYS, (location.0 % 4) as u8);
    RecordInfo {
        location,
        size_bytes: 100,
        value_bytes: 100,
        key,
        priority,
        appended_at_ms: NOW.wall_ms,
        ..RecordInfo::default()
    }
}

fn options() -> Options {
    let directory = DirectoryId([1; 16]);
    Options {
        object_bytes: mq_model::archive::OBJECT_BYTES_DEFAULT,
        broker: BrokerId(1),
        directory,
        shard: ShardId(0),
        shards: 1,
        shard_rule: ShardRule::Scattered,
        seed: 1,
        info: BrokerInfo { directory, ..BrokerInfo::default() },
        new_cluster_id: Some("bench".to_owned()),
        new_cluster_level: Level::OLDEST_SERVED,
        controller: mq_controller::Options::default(),
        retention_interval_ms: 60_000,
        retention_ms_default: mq_model::config::TopicConfig::RETENTION_MS_DEFAULT,
        segment_bytes_default: 1 << 29,
        queue_state_bytes_max: 256 << 20,
        clock_pause_ms: 3_600_000,
        clock: None,
        groups: mq_groups::Options::default(),
        partition_inflight_bytes_max: 1 << 20,
        queue_lookahead_records_max: 4_096,
        state_limits: Default::default(),
        delivery_bound_ahead_count: 4_096,
        election_timeout_ms: mq_engine::ELECTION_TIMEOUT_MS,
        sleep: mq_engine::SleepLimits::default(),
        catch_up: CatchUpLimits { cached_bytes_max: 1 << 20, window_bytes_max: 1 << 20 },
    }
}
