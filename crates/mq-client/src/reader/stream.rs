//! A reader's stream: which broker it goes to, and when the reader moves to another one.
//!
//! Any broker serves any partition, from its own replica if it has one. So one stream is enough, and a change of leaders
//! does not interrupt it. It goes to the broker that leads most of the partitions, which sees new records first.

use std::collections::BTreeMap;

use mq_proto::v1::{FetchStart, FetchStreamRequest, FetchStreamResponse, fetch_stream_request::Action};
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{PartitionState, RETRY_PAUSE, Reader};
use crate::{brokers::PROBE_DELAY, connection::Connection, error::ClientError, jitter::jittered};

/// The most actions (credit, seeks) that wait to be sent. If a broker does not receive them, the reader opens a new
/// stream.
const ACTIONS_MAX: usize = 1_024;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) broker: Connection,
    pub(super) actions: mpsc::Sender<FetchStreamRequest>,
    pub(super) responses: Streaming<FetchStreamResponse>,
    /// When the last response came, or the stream was opened.
    pub(super) heard_at: Instant,
    checked_at: Instant,
}

impl Stream {
    /// When to call [`Reader::check_idle_stream`] if no response comes.
    pub(super) fn check_at(&self) -> Instant {
        self.heard_at.max(self.checked_at) + PROBE_DELAY
    }
}

impl Reader {
    /// Opens a stream that continues where the last one ended. Tries for `reconnect_timeout`.
    pub(super) async fn connect(&mut self) -> Result<(), ClientError> {
        let deadline = Instant::now() + self.options.reconnect_timeout;
        loop {
            let broker = self.best_broker();
            let Err(error) = self.open(broker.clone()).await else { return Ok(()) };
            self.client.brokers.note_failure(&broker, &error);
            let for_good = error.failure().is_some_and(|failure| !failure.retriable);
            if for_good || Instant::now() >= deadline {
                return Err(error);
            }
            tokio::time::sleep(jittered(error.retry_after().max(RETRY_PAUSE))).await;
        }
    }

    /// A stream may be idle because there are no new records, or because its broker hangs or is cut off from the
    /// others. In the last two cases another broker becomes the best one, and the stream is closed.
    pub(super) fn check_idle_stream(&mut self) {
        let (now, best) = (Instant::now(), self.best_broker());
        let Some(stream) = &mut self.stream else { return };
        stream.checked_at = now;
        self.client.brokers.suspect(&stream.broker);
        // The leader may be the one that hangs, and the reader must not move there.
        self.client.brokers.suspect(&best);
        if best != stream.broker && now - stream.heard_at >= self.client.options().silence_timeout {
            self.stream = None;
        }
    }

    /// Moves to another broker, if one is up. A broker reports a missing leader only after more time than an election
    /// takes, so it may be cut off from that leader.
    pub(super) fn leave_broker(&mut self, error: &ClientError) {
        let brokers = &self.client.brokers;
        if let Some(stream) = self.stream.take_if(|stream| brokers.has_other_than(&stream.broker)) {
            brokers.note_failure(&stream.broker, error);
            self.fallback = Some(brokers.best());
        }
    }

    fn best_broker(&self) -> Connection {
        if let Some(fallback) = &self.fallback
            && self.client.brokers.up().contains(fallback)
        {
            return fallback.clone();
        }
        let mut led_counts: BTreeMap<i32, usize> = BTreeMap::new();
        for (topic, partition) in self.partitions.keys() {
            let leader_id = self.topics.get(topic).map_or(0, |topic| topic.leader_id(*partition));
            *led_counts.entry(leader_id).or_default() += 1;
        }
        let most = led_counts.into_iter().max_by_key(|&(_, count)| count);
        self.client.brokers.route_to(most.map_or(0, |(leader_id, _)| leader_id))
    }

    async fn open(&mut self, broker: Connection) -> Result<(), ClientError> {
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
        let opened = async {
            let mut consumer = broker.connect_again().await?.consumer();
            consumer.fetch_stream(ReceiverStream::new(queue)).await.map_err(|status| broker.error(&status))
        };
        let responses = self.client.brokers.unless_silent(&broker, opened).await?.into_inner();
        let now = Instant::now();
        self.stream = Some(Stream { broker, actions, responses, heard_at: now, checked_at: now });
        self.opened_at = now;
        Ok(())
    }
}
