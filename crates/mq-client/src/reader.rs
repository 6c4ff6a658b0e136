//! Reads many partitions over one stream. The broker sends records as long as it has credit. After a lost connection,
//! the reader opens a new stream and continues where it was.
//!
//! A reader names topics by their ids. When a topic is deleted, reading its partitions fails, even if another topic
//! gets the same name: offsets of the deleted topic mean nothing in the new one.

mod stream;

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use mq_proto::v1::{
    Anchor, BatchFormat, Credit, FetchPartition, FetchRequest, FetchResponse, FetchStreamRequest,
    FetchStreamResponse, FetchedPartition, IsolationLevel, OffsetSpec, PartitionOffsetSpec, ReadRequest,
    ReadResponse, Remove, Seek, Topic, TopicPartition, fetch_stream_request::Action, offset_spec::Spec,
};
use tokio::{sync::Notify, time::Instant};
use tonic::Streaming;

use self::stream::Stream;
use crate::{
    client::Client,
    connection::Connection,
    error::{ClientError, Failure},
    jitter::jittered,
    metadata::{TopicMetadata, TopicWatch},
};

/// The least pause before a partition or a stream is tried again after a retriable error.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The options of a reader.
#[derive(Clone, Debug)]
pub struct ReaderOptions {
    /// The most bytes that the broker may send before the caller takes them with [`Reader::next`]. A single response
    /// may be larger.
    pub credit_bytes: i64,
    /// Whether the broker sends decoded records, or batches as they are stored.
    pub format: BatchFormat,
    /// Whether records of open transactions are returned.
    pub isolation_level: IsolationLevel,
    /// How long the reader tries to open a stream, at first and after its connection was lost.
    pub reconnect_timeout: Duration,
}

impl Default for ReaderOptions {
    fn default() -> Self {
        ReaderOptions {
            credit_bytes: 8 << 20,
            format: BatchFormat::Records,
            isolation_level: IsolationLevel::Unspecified,
            reconnect_timeout: Duration::from_secs(30),
        }
    }
}

/// Reads partitions from their start offsets on, without an end.
#[derive(Debug)]
pub struct Reader {
    client: Client,
    options: ReaderOptions,
    partitions: BTreeMap<(String, i32), PartitionState>,
    /// The topics of the partitions by their names, watched for their leaders and for new partitions.
    topics: BTreeMap<String, TopicWatch>,
    /// Topics whose new partitions are read too.
    followed: Vec<Followed>,
    /// Notified when a followed topic has changed.
    topic_changed: Arc<Notify>,
    stream: Option<Stream>,
    /// The broker that the reader has moved to because the one before could not reach a leader. Used while it is up.
    fallback: Option<Connection>,
    /// When the last stream was opened. If it breaks at once, the reader waits before it opens another one.
    opened_at: Instant,
    /// Partitions with a retriable error, ordered by when to try each again.
    paused: BTreeSet<(Instant, (String, i32))>,
    next_correlation: i64,
    /// The credit that responses have used and that was not granted again yet. A response counts as processed when the
    /// caller asks for the next one.
    credit_to_return_bytes: i64,
}

/// How far a partition has been read.
#[derive(Clone, Debug)]
struct PartitionState {
    topic_partition: TopicPartition,
    /// The offset of the next record; `None`: the partition is read from its log start, and no response has come yet.
    next_offset: Option<i64>,
    leader_epoch: i32,
    /// The correlation id of the last seek. Responses with a lower one were sent before the seek, and are ignored.
    seek: i64,
}

/// A topic whose new partitions are read too.
#[derive(Debug)]
struct Followed {
    name: String,
    topic_id: Bytes,
    /// How many partitions are known. Partitions with higher numbers are new.
    partition_count: i32,
    watch: TopicWatch,
}

impl Client {
    /// Reads decoded records, until `stop` or until the stream is dropped. This is the simplest way to read. The stream
    /// ends with the first error.
    pub async fn read(&self, request: ReadRequest) -> Result<Streaming<ReadResponse>, ClientError> {
        // Without the metadata of the request, whose deadline would end the stream.
        self.query(request, |c, r| async move { c.consumer().read(r.into_inner()).await }).await
    }

    /// Reads records of many partitions once (long poll).
    pub async fn fetch(&self, request: FetchRequest) -> Result<FetchResponse, ClientError> {
        let (broker, response) = self
            .query(request, |c, r| async move {
                let response = c.consumer().fetch(r).await;
                response.map(|response| response.map(|fetched| (c, fetched)))
            })
            .await?;
        self.note_missing_leader(
            &broker,
            response.partitions.iter().filter_map(|fetched| fetched.error.clone()),
        );
        Ok(response)
    }

    /// Creates a reader for these partitions. Times and anchors are converted to offsets now. Otherwise the reader
    /// might begin elsewhere after a lost connection.
    pub async fn reader(
        &self,
        partitions: Vec<PartitionOffsetSpec>,
        options: ReaderOptions,
    ) -> Result<Reader, ClientError> {
        let mut reader = Reader {
            client: self.clone(),
            options,
            partitions: BTreeMap::new(),
            topics: BTreeMap::new(),
            followed: Vec::new(),
            topic_changed: Arc::new(Notify::new()),
            stream: None,
            fallback: None,
            opened_at: Instant::now(),
            paused: BTreeSet::new(),
            next_correlation: 1,
            credit_to_return_bytes: 0,
        };
        reader.set_starts(partitions).await?;
        reader.connect().await?;
        Ok(reader)
    }
}

impl Reader {
    /// The next response with records or with a new `next_offset`. After an error of one partition, call again to read
    /// the others, and use [`Reader::seek`] to read the failed one again. The future can be dropped at any time.
    pub async fn next(&mut self) -> Result<FetchedPartition, ClientError> {
        loop {
            if self.stream.is_none() {
                tokio::time::sleep_until(self.opened_at + RETRY_PAUSE).await;
                self.connect().await?;
            }
            self.return_credit();
            self.resume_paused();
            self.add_new_partitions();
            let Some(stream) = &mut self.stream else { continue };
            let check_at = stream.check_at();
            let wake_at = self.paused.first().map_or(check_at, |&(instant, _)| instant.min(check_at));
            let response = tokio::select! {
                biased;
                response = stream.responses.message() => response,
                () = tokio::time::sleep_until(wake_at) => {
                    self.check_idle_stream();
                    continue;
                }
                () = self.topic_changed.notified() => continue,
            };
            stream.heard_at = Instant::now();
            match response {
                Ok(Some(FetchStreamResponse { fetched: Some(fetched) })) => {
                    self.credit_to_return_bytes += i64::from(fetched.credit_bytes);
                    if let Some(response) = self.note_progress(fetched) {
                        return response;
                    }
                }
                Ok(Some(FetchStreamResponse { fetched: None })) => {} // an event this client does not know
                Ok(None) => self.stream = None,
                Err(status) => {
                    let error = stream.broker.error(&status);
                    self.client.brokers.note_failure(&stream.broker, &error);
                    self.stream = None;
                    // A read can always be repeated, so only an error that is not retriable is returned.
                    if error.failure().is_some_and(|failure| !failure.retriable) {
                        return Err(error);
                    }
                }
            }
        }
    }

    /// Adds partitions, or continues reading them at other offsets.
    pub async fn seek(&mut self, partitions: Vec<PartitionOffsetSpec>) -> Result<(), ClientError> {
        let moved = self.set_starts(partitions).await?;
        self.send_seek(moved);
        Ok(())
    }

    /// From now on, also reads partitions that are added to a topic, each from its beginning. The reader notices them
    /// within [`Options::metadata_refresh_interval`]. `topic` is the description that the caller has chosen the present
    /// partitions from: partitions that it does not list are new.
    ///
    /// [`Options::metadata_refresh_interval`]: crate::Options::metadata_refresh_interval
    pub fn follow(&mut self, topic: &Topic) {
        let watch = self.watch(topic);
        self.followed.push(Followed {
            name: topic.name.clone(),
            topic_id: topic.topic_id.clone(),
            partition_count: topic.partition_count,
            watch,
        });
    }

    /// Begins to watch a topic, instead of an earlier one of its name.
    fn watch(&mut self, topic: &Topic) -> TopicWatch {
        let metadata = TopicMetadata { partition_count: topic.partition_count, message_bytes_max: None };
        let watch = TopicWatch::begin(self.client.clone(), topic, metadata, Arc::clone(&self.topic_changed));
        self.topics.insert(topic.name.clone(), watch.clone());
        watch
    }

    /// Stops reading one partition.
    pub fn remove(&mut self, topic: &str, partition: i32) {
        let key = (topic.to_owned(), partition);
        self.paused.retain(|(_, paused)| *paused != key);
        if let Some(state) = self.partitions.remove(&key) {
            self.send_action(Action::Remove(Remove { partitions: vec![state.topic_partition] }));
        }
        if self.partitions.keys().all(|(name, _)| name != topic) {
            self.topics.remove(topic);
        }
    }

    /// The offset of the next record to read in a partition. `None` if the partition is not read, or is new and no
    /// response has come yet.
    pub fn next_offset(&self, topic: &str, partition: i32) -> Option<i64> {
        self.partitions.get(&(topic.to_owned(), partition))?.next_offset
    }

    /// Sets where to begin in these partitions. Times and anchors are converted to offsets. Returns the partitions'
    /// keys.
    async fn set_starts(
        &mut self,
        mut specs: Vec<PartitionOffsetSpec>,
    ) -> Result<Vec<(String, i32)>, ClientError> {
        self.identify_topics(&mut specs).await?;
        let is_known = |spec: &PartitionOffsetSpec| {
            matches!(spec.spec, Some(OffsetSpec { spec: Some(Spec::Offset(_)) }))
        };
        let (known, asked): (Vec<_>, Vec<_>) = specs.into_iter().partition(is_known);
        let mut starts = Vec::with_capacity(known.len() + asked.len());
        for PartitionOffsetSpec { topic_partition, spec } in known {
            let Some(OffsetSpec { spec: Some(Spec::Offset(offset)) }) = spec else { continue };
            starts.push((topic_partition.unwrap_or_default(), offset));
        }
        if !asked.is_empty() {
            for (spec, found) in asked
                .iter()
                .zip(self.client.list_offsets_for(self.options.isolation_level, asked.clone()).await?)
            {
                if let Some(error) = found.error {
                    return Err(error.into());
                }
                let named = found.topic_partition.or_else(|| spec.topic_partition.clone());
                starts.push((named.unwrap_or_default(), found.offset));
            }
        }
        let seek = self.next_correlation;
        let mut keys = Vec::with_capacity(starts.len());
        for (topic_partition, next_offset) in starts {
            let key = (topic_partition.topic.clone(), topic_partition.partition);
            keys.push(key.clone());
            let state =
                PartitionState { topic_partition, next_offset: Some(next_offset), leader_epoch: 0, seek };
            self.partitions.insert(key, state);
        }
        Ok(keys)
    }

    /// Sets the topic id of each partition that is named without one. If the reader already reads a topic of this name,
    /// its id is used, otherwise that of the topic that has the name now. Begins to watch the new topics.
    async fn identify_topics(&mut self, specs: &mut [PartitionOffsetSpec]) -> Result<(), ClientError> {
        let read = self.partitions.values().map(|state| &state.topic_partition);
        let mut ids: BTreeMap<String, Bytes> =
            read.map(|named| (named.topic.clone(), named.topic_id.clone())).collect();
        for named in specs.iter_mut().filter_map(|spec| spec.topic_partition.as_mut()) {
            if !ids.contains_key(&named.topic) {
                let topic = self.client.describe_topic(&named.topic).await?;
                self.watch(&topic);
                ids.insert(named.topic.clone(), topic.topic_id);
            }
            if named.topic_id.is_empty() {
                named.topic_id.clone_from(&ids[&named.topic]);
            }
        }
        Ok(())
    }

    /// Begins to read the partitions that were added to followed topics.
    fn add_new_partitions(&mut self) {
        let mut added = Vec::new();
        for followed in &mut self.followed {
            let known = followed.partition_count;
            followed.partition_count = followed.watch.latest().partition_count.max(known);
            for partition in known..followed.partition_count {
                let topic_partition = TopicPartition {
                    topic: followed.name.clone(),
                    partition,
                    topic_id: followed.topic_id.clone(),
                };
                let key = (followed.name.clone(), partition);
                // The caller may have added the partition already, with a start of its own.
                if let Entry::Vacant(entry) = self.partitions.entry(key.clone()) {
                    entry.insert(PartitionState {
                        topic_partition,
                        next_offset: None,
                        leader_epoch: 0,
                        seek: 0,
                    });
                    added.push(key);
                }
            }
        }
        if !added.is_empty() {
            self.send_seek(added);
        }
    }

    /// Notes how far a partition was read. `None` if the response is not for the caller: it was sent before a seek or
    /// for a partition that was removed, or it has a retriable error.
    fn note_progress(
        &mut self,
        mut fetched: FetchedPartition,
    ) -> Option<Result<FetchedPartition, ClientError>> {
        let named = fetched.topic_partition.as_ref()?;
        let key = (named.topic.clone(), named.partition);
        let state = self.partitions.get_mut(&key)?;
        if fetched.correlation_id < state.seek {
            return None;
        }
        if let Some(error) = fetched.error.take() {
            let error = ClientError::from(error);
            let is_stale = self.topics.get(&key.0).is_some_and(|topic| topic.is_stale_refusal(key.1, &error));
            if !error.retriable() && !is_stale {
                return Some(Err(with_partition(error, &key)));
            }
            if error.is_about_leader() {
                self.leave_broker(&error);
            }
            self.paused.insert((Instant::now() + jittered(error.retry_after().max(RETRY_PAUSE)), key));
            return None;
        }
        if state.next_offset.is_none_or(|next_offset| fetched.next_offset > next_offset) {
            state.next_offset = Some(fetched.next_offset);
            state.leader_epoch = fetched.leader_epoch;
        }
        Some(Ok(fetched))
    }

    fn return_credit(&mut self) {
        // Credit is granted for several small responses together. A grant for each would double the number of messages.
        if self.options.credit_bytes > 0 && self.credit_to_return_bytes >= self.options.credit_bytes / 4 {
            let bytes = std::mem::take(&mut self.credit_to_return_bytes);
            self.send_action(Action::Credit(Credit { bytes }));
        }
    }

    fn resume_paused(&mut self) {
        let now = Instant::now();
        let mut resumed = Vec::new();
        while self.paused.first().is_some_and(|&(instant, _)| instant <= now) {
            resumed.extend(self.paused.pop_first().map(|(_, key)| key));
        }
        if !resumed.is_empty() {
            self.send_seek(resumed);
        }
    }

    fn send_seek(&mut self, keys: Vec<(String, i32)>) {
        let correlation_id = self.next_correlation;
        self.next_correlation += 1;
        let mut partitions = Vec::with_capacity(keys.len());
        for key in keys {
            if let Some(state) = self.partitions.get_mut(&key) {
                state.seek = correlation_id;
                partitions.push(state.to_fetch());
            }
        }
        self.send_action(Action::Seek(Seek { correlation_id, partitions }));
    }

    /// Sends an action to the broker. If the stream has broken or its queue is full, the reader opens a new stream,
    /// which needs no actions from before.
    fn send_action(&mut self, action: Action) {
        if let Some(stream) = &self.stream {
            let request = FetchStreamRequest { action: Some(action) };
            if stream.actions.try_send(request).is_err() {
                self.stream = None;
            }
        }
    }
}

impl PartitionState {
    fn to_fetch(&self) -> FetchPartition {
        let start = self.next_offset.map_or(Spec::Anchor(Anchor::Earliest.into()), Spec::Offset);
        FetchPartition {
            topic_partition: Some(self.topic_partition.clone()),
            start: Some(OffsetSpec { spec: Some(start) }),
            max_bytes: 0,
            leader_epoch: self.leader_epoch,
        }
    }
}

/// Adds the partition to an error's message and metadata.
pub(crate) fn with_partition(error: ClientError, (topic, partition): &(String, i32)) -> ClientError {
    let ClientError::Refused(failure) = error else { return error };
    let mut metadata = failure.metadata.clone();
    metadata.entry("topic".to_owned()).or_insert_with(|| topic.clone());
    metadata.entry("partition".to_owned()).or_insert_with(|| partition.to_string());
    let message = format!("{topic}/{partition}: {}", failure.message);
    ClientError::Refused(Box::new(Failure { message, metadata, ..*failure }))
}
