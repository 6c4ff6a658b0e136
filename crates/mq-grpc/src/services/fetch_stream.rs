//! FetchStream: pushes records of many partitions on one stream, as long as the client grants credit.
//!
//! Each stream has one task. Records cost credit, and wait while there is none. Errors cost nothing and do not wait.
//! After an error, the partition is not read until the client seeks it. The other partitions continue.

use super::consumer::{Consumer, PartitionRequest, format, partition_request};
use super::convert::{check_isolation, partition};
use super::cursor::{self, Cursor, RETRY_PAUSE, Stall, wait_for_any};
use super::response_stream::{self, until_stopped};
use crate::status::{rejection_status, unreadable};
use crate::transport::calls::Call;
use crate::transport::response_budget::{FollowedPartitions, ResponsePermit};
use futures::stream::{BoxStream, StreamExt};
use mq_broker::api::Error;
use mq_broker::{BrokerSession, OffsetSpec, TopicPartition};
use mq_proto::v1;
use mq_proto::v1::fetch_stream_request::Action;
use mq_types::{Offset, TopicId};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::{Status, Streaming};

/// Responses that may wait for the client to receive them.
const RESPONSES_WAITING_MAX_COUNT: usize = 2;
/// The memory for a response with an error, in bytes.
const ERROR_BYTES: usize = 2 << 10;
/// The longest wait for new records. Afterwards all partitions are checked again.
const WAIT: Duration = Duration::from_secs(5);

/// Identifies a partition of the stream: the topic, or its id where the client gives no name; and the partition's
/// number.
type Key = (String, Option<TopicId>, i64);

/// Reads one partition of the stream.
struct PartitionReader {
    asked: PartitionRequest,
    /// The client's number for the seek that added this partition; 0 if the stream began with it.
    correlation_id: i64,
    /// `None` until the start offset was found.
    cursor: Option<Cursor>,
    /// The client was told of an error. The partition is not read until the client seeks it.
    is_failed: bool,
    stall: Stall,
}

struct FetchStream {
    consumer: Consumer,
    call: Call,
    format: v1::BatchFormat,
    /// The credit that is left, in bytes; `None`: the client does not limit the stream.
    credit_bytes: Option<i64>,
    readers: BTreeMap<Key, PartitionReader>,
    /// Permits for as many partitions as the stream has had at the most.
    followed: FollowedPartitions,
    /// The partition whose records were sent last. The next pass begins after it, so that no partition starves the
    /// others.
    last_read: Option<Key>,
}

/// Serves one stream until the client cancels the call, or half-closes it and has no credit left.
pub(crate) fn serve(
    consumer: Consumer,
    requests: Streaming<v1::FetchStreamRequest>,
    call: Call,
) -> BoxStream<'static, Result<v1::FetchStreamResponse, Status>> {
    let stopping = consumer.stopping.clone();
    response_stream::stream_with_permits(RESPONSES_WAITING_MAX_COUNT, call.budget.clone(), |responses| {
        until_stopped(stopping, run(consumer, requests, call, responses))
    })
}

async fn run(
    consumer: Consumer,
    mut requests: Streaming<v1::FetchStreamRequest>,
    call: Call,
    responses: mpsc::Sender<(v1::FetchStreamResponse, ResponsePermit)>,
) -> Result<(), Status> {
    let broker = call.broker.clone();
    let first = requests
        .message()
        .await
        .map_err(|broken| unreadable(&broker, broken))?
        .and_then(|request| request.action);
    let Some(Action::Start(start)) = first else {
        let problem = "the first message of a FetchStream is `start`".to_owned();
        return Err(rejection_status(&broker, &Error::InvalidRequest { field: "action", problem }));
    };
    let mut stream =
        FetchStream::start(consumer, start, call).map_err(|error| rejection_status(&broker, &error))?;
    let mut open = true;
    loop {
        let pause = match stream.next_response().await {
            Next::Response(fetched, permit) => {
                let response = v1::FetchStreamResponse { fetched: Some(*fetched) };
                if responses.send((response, permit)).await.is_err() {
                    return Ok(()); // the client has gone
                }
                // First handle the requests that have arrived meanwhile. After a seek, records from the old offset are
                // useless to the client.
                while let Some(request) = ready(&broker, &mut requests, &mut open).await? {
                    stream.handle(request).map_err(|error| rejection_status(&broker, &error))?;
                }
                continue;
            }
            Next::Wait => None,
            Next::Retry => Some(RETRY_PAUSE),
        };
        if !open && !stream.has_credit() {
            return Ok(()); // the client has half-closed the stream, so it can grant no more credit
        }
        tokio::select! {
            request = requests.message(), if open => match request.map_err(|broken| unreadable(&broker, broken))? {
                Some(request) => stream.handle(request).map_err(|error| rejection_status(&broker, &error))?,
                None => open = false,
            },
            () = stream.wait(pause) => {}
        }
    }
}

/// The next request, if it has arrived already.
async fn ready(
    broker: &BrokerSession,
    requests: &mut Streaming<v1::FetchStreamRequest>,
    open: &mut bool,
) -> Result<Option<v1::FetchStreamRequest>, Status> {
    if !*open {
        return Ok(None);
    }
    match futures::poll!(requests.next()) {
        std::task::Poll::Pending => Ok(None),
        std::task::Poll::Ready(Some(request)) => {
            request.map(Some).map_err(|broken| unreadable(broker, broken))
        }
        std::task::Poll::Ready(None) => {
            *open = false;
            Ok(None)
        }
    }
}

/// The result of a pass over the partitions.
enum Next {
    Response(Box<v1::FetchedPartition>, ResponsePermit),
    Wait,
    Retry,
}

impl FetchStream {
    fn start(consumer: Consumer, start: v1::FetchStart, call: Call) -> Result<FetchStream, Error> {
        check_isolation(start.isolation_level)?;
        if start.credit_bytes < 0 {
            return Err(Error::InvalidRequest {
                field: "credit_bytes",
                problem: format!("{} is negative; give bytes, or 0 not to count", start.credit_bytes),
            });
        }
        let mut stream = FetchStream {
            consumer,
            call,
            format: format(start.format)?,
            credit_bytes: (start.credit_bytes > 0).then_some(start.credit_bytes),
            readers: BTreeMap::new(),
            followed: FollowedPartitions::default(),
            last_read: None,
        };
        stream.seek(start.partitions, 0)?;
        Ok(stream)
    }

    fn has_credit(&self) -> bool {
        self.credit_bytes.is_none_or(|credit| credit > 0)
    }

    /// Handles a request of the client.
    fn handle(&mut self, request: v1::FetchStreamRequest) -> Result<(), Error> {
        match request.action {
            Some(Action::Credit(credit)) if credit.bytes >= 0 => {
                self.credit_bytes = self.credit_bytes.map(|balance| balance.saturating_add(credit.bytes));
                Ok(())
            }
            Some(Action::Credit(credit)) => Err(Error::InvalidRequest {
                field: "credit.bytes",
                problem: format!("{} is negative; credit is only ever added", credit.bytes),
            }),
            Some(Action::Seek(seek)) if seek.correlation_id > 0 => {
                self.seek(seek.partitions, seek.correlation_id)
            }
            Some(Action::Seek(_)) => Err(Error::InvalidRequest {
                field: "seek.correlation_id",
                problem: "give a number above 0; responses carry it from then on".to_owned(),
            }),
            Some(Action::Remove(remove)) => self.remove(remove.partitions),
            Some(Action::Start(_)) => Err(Error::InvalidRequest {
                field: "action",
                problem: "`start` comes once; use `seek` to add or move partitions".to_owned(),
            }),
            None => Err(Error::Unimplemented { what: "this action of a FetchStream".to_owned() }),
        }
    }

    fn seek(&mut self, partitions: Vec<v1::FetchPartition>, correlation_id: i64) -> Result<(), Error> {
        let bytes_max = self.consumer.stream_bytes_max();
        for item in partitions {
            let asked = partition_request(item, bytes_max)?;
            let key = key(&asked.to);
            self.readers.insert(
                key,
                PartitionReader {
                    asked,
                    correlation_id,
                    cursor: None,
                    is_failed: false,
                    stall: Stall::default(),
                },
            );
            self.consumer.check_count(self.readers.len())?;
        }
        let more = self.readers.len().saturating_sub(self.followed.count());
        self.call.budget.follow(more, &mut self.followed)
    }

    fn remove(&mut self, partitions: Vec<v1::TopicPartition>) -> Result<(), Error> {
        for item in partitions {
            self.readers.remove(&key(&partition(Some(item))?));
        }
        Ok(())
    }

    /// Reads the partitions in turn, until one has a response that can be sent now.
    async fn next_response(&mut self) -> Next {
        let mut has_transient_error = false;
        let credit = self.has_credit();
        let ranges = match self.last_read.clone() {
            None => vec![(Bound::Unbounded, Bound::Unbounded)],
            Some(last) => vec![
                (Bound::Excluded(last.clone()), Bound::Unbounded),
                (Bound::Unbounded, Bound::Included(last)),
            ],
        };
        for range in ranges {
            for (key, reader) in self.readers.range_mut(range).filter(|(_, reader)| !reader.is_failed) {
                let read = reader.read(&self.call, self.format, credit).await;
                // To find the latest offset later would silently skip the records that are produced meanwhile.
                let would_skip = reader.cursor.is_none() && matches!(reader.asked.start, OffsetSpec::Latest);
                let is_hidden = !would_skip && reader.stall.hides(&read, Instant::now());
                let (mut response, permit) = match read {
                    Ok(None) => continue,
                    Ok(Some(response)) => response,
                    Err(_) if is_hidden => {
                        has_transient_error = true;
                        continue;
                    }
                    Err(error) => {
                        (reader.fail(&self.call.broker, &error), self.call.budget.acquire(ERROR_BYTES).await)
                    }
                };
                let cost = i32::try_from(cursor::payload_bytes(&response)).unwrap_or(i32::MAX);
                self.credit_bytes = self.credit_bytes.map(|balance| balance - i64::from(cost));
                response.credit_bytes = cost;
                response.correlation_id = reader.correlation_id;
                // After an error, the next pass begins where this one would have: after the partition whose records
                // were sent last. Otherwise that partition could come again before the others.
                if response.error.is_none() {
                    self.last_read = Some(key.clone());
                }
                return Next::Response(Box::new(response), permit);
            }
        }
        if has_transient_error { Next::Retry } else { Next::Wait }
    }

    /// Waits until a partition may have a response that can be sent, but not longer than `WAIT`. Without credit only
    /// errors can be sent, so new records do not end the wait.
    async fn wait(&self, pause: Option<Duration>) {
        if let Some(pause) = pause {
            return tokio::time::sleep(pause).await;
        }
        let credit = self.has_credit();
        let cursors = self
            .readers
            .values()
            .filter(|reader| !reader.is_failed)
            .filter_map(|reader| reader.cursor.as_ref());
        let after = |cursor: &Cursor| if credit { cursor.offset() } else { Offset(u64::MAX) };
        let partitions = cursors.map(|cursor| (&cursor.partition, after(cursor))).collect();
        wait_for_any(&self.call.broker, partitions, WAIT).await;
    }
}

impl PartitionReader {
    async fn read(
        &mut self,
        call: &Call,
        format: v1::BatchFormat,
        credit: bool,
    ) -> Result<Option<(v1::FetchedPartition, ResponsePermit)>, Error> {
        if self.cursor.is_none() {
            self.cursor = Some(Cursor::open(&call.broker, &self.asked.to, self.asked.start).await?);
        }
        let cursor = self.cursor.as_mut().expect("it was just set");
        if !credit {
            return cursor.check(&call.broker).await.map(|()| None);
        }
        if cursor.is_at_end(&call.broker) {
            return Ok(None);
        }
        let from = cursor.next;
        let read = cursor.read_with_permit(call, format, self.asked.bytes_max);
        let (response, permit) = read.await?;
        Ok((response.next_offset > from).then_some((response, permit)))
    }

    /// Marks the partition as failed, and returns the message that tells the client of the error.
    fn fail(&mut self, broker: &BrokerSession, error: &Error) -> v1::FetchedPartition {
        self.is_failed = true;
        let named = cursor::named_offset(self.asked.start);
        let next_offset = self.cursor.as_ref().map_or(named, |cursor| cursor.next);
        cursor::failed(broker, &self.asked.to, next_offset, error)
    }
}

fn key(to: &TopicPartition) -> Key {
    (to.topic.clone(), to.topic_id.filter(|_| to.topic.is_empty()), to.partition)
}

#[cfg(test)]
mod tests;
