//! A Kafka broker with one partition, `t/0`, for the logs that mq's own brokers never have: transactions, and gaps
//! wherever a test wants them. It serves the versions of Kafka 2.8.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};
use mq_kafka_wire::{
    ErrorCode, Frame, Records, Request, RequestHeader, Uuid, api_versions, describe_acls, describe_configs,
    describe_share_group_offsets as share_offsets, fetch, list_groups, list_offsets, metadata, offset_fetch,
    offset_for_leader_epoch as epochs, read_request, sasl_authenticate, sasl_handshake, write_response,
};
use mq_types::{
    Batch, Compression, Offset, Term,
    batch::{BatchBuilder, NewRecord, PREFIX_BYTES, ProducerIdentity},
    crc32c::crc32c,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

/// Attributes of batches.
pub(crate) const TRANSACTIONAL: u8 = 1 << 4;
pub(crate) const MARKER: u8 = TRANSACTIONAL | (1 << 5);

/// A batch with one record for each letter of `values`.
pub(crate) fn batch(base_offset: u64, values: &str) -> Batch {
    let mut builder = BatchBuilder::new();
    for value in values.as_bytes().chunks(1) {
        builder.push(&NewRecord { value: Some(value), ..Default::default() }).expect("it fits");
    }
    let mut batch = builder.finish(Compression::None);
    batch.stamp(Offset(base_offset), Term(1));
    batch
}

/// A batch of a producer, with these attributes.
pub(crate) fn batch_of(producer_id: i64, attributes: u8, base_offset: u64, values: &str) -> Batch {
    let mut batch = batch(base_offset, values);
    batch.set_producer(Some(ProducerIdentity { id: producer_id, epoch: 0, base_sequence: 0 }));
    let (mut prefix, mut rest) = (*batch.prefix(), batch.rest().to_vec());
    rest[1] |= attributes;
    prefix[PREFIX_BYTES - 4..].copy_from_slice(&crc32c(&rest).to_be_bytes());
    Batch::from_parts(prefix, rest.into()).expect("the header is well-formed")
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) topic_id: u8,
    pub(crate) log_start: i64,
    pub(crate) batches: Vec<Batch>,
    /// The producer, the first offset and the marker's offset of each aborted transaction.
    pub(crate) aborted: Vec<(i64, i64, i64)>,
    pub(crate) groups: Vec<(&'static str, i64)>,
    pub(crate) configs: Vec<(&'static str, &'static str)>,
    /// The first offset of a transaction that has not ended.
    pub(crate) open_from: Option<i64>,
    /// Where the epoch of the batches ends, if there is a later one.
    pub(crate) epoch_end: Option<i64>,
    /// An unclean election replaces the log just before the next fetch: these batches, and the end of the old epoch.
    pub(crate) election: Option<(Vec<Batch>, i64)>,
    /// How many more times the metadata show no coordinator, and no group is listed.
    pub(crate) leaderless_count: u32,
    /// The answer to the next fetch.
    pub(crate) fetch_error: ErrorCode,
    /// Whether the topic is deleted just before the next fetch.
    pub(crate) deletes_at_fetch: bool,
    pub(crate) is_deleted: bool,
    /// Whether connections are closed instead of answered.
    pub(crate) is_down: bool,
    pub(crate) acls: describe_acls::Response,
    /// The error of each of these groups as a whole, and of its offset in the topic.
    pub(crate) group_errors: Vec<(&'static str, ErrorCode, ErrorCode)>,
    /// The error of the topic in the metadata.
    pub(crate) topic_error: ErrorCode,
    pub(crate) configs_error: ErrorCode,
    /// The configs that the topic inherits from the cluster.
    pub(crate) default_configs: Vec<(&'static str, &'static str)>,
    /// The throttle time of every response that has one.
    pub(crate) throttle_time_ms: i32,
    /// A quota discards the records of a fetch that asks for more than this.
    pub(crate) quota_bytes: Option<i32>,
    pub(crate) seen: Seen,
}

/// What the mirror has sent.
#[derive(Default)]
pub(crate) struct Seen {
    /// The topics in requests for metadata and for the offsets of groups; `*` stands for all.
    pub(crate) topics: BTreeSet<String>,
    /// The key and the arrival of each request, except those that open a connection.
    pub(crate) requests: Vec<(i16, Instant)>,
    pub(crate) fetch_bytes: Vec<i32>,
    pub(crate) logins: Vec<Bytes>,
}

impl Seen {
    /// The shortest time between two requests.
    pub(crate) fn pause_min(&self) -> Option<Duration> {
        self.requests.windows(2).map(|pair| pair[1].1 - pair[0].1).min()
    }

    fn add_topics(&mut self, names: Option<impl Iterator<Item = String>>) {
        match names {
            Some(names) => self.topics.extend(names),
            None => self.topics.extend(["*".to_owned()]),
        }
    }
}

pub(crate) struct Kafka {
    state: Arc<Mutex<State>>,
    port: u16,
}

impl Kafka {
    pub(crate) async fn start(state: State) -> Kafka {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback is there");
        let port = listener.local_addr().expect("it is bound").port();
        let state = Arc::new(Mutex::new(state));
        let shared = Arc::clone(&state);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&shared), port));
            }
        });
        Kafka { state, port }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the broker has not panicked")
    }

    /// The command that mirrors this broker.
    pub(crate) fn mirror(&self, options: &str) -> String {
        format!("mirror --from kafka://127.0.0.1:{} {options}", self.port)
    }
}

async fn serve(mut stream: TcpStream, state: Arc<Mutex<State>>, port: u16) -> std::io::Result<()> {
    loop {
        let mut request = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut request).await?;
        if state.lock().expect("the test has not panicked").is_down {
            return Ok(());
        }
        let mut response = state.lock().expect("the test has not panicked").answer(request.into(), port);
        stream.write_all_buf(&mut response).await?;
    }
}

fn respond<R: Request>(header: &RequestHeader, rest: Bytes, answer: impl FnOnce(R) -> R::Response) -> Frame {
    let request = read_request::<R>(header.version, rest, 100).expect("the request is well-formed");
    write_response::<R>(header.version, header.correlation_id, &answer(request))
}

impl State {
    fn answer(&mut self, mut frame: Bytes, port: u16) -> Frame {
        let header = RequestHeader::read(&mut frame).expect("the header is well-formed");
        if ![api_versions::KEY, sasl_handshake::KEY, sasl_authenticate::KEY].contains(&header.key) {
            self.seen.requests.push((header.key, Instant::now()));
        }
        let throttle_time_ms = self.throttle_time_ms;
        match header.key {
            api_versions::KEY => respond(&header, frame, |_: api_versions::Request| versions()),
            sasl_handshake::KEY => respond(&header, frame, |_: sasl_handshake::Request| Default::default()),
            sasl_authenticate::KEY => respond(&header, frame, |request: sasl_authenticate::Request| {
                self.seen.logins.push(request.auth_bytes);
                // As some compatible servers answer.
                sasl_authenticate::Response { auth_bytes: None, ..Default::default() }
            }),
            metadata::KEY => respond(&header, frame, |request: metadata::Request| {
                self.seen
                    .add_topics(request.topics.map(|topics| topics.into_iter().filter_map(|it| it.name)));
                self.metadata(port)
            }),
            describe_configs::KEY => {
                respond(&header, frame, |_: describe_configs::Request| self.describe_configs())
            }
            describe_acls::KEY => respond(&header, frame, |_: describe_acls::Request| {
                describe_acls::Response { throttle_time_ms, ..self.acls.clone() }
            }),
            list_offsets::KEY => {
                respond(&header, frame, |request: list_offsets::Request| self.list_offsets(&request))
            }
            fetch::KEY => respond(&header, frame, |request: fetch::Request| self.fetch(&request)),
            list_groups::KEY => respond(&header, frame, |_: list_groups::Request| self.list_groups()),
            offset_fetch::KEY => {
                respond(&header, frame, |request: offset_fetch::Request| self.offset_fetch(&request))
            }
            share_offsets::KEY => respond(&header, frame, |_: share_offsets::Request| self.share_offsets()),
            epochs::KEY => respond(&header, frame, |_: epochs::Request| {
                let partitions = vec![epochs::EpochEndOffset {
                    end_offset: self.epoch_end.unwrap_or(self.end()),
                    ..Default::default()
                }];
                let topics = vec![epochs::OffsetForLeaderTopicResult { topic: "t".to_owned(), partitions }];
                epochs::Response { topics, throttle_time_ms }
            }),
            key => panic!("the mirror has no use for API {key}"),
        }
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(self.log_start, |last| last.end_offset().as_i64())
    }

    fn metadata(&mut self, port: u16) -> metadata::Response {
        self.leaderless_count = self.leaderless_count.saturating_sub(1);
        let leader_id = |is_internal| if is_internal && self.leaderless_count > 0 { -1 } else { 0 };
        let topic = |name: &str, is_internal: bool| metadata::MetadataResponseTopic {
            name: Some(name.to_owned()),
            topic_id: Uuid([self.topic_id; 16]),
            is_internal,
            partitions: vec![metadata::MetadataResponsePartition {
                leader_id: leader_id(is_internal),
                ..Default::default()
            }],
            ..Default::default()
        };
        let broker = metadata::MetadataResponseBroker {
            host: "127.0.0.1".to_owned(),
            port: port.into(),
            ..Default::default()
        };
        let mut topics = vec![topic("t", false), topic("__consumer_offsets", true)];
        topics.retain(|topic| topic.is_internal || !self.is_deleted);
        if self.topic_error != ErrorCode::NONE {
            let name = Some("t".to_owned());
            topics[0] =
                metadata::MetadataResponseTopic { name, error_code: self.topic_error, ..Default::default() };
        }
        metadata::Response {
            brokers: vec![broker],
            topics,
            throttle_time_ms: self.throttle_time_ms,
            ..Default::default()
        }
    }

    fn describe_configs(&self) -> describe_configs::Response {
        let config =
            |&(name, value): &(&str, &str), config_source| describe_configs::DescribeConfigsResourceResult {
                name: name.to_owned(),
                value: Some(value.to_owned()),
                config_source,
                ..Default::default()
            };
        let own = self.configs.iter().map(|pair| config(pair, 1));
        let result = describe_configs::DescribeConfigsResult {
            resource_name: "t".to_owned(),
            error_code: self.configs_error,
            configs: own.chain(self.default_configs.iter().map(|pair| config(pair, 5))).collect(),
            ..Default::default()
        };
        describe_configs::Response { results: vec![result], throttle_time_ms: self.throttle_time_ms }
    }

    fn list_offsets(&self, request: &list_offsets::Request) -> list_offsets::Response {
        let end = self.open_from.filter(|_| request.isolation_level == 1).unwrap_or(self.end());
        let offset = if request.topics[0].partitions[0].timestamp == -2 { self.log_start } else { end };
        let partitions = vec![list_offsets::ListOffsetsPartitionResponse { offset, ..Default::default() }];
        let topic = list_offsets::ListOffsetsTopicResponse { name: "t".to_owned(), partitions };
        list_offsets::Response { topics: vec![topic], throttle_time_ms: self.throttle_time_ms }
    }

    /// Answers with two batches and half of the third.
    fn fetch(&mut self, request: &fetch::Request) -> fetch::Response {
        assert_eq!(request.isolation_level, 1);
        self.seen.fetch_bytes.push(request.max_bytes);
        if self.quota_bytes.is_some_and(|quota_bytes| request.max_bytes > quota_bytes) {
            return fetch::Response { throttle_time_ms: self.throttle_time_ms, ..Default::default() };
        }
        if let Some((batches, epoch_end)) = self.election.take() {
            self.batches = batches;
            self.epoch_end = Some(epoch_end);
        }
        let offset = request.topics[0].partitions[0].fetch_offset;
        let mut bytes = BytesMut::new();
        let unread = self.batches.iter().filter(|batch| batch.end_offset().as_i64() > offset);
        for (batch, divisor) in unread.zip([1, 1, 2]) {
            bytes.extend_from_slice(&batch.to_bytes()[..batch.len_bytes() / divisor]);
        }
        let aborted = self.aborted.iter().filter(|&&(_, _, marker)| marker >= offset);
        let aborted = aborted
            .map(|&(producer_id, first_offset, _)| fetch::AbortedTransaction { producer_id, first_offset });
        let mut found = fetch::PartitionData {
            aborted_transactions: Some(aborted.collect()),
            records: Some(Records(vec![bytes.freeze()])),
            error_code: std::mem::take(&mut self.fetch_error),
            ..Default::default()
        };
        if offset < self.log_start {
            found.error_code = ErrorCode::OFFSET_OUT_OF_RANGE;
        }
        if self.deletes_at_fetch {
            self.is_deleted = true;
            found.error_code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        }
        let topic = fetch::FetchableTopicResponse {
            topic: "t".to_owned(),
            partitions: vec![found],
            ..Default::default()
        };
        fetch::Response {
            responses: vec![topic],
            throttle_time_ms: self.throttle_time_ms,
            ..Default::default()
        }
    }

    fn list_groups(&self) -> list_groups::Response {
        let groups = self.groups.iter().filter(|_| self.leaderless_count == 0).map(|&(group, _)| {
            let protocol_type = if group == "shared" { "share" } else { "consumer" }.to_owned();
            list_groups::ListedGroup { group_id: group.to_owned(), protocol_type, ..Default::default() }
        });
        list_groups::Response {
            groups: groups.collect(),
            throttle_time_ms: self.throttle_time_ms,
            ..Default::default()
        }
    }

    /// The position of the group "shared".
    fn share_offsets(&self) -> share_offsets::Response {
        let start_offset =
            self.groups.iter().find(|(group, _)| *group == "shared").map_or(-1, |found| found.1);
        let errors = self.group_errors.iter().find(|(group, ..)| *group == "shared");
        let partitions = vec![share_offsets::ResponsePartition { start_offset, ..Default::default() }];
        let topic =
            share_offsets::ResponseTopic { topic_name: "t".to_owned(), partitions, ..Default::default() };
        let group = share_offsets::ResponseGroup {
            topics: vec![topic],
            error_code: errors.copied().unwrap_or_default().1,
            ..Default::default()
        };
        share_offsets::Response { groups: vec![group], ..Default::default() }
    }

    fn offset_fetch(&mut self, request: &offset_fetch::Request) -> offset_fetch::Response {
        self.seen.add_topics(request.topics.as_ref().map(|topics| topics.iter().map(|it| it.name.clone())));
        let errors = self.group_errors.iter().find(|(group, ..)| request.group_id == *group);
        let (_, error_code, partition_error) = errors.copied().unwrap_or_default();
        let found = self.groups.iter().filter(|&&(group, _)| request.group_id == group);
        let partitions = found.map(|&(_, committed_offset)| offset_fetch::OffsetFetchResponsePartition {
            committed_offset,
            error_code: partition_error,
            metadata: Some(if request.group_id.starts_with("noting") { "note" } else { "" }.to_owned()),
            ..Default::default()
        });
        let topic =
            offset_fetch::OffsetFetchResponseTopic { name: "t".to_owned(), partitions: partitions.collect() };
        offset_fetch::Response {
            topics: vec![topic],
            error_code,
            throttle_time_ms: self.throttle_time_ms,
            ..Default::default()
        }
    }
}

fn versions() -> api_versions::Response {
    let served = [
        (metadata::KEY, 11),
        (describe_configs::KEY, 4),
        (list_offsets::KEY, 6),
        (fetch::KEY, 12),
        (list_groups::KEY, 4),
        (offset_fetch::KEY, 7),
        (epochs::KEY, 4),
        (share_offsets::KEY, 0),
        (describe_acls::KEY, 3),
        (sasl_handshake::KEY, 1),
        (sasl_authenticate::KEY, 2),
    ];
    let api_keys = served.map(|(api_key, max_version)| api_versions::ApiVersion {
        api_key,
        min_version: 0,
        max_version,
    });
    api_versions::Response { api_keys: api_keys.to_vec(), ..Default::default() }
}
