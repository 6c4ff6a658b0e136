//! Read: decoded records from a start offset on, from one or all partitions of a topic. The simplest way to read.
//!
//! Each call has one task. Only HTTP/2 flow control limits what is sent, so at most a few responses wait for the
//! client.

use super::convert::{offset_spec, topic_name};
use super::cursor::PartitionEncoder;
use super::response_stream::{Responses, stream_with_permits, until_stopped};
use crate::call::Call;
use crate::status::{Answer, counted};
use mq_broker::api::{Error, invalid};
use mq_broker::reader::{CutCheck, OnError, PartitionRequest, Reader, Response};
use mq_broker::{OffsetSpec, TopicPartition};
use mq_port::{FollowedPartitions, ResponsePermit};
use mq_proto::v1;
use mq_types::{Index, TopicId};
use std::collections::BTreeSet;
use tokio::sync::mpsc;

/// A Read call.
struct ReadCall {
    call: Call,
    topic: String,
    topic_id: TopicId,
    /// Partitions that are created later are read too. False if the call has a stop, because stop offsets are
    /// determined when the call begins.
    adds_new_partitions: bool,
    reader: Reader,
    /// Permits for the partitions that are read.
    followed: FollowedPartitions,
    /// The metadata's revision when the topic was last checked.
    seen: Index,
}

/// Starts a Read call. An invalid request fails here, before the stream begins.
pub(super) async fn read(call: &Call, request: v1::ReadRequest) -> Answer<Responses<v1::ReadResponse>> {
    let call = call.clone().with_isolation(request.isolation_level)?;
    let (topic, start, stop) = parse(&call, &request)?;
    let chosen: BTreeSet<i64> = request.partitions.into_iter().map(i64::from).collect();
    let first = chosen.first().copied().unwrap_or(0);
    let seen = call.broker.revision();
    let to = TopicPartition { topic: topic.clone(), partition: first, topic_id: None };
    let resolved = call.broker.resolve(&to).map_err(counted)?.topic;
    let adds_new_partitions = chosen.is_empty() && stop.is_none();
    let mut read = ReadCall {
        call: call.clone(),
        topic,
        topic_id: resolved.id,
        adds_new_partitions,
        reader: Reader::new(&call.broker, &call.budget, OnError::Report),
        followed: FollowedPartitions::default(),
        seen,
    };
    let partitions = if chosen.is_empty() { (0..resolved.partitions.len() as i64).collect() } else { chosen };
    for partition in partitions {
        read.add(partition, start)?;
    }
    read.reader.stop = stop;
    read.reader.open(&call.broker).await.map_err(counted)?;
    Ok(stream_with_permits(&call, |responses| until_stopped(call.clone(), read.run(responses))))
}

/// Checks a request, and returns its topic, start and stop.
fn parse(call: &Call, request: &v1::ReadRequest) -> Result<(String, OffsetSpec, Option<OffsetSpec>), Error> {
    let start = request.start.map_or(Ok(OffsetSpec::Earliest), |start| offset_spec(Some(start)))?;
    let stop = request.stop.map(|stop| offset_spec(Some(stop))).transpose()?;
    if let Some(OffsetSpec::Offset(stop @ ..0)) = stop {
        let problem = format!("{stop} is not an offset; omit it to read indefinitely");
        return Err(invalid("stop", problem));
    }
    if !request.partitions.is_empty() {
        call.check_count(request.partitions.len())?;
    }
    Ok((topic_name(request.topic.clone())?, start, stop))
}

impl ReadCall {
    fn add(&mut self, partition: i64, start: OffsetSpec) -> Result<(), Error> {
        self.call.budget.follow(1, &mut self.followed)?;
        let to = TopicPartition { topic: self.topic.clone(), partition, topic_id: Some(self.topic_id) };
        let cuts = CutCheck::from_now(&self.call.broker);
        self.reader.seek(PartitionRequest { to, start, bytes_max: usize::MAX, cuts }, 0);
        Ok(())
    }

    async fn run(mut self, responses: mpsc::Sender<(v1::ReadResponse, ResponsePermit)>) -> Answer<()> {
        while !self.reader.has_ended() {
            self.check_topic()?;
            let mut encoder = PartitionEncoder::new(v1::BatchFormat::Records);
            let response = self.reader.read(&mut encoder, self.call.stream_bytes_max()).await;
            if let Some(Response { read, permit, .. }) = response.map_err(|failure| counted(failure.error))? {
                let v1::FetchedPartition {
                    topic_partition, mut records, next_offset, high_watermark, ..
                } = encoder.into_message(&read);
                records.truncate(records.partition_point(|record| record.offset < next_offset));
                let response = v1::ReadResponse { topic_partition, records, next_offset, high_watermark };
                if responses.send((response, permit)).await.is_err() {
                    break; // the client has gone
                }
            } else if !self.reader.has_ended() {
                tokio::select! {
                    () = self.reader.wait() => {}
                    () = self.call.broker.revision_after(self.seen) => {}
                }
            }
        }
        Ok(())
    }

    /// Checks whether the topic has changed. Fails if the topic was deleted. New partitions are read from their
    /// beginning.
    fn check_topic(&mut self) -> Answer<()> {
        let broker = &self.call.broker;
        let revision = broker.revision();
        if revision == self.seen {
            return Ok(());
        }
        self.seen = revision;
        let to = TopicPartition { topic: self.topic.clone(), partition: 0, topic_id: Some(self.topic_id) };
        let count = broker.resolve(&to).map_err(counted)?.topic.partitions.len();
        if self.adds_new_partitions {
            for partition in self.reader.partitions_count()..count {
                self.add(partition as i64, OffsetSpec::Earliest)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
