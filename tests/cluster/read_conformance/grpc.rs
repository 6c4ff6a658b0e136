//! The clients of the gRPC calls.

use super::reader::{End, Ended, Output};
use super::scene::{PASSWORD, TOPIC, Target};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::{StreamExt, stream};
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::group_service_client::GroupServiceClient;
use mq_proto::v1::search_service_client::SearchServiceClient;
use mq_proto::v1::{self, consume_request, consume_response, fetch_stream_request, offset_spec::Spec};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

impl From<Status> for End {
    fn from(status: Status) -> End {
        End::of(
            status.metadata().get("mq-reason").and_then(|it| it.to_str().ok()).unwrap_or(status.message()),
        )
    }
}

pub(super) fn authorization() -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("ada:{PASSWORD}")))
}

fn as_user<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", authorization().parse().expect("it is ASCII"));
    request
}

fn channel(target: Target) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{}", target.grpc)).expect("it is a URI");
    endpoint.initial_stream_window_size(256 << 10).connect_lazy()
}

fn at(offset: i64) -> Option<v1::OffsetSpec> {
    Some(v1::OffsetSpec { spec: Some(Spec::Offset(offset)) })
}

fn beginning() -> v1::FetchPartition {
    let topic_partition = Some(v1::TopicPartition { topic: TOPIC.to_owned(), ..Default::default() });
    v1::FetchPartition { topic_partition, start: at(0), ..Default::default() }
}

async fn next<T>(responses: &mut Streaming<T>) -> Result<T, End> {
    responses.message().await?.ok_or(End::Closed)
}

/// Emits the records, and returns the position after them. `None` after a transient error.
async fn emit(fetched: v1::FetchedPartition, output: &Output) -> Result<Option<v1::FetchPartition>, End> {
    if let Some(error) = fetched.error {
        return End::of(error.reason().as_str_name()).retry().await.map(|()| None);
    }
    for record in &fetched.records {
        output.emit(record.value()).await;
    }
    let v1::FetchedPartition { topic_partition, next_offset, leader_epoch, .. } = fetched;
    Ok(Some(v1::FetchPartition { topic_partition, start: at(next_offset), leader_epoch, max_bytes: 0 }))
}

pub(super) async fn read(target: Target, output: Output) -> Ended {
    let mut client = ConsumerServiceClient::new(channel(target));
    let mut request = v1::ReadRequest { topic: TOPIC.to_owned(), ..Default::default() };
    loop {
        let mut responses = client.read(as_user(request.clone())).await?.into_inner();
        loop {
            let response = match next(&mut responses).await {
                Err(End::Unavailable) if target.resumes_by_offset => break,
                response => response?,
            };
            request.start = at(response.next_offset);
            for record in &response.records {
                output.emit(record.value()).await;
            }
        }
    }
}

pub(super) async fn fetch(target: Target, output: Output) -> Ended {
    let mut client = ConsumerServiceClient::new(channel(target));
    let mut position = beginning();
    loop {
        let request = v1::FetchRequest { partitions: vec![position.clone()], ..Default::default() };
        for fetched in client.fetch(as_user(request)).await?.into_inner().partitions {
            position = emit(fetched, &output).await?.unwrap_or(position);
        }
    }
}

pub(super) async fn fetch_stream(target: Target, output: Output) -> Ended {
    let mut client = ConsumerServiceClient::new(channel(target));
    let mut position = beginning();
    loop {
        let start = v1::FetchStart { partitions: vec![position.clone()], ..Default::default() };
        let request = v1::FetchStreamRequest { action: Some(fetch_stream_request::Action::Start(start)) };
        let mut responses = client.fetch_stream(as_user(stream::iter([request]))).await?.into_inner();
        while let Some(after) = emit(next(&mut responses).await?.fetched.expect("it is set"), &output).await?
        {
            position = after;
        }
    }
}

pub(super) async fn consume(target: Target, output: Output) -> Ended {
    let subscribe = v1::Subscribe {
        group: "members".to_owned(),
        topics: vec![TOPIC.to_owned()],
        start: Some(v1::OffsetSpec { spec: Some(Spec::Anchor(v1::Anchor::Earliest.into())) }),
        session_timeout_ms: 120_000,
        ..Default::default()
    };
    let request = v1::ConsumeRequest { action: Some(consume_request::Action::Subscribe(subscribe)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut responses =
        GroupServiceClient::new(channel(target)).consume(as_user(requests)).await?.into_inner();
    loop {
        match next(&mut responses).await?.event {
            Some(consume_response::Event::Fetched(fetched)) => drop(emit(fetched, &output).await?),
            Some(consume_response::Event::OffsetReset(_)) => return Err(End::OutOfRange),
            _ => {}
        }
    }
}

/// Reads in pages without resume tokens, as clients before 0.14 do. The HTTP readers are searches with tokens.
pub(super) async fn search(target: Target, output: Output) -> Ended {
    let mut client = SearchServiceClient::new(channel(target));
    let mut query =
        v1::SearchRequest { topic: TOPIC.to_owned(), follow: true, max_matches: 2, ..Default::default() };
    loop {
        let page = async {
            let mut responses = client.search(as_user(query.clone())).await?.into_inner();
            while let Some(response) = responses.message().await? {
                query.topic_id = response.topic_id;
                query.resume = response.remaining;
                for record in response.matches.iter().flat_map(|found| &found.record) {
                    output.emit(record.value()).await;
                }
            }
            Ok::<(), End>(())
        };
        if let Err(end) = page.await {
            end.retry().await?;
        }
    }
}
