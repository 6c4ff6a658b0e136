//! Appends the records of a request that has the header `Idempotency-Key`, or is atomic.

use crate::Request;
use crate::refusal::Refusal;
use http::{HeaderName, HeaderValue};
use mq_grpc::Services;
use mq_notation::json_record::Line;
use mq_proto::v1;
use mq_proto::v1::producer_service_client::ProducerServiceClient;

/// The header of a response that says whether an earlier request had its key.
const REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// How the records of a request are stored once.
pub(crate) struct Keyed {
    key: String,
    is_atomic: bool,
}

/// The partition and the offset of each record.
pub(crate) struct Places {
    pub(crate) places: Vec<(i32, i64)>,
    pub(crate) header: (HeaderName, HeaderValue),
}

impl Keyed {
    /// `None`: the request is a plain one.
    pub(crate) fn of(request: &Request, is_atomic: bool) -> Result<Option<Keyed>, Refusal> {
        let key = mq_grpc::header_key(request.headers())?;
        Ok(match (key.is_empty(), is_atomic) {
            (true, false) => None,
            (true, true) => Some(Keyed { key: uuid::Uuid::new_v4().to_string(), is_atomic }),
            (false, _) => Some(Keyed { key, is_atomic }),
        })
    }

    pub(crate) async fn append(
        self,
        services: &Services,
        topic: String,
        lines: Vec<Line>,
    ) -> Result<Places, Refusal> {
        let mut write = v1::TopicRecords { topic, ..Default::default() };
        if lines.iter().any(|line| line.partition.is_some()) {
            write.partitions = lines.iter().map(|line| line.partition.unwrap_or(-1)).collect();
        }
        write.records = lines.into_iter().map(|line| line.record).collect();

        let mut client = ProducerServiceClient::new(services.clone()).max_decoding_message_size(usize::MAX);
        if self.is_atomic {
            let mut request = v1::ProduceAtomicRequest { idempotency_key: self.key, ..Default::default() };
            request.writes.push(write);
            let response = client.produce_atomic(request).await?.into_inner();
            return Ok(Places::new(response.partitions, response.offsets, response.is_repeat));
        }

        let request = v1::ProduceOnceRequest {
            idempotency_key: self.key,
            topic: write.topic,
            records: write.records,
            partitions: write.partitions,
            ..Default::default()
        };
        let response = client.produce_once(request).await?.into_inner();
        Ok(Places::new(response.partitions, response.offsets, response.is_repeat))
    }
}

impl Places {
    fn new(partitions: Vec<i32>, offsets: Vec<i64>, is_repeat: bool) -> Places {
        let replayed = HeaderValue::from_static(if is_repeat { "true" } else { "false" });
        Places { places: partitions.into_iter().zip(offsets).collect(), header: (REPLAYED, replayed) }
    }
}
