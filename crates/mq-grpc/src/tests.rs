//! What unit tests share: a broker without a server, and bodies that arrive in given pieces.

use crate::call::{Call, Shared};
use bytes::Bytes;
use futures::FutureExt;
use http_body::{Body, Frame, SizeHint};
use mq_broker::api::Acks;
use mq_broker::controller::Request;
use mq_broker::memory::{MemoryPool, Purpose};
use mq_broker::responses::ResponseShare;
use mq_broker::{Broker, BrokerSession, Produce, Session, TopicPartition, WhenFull};
use mq_port::{CallBudget, Connection, FollowLimit, Limits};
use mq_proto::v1;
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::{BrokerId, Compression};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tempfile::TempDir;
use tonic::Status;

/// Longer than any test takes.
pub(crate) const LONG: Duration = Duration::from_secs(60);

pub(crate) fn session() -> Session {
    Session::anonymous(([127, 0, 0, 1], 9).into(), "test")
}

/// The only partition of a [`Local`] broker.
pub(crate) fn orders() -> TopicPartition {
    TopicPartition { topic: "orders".to_owned(), partition: 0, topic_id: None }
}

pub(crate) fn from(offset: i64) -> v1::FetchPartition {
    v1::FetchPartition {
        topic_partition: Some(v1::TopicPartition { topic: "orders".to_owned(), ..Default::default() }),
        start: Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(offset)) }),
        ..Default::default()
    }
}

/// A broker with the topic "orders", whose batches may have 10,000 bytes.
pub(crate) struct Local {
    pub(crate) session: BrokerSession,
    broker: Broker,
    _directory: TempDir,
}

impl Local {
    pub(crate) async fn start() -> Local {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = mq_broker::Options {
            shards: 1,
            preallocate_step_bytes: 1 << 20,
            limits: mq_broker::Limits {
                disk_ballast_bytes: 1 << 20,
                leaders_wait_ms: 60_000,
                ..Default::default()
            },
            fatal: Arc::new(|error| panic!("{error}")),
            ..mq_broker::Options::new(directory.path(), BrokerId(1))
        };
        let broker = Broker::start(options).await.expect("the broker starts");
        let session = broker.with_session(session());
        let create = Request::CreateTopic {
            name: orders().topic,
            topic_id: session.new_topic_id(),
            partition_count: Some(1),
            replication_factor: None,
            configs: [("max.message.bytes".to_owned(), "10000".to_owned())].into(),
            validate_only: false,
        };
        session.change_metadata(create).await.expect("the topic is created");
        Local { session, broker, _directory: directory }
    }

    /// Appends one batch that has this record so many times.
    pub(crate) async fn append(&self, record: &NewRecord<'_>, count: usize, compression: Compression) {
        let mut builder = BatchBuilder::new();
        for _ in 0..count {
            builder.push(record).expect("it fits");
        }
        let batch = builder.finish(compression);
        let produce =
            Produce { to: orders(), batch, acks: Acks::Majority, expected_next_offset: None, timeout: LONG };
        let accepted = self.session.produce(produce, WhenFull::Wait).await.expect("it is accepted");
        accepted.outcome().await.expect("it is appended");
    }

    /// A call on a new connection, whose responses may take a million bytes.
    pub(crate) fn call(&self) -> (Call, Arc<Connection>) {
        let connection = Arc::new(Connection::new(session(), responses(1_000_000), 0));
        let budget = CallBudget::new(&FollowLimit::new(0), Arc::clone(&connection));
        let shared = Arc::new(Shared::new(Limits::default(), &MemoryPool::default()));
        (Call { broker: self.session.clone(), budget, shared, flags: Default::default() }, connection)
    }

    pub(crate) fn call_with(&self, limits: Limits) -> Call {
        Call { shared: Arc::new(Shared::new(limits, &MemoryPool::default())), ..self.call().0 }
    }

    pub(crate) async fn stop(self) {
        self.broker.stop(LONG).await.expect("the broker stops");
    }
}

pub(crate) fn responses(share_bytes: usize) -> Arc<ResponseShare> {
    let budget = MemoryPool::default().budget(Purpose::Responses, 8 * share_bytes);
    ResponseShare::new(session(), budget, share_bytes, &Arc::default())
}

pub(crate) fn with_value(value: &[u8]) -> NewRecord<'_> {
    NewRecord { value: Some(value), ..NewRecord::default() }
}

/// A message behind gRPC's prefix of five bytes.
pub(crate) fn framed(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

struct Pieces(VecDeque<Bytes>);

impl Body for Pieces {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(self.0.pop_front().map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.iter().map(|piece| piece.len() as u64).sum())
    }
}

/// A body of this data, in pieces of `piece_bytes`.
pub(crate) fn body_of(data: &[u8], piece_bytes: usize) -> tonic::body::Body {
    tonic::body::Body::new(Pieces(data.chunks(piece_bytes).map(Bytes::copy_from_slice).collect()))
}

/// The next piece of a body; `None` if the body waits or has ended.
pub(crate) fn next_data(body: &mut tonic::body::Body) -> Option<Result<Bytes, Status>> {
    let frame = std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context));
    // Otherwise tokio makes a task that has not yielded for long wait even for a permit that is free.
    let frame = tokio::task::unconstrained(frame).now_or_never()??;
    Some(frame.map(|frame| frame.into_data().expect("there are no trailers")))
}
