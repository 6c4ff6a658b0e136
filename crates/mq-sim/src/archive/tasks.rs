//! Runs futures in virtual time. A task reaches the world by an [`Order`], and goes on after the [`Wake`] that answers it.

use super::store::{self, StoreCall};
use crate::event_queue::{BrokerIndex, CallId, Incarnation};
use futures::channel::oneshot;
use futures::future::{BoxFuture, LocalBoxFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use mq_archive::{Archive, Cluster, Status};
use mq_model::archive::Transfer;
use mq_model::image::Image;
use mq_model::{Now, api, groups};
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

pub(super) enum Order {
    SleepMs(u64, oneshot::Sender<()>),
    Store(StoreCall),
    Call(Box<api::Request>, oneshot::Sender<api::Outcome>),
}

#[derive(Debug)]
pub(crate) enum Wake {
    Timer(oneshot::Sender<()>),
    Store(oneshot::Sender<store::Outcome>, store::Outcome),
    /// The first outcome of a call counts: its reply, or its timeout.
    Call(CallId, api::Outcome),
    /// A keeper asks this process for a transfer.
    Transfer(QuorumId, Box<Transfer>, Caller),
}

/// The process that waits for the outcome of a call.
pub(super) type Caller = (BrokerIndex, Incarnation, CallId);

impl Wake {
    /// The ends of transactions that a coordinator tells the keeper, perhaps before any client.
    pub(crate) fn decisions(&self) -> impl Iterator<Item = groups::Marker> {
        let endings = match self {
            Wake::Call(_, Ok(api::Reply::Group(groups::Reply::Held(held)))) => &held.endings[..],
            _ => &[],
        };
        endings.iter().map(|ending| ending.marker)
    }
}

/// A process as its tasks see it.
pub(super) struct Host(pub(super) Mutex<HostState>);

pub(super) struct HostState {
    pub(super) image: Arc<Image>,
    pub(super) now: Now,
    pub(super) is_clock_believed: bool,
    pub(super) random: crate::random::Random,
    pub(super) status: Status,
    pub(super) orders: Vec<Order>,
}

impl Host {
    pub(super) fn order<T: Send + 'static>(
        &self,
        order: impl FnOnce(oneshot::Sender<T>) -> Order,
    ) -> BoxFuture<'static, T> {
        let (reply, answer) = oneshot::channel();
        self.0.lock().orders.push(order(reply));
        Box::pin(answer.map(|answer| answer.expect("each order of a running process is answered")))
    }

    pub(super) fn archive(self: Arc<Self>) -> Archive {
        store::archive(move |operation| {
            self.order(|reply| Order::Store(StoreCall { operation, reply: Some(reply) }))
        })
    }
}

impl Cluster for Host {
    fn call(&self, request: api::Request) -> BoxFuture<'_, api::Outcome> {
        self.order(|reply| Order::Call(Box::new(request), reply))
    }

    fn image(&self) -> Arc<Image> {
        Arc::clone(&self.0.lock().image)
    }

    fn now(&self) -> Now {
        self.0.lock().now
    }

    fn is_clock_believed(&self) -> bool {
        self.0.lock().is_clock_believed
    }

    fn sleep(&self, ms: u64) -> BoxFuture<'_, ()> {
        self.order(|reply| Order::SleepMs(ms, reply))
    }

    fn random(&self) -> u64 {
        self.0.lock().random.draw()
    }

    fn report(&self, change: &mut dyn FnMut(&mut Status)) {
        change(&mut self.0.lock().status);
    }

    fn count_deleted(&self, _: mq_archive::Deleted) {}
}

pub(super) type Tasks<T> = FuturesUnordered<LocalBoxFuture<'static, T>>;

struct Woken(AtomicBool);

impl std::task::Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs tasks, in the order in which they were woken, until all wait. Returns the results of those that have ended.
pub(super) fn run<T>(tasks: &mut Tasks<T>) -> Vec<T> {
    let (woken, mut results) = (Arc::new(Woken(AtomicBool::new(true))), Vec::new());
    let waker = Waker::from(Arc::clone(&woken));
    while woken.0.swap(false, Ordering::Relaxed) {
        while let Poll::Ready(Some(result)) = tasks.poll_next_unpin(&mut Context::from_waker(&waker)) {
            results.push(result);
        }
    }
    results
}
