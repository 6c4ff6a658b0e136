//! Reads many partitions over one stream. The broker sends records as long as it has credit. After a lost connection,
//! the reader opens a new stream and continues where it was.
//!
//! A reader names topics by their ids. When a topic is deleted, reading its partitions fails, even if another topic
//! gets the same name: offsets of the deleted topic mean nothing in the new one.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use mq_proto::v1::{
    Anchor, BatchFormat, Credit, FetchPartition, FetchRequest, FetchResponse, FetchStart, FetchStreamRequest,
    FetchStreamResponse, FetchedPartition, IsolationLevel, OffsetSpec, PartitionOffsetSpec, ReadRequest,
    ReadResponse, Remove, Seek, Topic, TopicPartition, fetch_stream_request::Action, offset_spec::Spec,
};
use tokio::{
    sync::{Notify, mpsc},
    time::Instant,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use crate::{
    client::Client,
    error::{ClientError, Failure},
    metadata::{TopicMetadata, TopicWatch},
};

/// The most actions (credit, seeks) that wait to be sent. If a broker does not receive them, the reader opens a new
/// stream.
const ACTIONS_MAX: usize = 1_024;
/// The least pause before a partition or a stream is tried again after a retriable error.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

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
    /// How long the reader tries to reconnect after its connection was lost.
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
    /// Topics whose new partitions are read too.
    followed: Vec<Followed>,
    /// Notified when a followed topic has changed.
    topic_changed: Arc<Notify>,
    stream: Option<Stream>,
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

#[derive(Debug)]
struct Stream {
    actions: mpsc::Sender<FetchStreamRequest>,
    responses: Streaming<FetchStreamResponse>,
    endpoint: Arc<str>,
}

impl Client {
    /// Reads decoded records, until `stop` or until the stream is dropped. This is the simplest way to read. The stream
    /// ends with the first error.
    pub async fn read(&self, request: ReadRequest) -> Result<Streaming<ReadResponse>, ClientError> {
        let connection = self.connection();
        let response = connection.consumer().read(request).await;
        response
            .map(tonic::Response::into_inner)
            .map_err(|status| ClientError::from_status(&connection.endpoint, &status, Duration::ZERO))
    }

    /// Reads records of many partitions once (long poll).
    pub async fn fetch(&self, request: FetchRequest) -> Result<FetchResponse, ClientError> {
        self.call(request, |c, r| async move { c.consumer().fetch(r).await }).await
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
            followed: Vec::new(),
            topic_changed: Arc::new(Notify::new()),
            stream: None,
            opened_at: Instant::now(),
            paused: BTreeSet::new(),
            next_correlation: 1,
            credit_to_return_bytes: 0,
        };
        reader.set_starts(partitions).await?;
        reader.open().await?;
        Ok(reader)
    }
}

impl Reader {
    /// The next response with records or with a new `next_offset`. After an error of one partition, call again to read
    /// the others, and use [`Reader::seek`] to read the failed one again. The future can be dropped at any time.
    pub async fn next(&mut self) -> Result<FetchedPartition, ClientError> {
        loop {
            if self.stream.is_none() {
                self.reconnect().await?;
            }
            self.return_credit();
            self.resume_paused();
            self.add_new_partitions();
            let wake_at = self.paused.first().map(|&(instant, _)| instant);
            let Some(Stream { responses, endpoint, .. }) = &mut self.stream else { continue };
            let response = tokio::select! {
                response = responses.message() => response,
                () = sleep_until(wake_at) => continue,
                () = self.topic_changed.notified() => continue,
            };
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
                    let error = ClientError::from_status(endpoint, &status, Duration::ZERO);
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
        let metadata = TopicMetadata { partition_count: topic.partition_count, message_bytes_max: None };
        let changed = Arc::clone(&self.topic_changed);
        self.followed.push(Followed {
            name: topic.name.clone(),
            topic_id: topic.topic_id.clone(),
            partition_count: topic.partition_count,
            watch: TopicWatch::begin(self.client.clone(), topic, metadata, changed),
        });
    }

    /// Stops reading one partition.
    pub fn remove(&mut self, topic: &str, partition: i32) {
        let key = (topic.to_owned(), partition);
        self.paused.retain(|(_, paused)| *paused != key);
        if let Some(state) = self.partitions.remove(&key) {
            self.send_action(Action::Remove(Remove { partitions: vec![state.topic_partition] }));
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
            for (spec, found) in asked.iter().zip(self.client.list_offsets(asked.clone()).await?) {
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
    /// its id is used, otherwise that of the topic that has the name now.
    async fn identify_topics(&self, specs: &mut [PartitionOffsetSpec]) -> Result<(), ClientError> {
        let read = self.partitions.values().map(|state| &state.topic_partition);
        let mut ids: BTreeMap<String, Bytes> =
            read.map(|named| (named.topic.clone(), named.topic_id.clone())).collect();
        let named = specs.iter_mut().filter_map(|spec| spec.topic_partition.as_mut());
        for named in named.filter(|named| named.topic_id.is_empty()) {
            if !ids.contains_key(&named.topic) {
                let topic = self.client.describe_topic(&named.topic).await?;
                ids.insert(named.topic.clone(), topic.topic_id);
            }
            named.topic_id.clone_from(&ids[&named.topic]);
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
            if !error.retriable() {
                return Some(Err(with_partition(error, &key)));
            }
            self.paused.insert((Instant::now() + error.retry_after().max(RETRY_PAUSE), key));
            return None;
        }
        if state.next_offset.is_none_or(|next_offset| fetched.next_offset > next_offset) {
            state.next_offset = Some(fetched.next_offset);
            state.leader_epoch = fetched.leader_epoch;
        }
        Some(Ok(fetched))
    }

    async fn open(&mut self) -> Result<(), ClientError> {
        let connection = self.client.bulk_connection().await?;
        let (actions, queue) = mpsc::channel(ACTIONS_MAX);
        let start = Action::Start(FetchStart {
            partitions: self.partitions.values().map(PartitionState::to_fetch).collect(),
            credit_bytes: self.options.credit_bytes,
            format: self.options.format.into(),
            isolation_level: self.options.isolation_level.into(),
        });
        let first = FetchStreamRequest { action: Some(start) };
        actions.try_send(first).expect("the queue is new and has room");
        for state in self.partitions.values_mut() {
            state.seek = 0; // the new stream has seen no seek yet
        }
        self.paused.clear();
        self.credit_to_return_bytes = 0;
        let endpoint = Arc::clone(&connection.endpoint);
        let opened = connection.consumer().fetch_stream(Request::new(ReceiverStream::new(queue))).await;
        let responses = opened
            .map_err(|status| ClientError::from_status(&endpoint, &status, Duration::ZERO))?
            .into_inner();
        self.stream = Some(Stream { actions, responses, endpoint });
        self.opened_at = Instant::now();
        Ok(())
    }

    /// Opens a new stream that continues where the last one ended. Tries for `reconnect_timeout`.
    async fn reconnect(&mut self) -> Result<(), ClientError> {
        tokio::time::sleep_until(self.opened_at + RETRY_PAUSE).await;
        let deadline = Instant::now() + self.options.reconnect_timeout;
        loop {
            let Err(error) = self.open().await else { return Ok(()) };
            let for_good = error.failure().is_some_and(|failure| !failure.retriable);
            if for_good || Instant::now() >= deadline {
                return Err(error);
            }
            tokio::time::sleep(error.retry_after().max(RETRY_PAUSE)).await;
        }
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
fn with_partition(error: ClientError, (topic, partition): &(String, i32)) -> ClientError {
    let ClientError::Refused(failure) = error else { return error };
    let mut metadata = failure.metadata.clone();
    metadata.entry("topic".to_owned()).or_insert_with(|| topic.clone());
    metadata.entry("partition".to_owned()).or_insert_with(|| partition.to_string());
    let message = format!("{topic}/{partition}: {}", failure.message);
    ClientError::Refused(Box::new(Failure { message, metadata, ..*failure }))
}

async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
