//! Appends jobs with IDs. The jobs of one partition share batches, which its leader refuses if it knows any of them.

use super::{JobCalls, name_of, partition_of};
use crate::api::{Acks, Error, RETRY_SOON_MS, invalid};
use crate::keyed::layout::check_record;
use crate::keyed::{KeyedProduce, SentRecord};
use crate::produce::{Extras, Produce, queue_batch};
use futures::future::join_all;
use mq_model::access::Operation::Write;
use mq_model::config::TopicConfig;
use mq_model::image::Topic;
use mq_model::queues::{DELIVER_AT_HEADER, FoundJobs, JOB_ID_HEADER, JobName, NewJob, NewJobs, Operation};
use mq_node::{ResolvedPartition, TopicPartition, WhenFull, deadline_after, wall_ms};
use mq_types::batch::{BatchBuilder, CallKeys, RecordHeader};
use mq_types::{ErrorReason, Offset, queue_header};
use prost::Message;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::Instant;
use twox_hash::XxHash3_64;

/// A job as its client has sent it. `mq.v1.NewJob` explains the fields.
#[derive(Clone, Debug)]
pub struct SentJob {
    /// The ID.
    pub id: String,
    /// The record, whose topic and partition mean nothing.
    pub record: SentRecord,
    /// Whether the job takes the place of an unfinished one.
    pub replaces: bool,
    /// Empty: a repeat is not recognized.
    pub idempotency_key: String,
}

/// Where a job is stored.
#[derive(Clone, Copy, Debug)]
pub struct EnqueuedJob {
    /// The partition.
    pub partition: u32,
    /// The offset.
    pub offset: Offset,
    /// Whether this is the position of another job with the ID, so that nothing was stored.
    pub existed: bool,
}

type Enqueued = Result<EnqueuedJob, Error>;

/// The job that is sent for all jobs of a call that have its name.
struct Chosen {
    new: NewJob,
    record: SentRecord,
    /// Its place in the call.
    index: usize,
    /// The places of the others, each with whether it was to replace.
    others: Vec<(usize, bool)>,
}

impl Chosen {
    fn answer(self, outcome: &Enqueued) -> impl Iterator<Item = (usize, Enqueued)> {
        let of_other = move |(index, replaces): (usize, bool)| {
            (
                index,
                outcome.clone().map(|job| EnqueuedJob {
                    existed: job.existed || (!replaces && index > self.index),
                    ..job
                }),
            )
        };
        self.others.into_iter().map(of_other).chain([(self.index, outcome.clone())])
    }
}

impl JobCalls<'_> {
    /// Appends jobs, unless other jobs stand for them. Returns the outcome of each, in their order.
    ///
    /// # Errors
    /// The client may not write to the topic, or it can have no jobs.
    pub async fn enqueue(
        self,
        topic: &str,
        jobs: Vec<Result<SentJob, Error>>,
        timeout: Duration,
    ) -> Result<Vec<Enqueued>, Error> {
        let client = self.client;
        client.require_topic(Write, topic)?;
        if !client.node().images.current().is_known() {
            return Err(mq_node::NO_LEADER);
        }
        let topic = client.count_if_error(client.look_up_topic(topic))?;
        client.count_if_error(self.check_topic(&topic))?;
        let (config, owner) = (TopicConfig::of(&topic), self.owner());

        let mut outcomes = Vec::with_capacity(jobs.len());
        let mut partitions = BTreeMap::<u32, (VecDeque<Chosen>, BTreeMap<JobName, usize>)>::new();
        for (index, job) in jobs.into_iter().enumerate() {
            match job.and_then(|job| prepare(job, &topic, &config, owner)) {
                Ok((new, record)) => {
                    let (chosen, places) = partitions.entry(partition_of(new.name, &topic)).or_default();
                    let job = Chosen { new, record, index, others: Vec::new() };
                    let place = *places.entry(new.name).or_insert(chosen.len());
                    match chosen.get_mut(place) {
                        Some(earlier) => choose(earlier, job),
                        None => chosen.push_back(job),
                    }
                }
                Err(error) => outcomes.push((index, Err(error))),
            }
        }

        let deadline = deadline_after(timeout);
        let mut stores = Vec::new();
        for (number, (jobs, _)) in partitions {
            let partition = ResolvedPartition::of(&topic, number.into())?;
            stores.push(Enqueuing { calls: self, partition, config, owner, jobs, deadline }.run());
        }
        outcomes.extend(join_all(stores).await.into_iter().flatten());
        outcomes.sort_unstable_by_key(|(index, _)| *index);
        Ok(outcomes.into_iter().map(|(_, outcome)| client.count_if_error(outcome)).collect())
    }
}

/// Keeps the job that would remain if the two were enqueued one after the other.
fn choose(earlier: &mut Chosen, mut later: Chosen) {
    if later.new.replaces {
        later.others = std::mem::take(&mut earlier.others);
        std::mem::swap(earlier, &mut later);
    }
    earlier.others.push((later.index, later.new.replaces));
}

/// Refuses what the partition would refuse for good, and gives the record its header.
fn prepare(
    job: SentJob,
    topic: &Topic,
    config: &TopicConfig,
    owner: u64,
) -> Result<(NewJob, SentRecord), Error> {
    let SentJob { id, mut record, replaces, idempotency_key } = job;
    let name = name_of(&id)?;
    if record.key.is_some() && topic.partitions.len() > 1 {
        let problem = "the job's ID chooses its partition, so the order and the limits of a key could not be kept; \
                       leave out the key or the ID, or use a topic with one partition";
        return Err(invalid("key", problem));
    }
    let call = match idempotency_key.len() {
        0 => 0,
        1..=KeyedProduce::KEY_BYTES_MAX => {
            XxHash3_64::oneshot_with_seed(owner, idempotency_key.as_bytes()).max(1)
        }
        size_bytes => {
            let problem =
                format!("it has {size_bytes} bytes; expected {} at most", KeyedProduce::KEY_BYTES_MAX);
            return Err(invalid("idempotency_key", problem));
        }
    };

    record.headers.retain(|header| header.key != JOB_ID_HEADER);
    record.headers.push(RecordHeader { key: JOB_ID_HEADER.to_owned(), value: Some(id.into()) });
    check_record(&record, config)?;
    let delay = record.headers.iter().rfind(|header| header.key == DELIVER_AT_HEADER);
    let due_ms = delay.and_then(|header| queue_header::number(header.value.as_deref()?));
    Ok((NewJob { name, call, replaces, due_ms }, record))
}

/// The jobs of one call for one partition.
struct Enqueuing<'a> {
    calls: JobCalls<'a>,
    partition: ResolvedPartition,
    config: TopicConfig,
    owner: u64,
    /// Those without an outcome.
    jobs: VecDeque<Chosen>,
    deadline: Instant,
}

impl Enqueuing<'_> {
    async fn run(mut self) -> Vec<(usize, Enqueued)> {
        let (mut outcomes, mut count_max) = (Vec::with_capacity(self.jobs.len()), usize::MAX);
        let partition = self.partition.partition;
        while !self.jobs.is_empty() {
            let (count, stored) = self.append(count_max).await;
            let (failed_count, error) = match stored {
                Ok(base_offset) => {
                    for (offset, job) in (base_offset.0..).map(Offset).zip(self.jobs.drain(..count)) {
                        outcomes.extend(job.answer(&Ok(EnqueuedJob { partition, offset, existed: false })));
                    }
                    continue;
                }
                Err(error) if error.reason() == ErrorReason::DuplicateSequence => {
                    match self.answer_known(&mut outcomes).await {
                        Ok(()) => continue,
                        Err(error) => (self.jobs.len(), error),
                    }
                }
                Err(error) if error.reason().is_transient() => (self.jobs.len(), error),
                // Any job of the batch may be to blame.
                Err(_) if count > 1 => {
                    count_max = count / 2;
                    continue;
                }
                Err(error) => (count, error),
            };
            let failure = Err(error);
            self.jobs.drain(..failed_count).for_each(|job| outcomes.extend(job.answer(&failure)));
        }
        outcomes
    }

    fn first_jobs(&self, count: usize) -> NewJobs {
        NewJobs {
            jobs: self.jobs.iter().take(count).map(|job| job.new).collect(),
            owner: self.owner,
            running: Vec::new(),
        }
    }

    /// Appends as many of the first jobs as a batch takes. Returns their number.
    async fn append(&self, count_max: usize) -> (usize, Result<Offset, Error>) {
        let (now_ms, max_bytes) = (wall_ms(), self.config.max_message_bytes as usize);
        let mut records = BatchBuilder::new();
        let jobs = self.jobs.iter().take(count_max);
        let count = jobs.take_while(|job| job.record.push_within(&mut records, now_ms, max_bytes)).count();
        if count == 0 {
            return (1, Err(invalid("record", "it does not fit into a batch")));
        }

        let ResolvedPartition { topic, partition, .. } = &self.partition;
        let produce = Produce {
            to: TopicPartition {
                topic: topic.name.clone(),
                partition: (*partition).into(),
                topic_id: Some(topic.id),
            },
            batch: records.finish(self.config.compression.unwrap_or_default()),
            acks: Acks::Majority,
            expected_next_offset: None,
            timeout: self.deadline.saturating_duration_since(Instant::now()),
        };
        let keys = CallKeys { jobs: self.first_jobs(count).encode_to_vec(), ..CallKeys::default() };
        let extras = Extras { confirmed: None, call_keys: Some(keys.into()) };
        let client = self.calls.client.with_forwarding().with_caller(|caller| caller.joins_batches = false);
        let stored = async {
            let queued =
                queue_batch(client.node(), &client.caller, produce, WhenFull::Refuse, extras).await?;
            queued.uncounted_outcome().await?.base_offset.ok_or(Error::WRONG_REPLY)
        };
        (count, stored.await)
    }

    /// Answers the jobs for which other jobs stand.
    async fn answer_known(&mut self, outcomes: &mut Vec<(usize, Enqueued)>) -> Result<(), Error> {
        if Instant::now() >= self.deadline {
            let problem = "other calls keep enqueueing jobs with these IDs".to_owned();
            return Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
        }
        let lookup = Operation::FindJobs(self.first_jobs(usize::MAX));
        let found: FoundJobs = self.calls.call(&self.partition, lookup, 0).await?.try_into()?;
        if found.jobs.len() != self.jobs.len() {
            return Err(Error::WRONG_REPLY);
        }

        let partition = self.partition.partition;
        for (job, found) in std::mem::take(&mut self.jobs).into_iter().zip(found.jobs) {
            match found.offset.map(Offset) {
                Some(offset) => outcomes.extend(job.answer(&Ok(EnqueuedJob {
                    partition,
                    offset,
                    existed: !found.is_repeat,
                }))),
                None => self.jobs.push_back(job),
            }
        }
        Ok(())
    }
}
