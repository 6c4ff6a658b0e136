//! The requests of a stream, read no faster than its user's quota allows.
//!
//! A request is charged first, and the stream pauses afterwards. Waiting in a queue would not do: a stream stops waiting
//! whenever it has something else to do, and the user's other calls would overtake it for ever.

use crate::status::{Answer, unreadable};
use futures::stream::{BoxStream, Stream, StreamExt};
use mq_broker::BrokerSession;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

pub(super) struct PacedRequests<T> {
    requests: BoxStream<'static, Result<T, Status>>,
    paused_until: Option<Instant>,
}

impl<T> PacedRequests<T> {
    pub(super) fn new(requests: impl Stream<Item = Result<T, Status>> + Send + 'static) -> PacedRequests<T> {
        PacedRequests { requests: requests.boxed(), paused_until: None }
    }

    /// The next request; `None`: the client has sent its last one. The future can be dropped at any time.
    pub(super) async fn message(&mut self) -> Answer<Option<T>> {
        if let Some(until) = self.paused_until.filter(|until| *until > Instant::now()) {
            sleep_until(until).await;
        }
        self.requests.next().await.transpose().map_err(unreadable)
    }

    /// Until when the quota keeps the next request unread.
    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Counts the last request towards the quota.
    pub(super) fn charge(&mut self, broker: &BrokerSession) {
        let pause = broker.count_request();
        self.paused_until = (!pause.is_zero()).then(|| Instant::now() + pause);
    }
}
