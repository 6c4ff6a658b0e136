//! Lets concurrent calls share a request, without a linger.
//!
//! Calls with the same destination form a *lane*, which has one request in flight. A call on an idle lane is sent at once,
//! together with those that the same thread has already received. Calls that arrive meanwhile share the next request.

use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Sends the calls of a lane as one request.
pub trait Carrier: Send + Sync + 'static {
    /// Only calls of the same lane share a request.
    type Lane: Clone + Ord + Send + Sync + 'static;
    /// One call.
    type Call: Send + 'static;
    /// The outcome of one call.
    type Outcome: Send + 'static;

    /// The size of a call, in the unit of [`Carrier::size_max`].
    fn size(call: &Self::Call) -> usize;

    /// The size of a request that begins with this call. The first call is always sent.
    fn size_max(first: &Self::Call) -> usize;

    /// Sends one request, and returns the outcome of each call in the same order.
    fn carry(
        &self,
        lane: &Self::Lane,
        calls: Vec<Self::Call>,
    ) -> impl Future<Output = Vec<Self::Outcome>> + Send;
}

type Waiting<C> = VecDeque<(<C as Carrier>::Call, oneshot::Sender<<C as Carrier>::Outcome>)>;

/// The lanes of one carrier. The callers limit how many calls wait.
pub struct Lanes<C: Carrier> {
    /// The carrier.
    pub carrier: C,
    /// A lane is listed exactly while a task sends its calls.
    busy: Mutex<BTreeMap<C::Lane, Waiting<C>>>,
}

impl<C: Carrier> Lanes<C> {
    /// No lane is busy.
    pub fn new(carrier: C) -> Arc<Lanes<C>> {
        Arc::new(Lanes { carrier, busy: Mutex::default() })
    }

    /// Adds a call to its lane. It is not sent if the receiver is dropped first. The channel closes without an outcome if the
    /// runtime of the lane's task ends.
    pub fn submit(self: &Arc<Self>, lane: C::Lane, call: C::Call) -> oneshot::Receiver<C::Outcome> {
        let (reply_to, outcome) = oneshot::channel();
        let mut busy = self.busy.lock();
        if let Some(waiting) = busy.get_mut(&lane) {
            waiting.push_back((call, reply_to));
            return outcome;
        }

        busy.insert(lane.clone(), VecDeque::from([(call, reply_to)]));
        drop(busy);
        tokio::spawn(Sender { lanes: Arc::clone(self), lane, is_listed: true }.run());
        outcome
    }
}

/// The task of a busy lane.
struct Sender<C: Carrier> {
    lanes: Arc<Lanes<C>>,
    lane: C::Lane,
    is_listed: bool,
}

impl<C: Carrier> Sender<C> {
    async fn run(mut self) {
        while self.is_listed {
            let (calls, callers): (Vec<_>, Vec<_>) = self.take_request().into_iter().unzip();
            if calls.is_empty() {
                continue;
            }

            let outcomes = self.lanes.carrier.carry(&self.lane, calls).await;
            assert_eq!(outcomes.len(), callers.len(), "each call has one outcome");
            for (caller, outcome) in callers.into_iter().zip(outcomes) {
                _ = caller.send(outcome); // the client may have gone
            }
        }
    }

    /// The calls of the next request. If there are none, the lane becomes idle.
    fn take_request(&mut self) -> Waiting<C> {
        let mut busy = self.lanes.busy.lock();
        let waiting = busy.get_mut(&self.lane).expect("only its task unlists a lane");
        let mut request = Waiting::<C>::with_capacity(waiting.len());
        let mut size = 0;
        while let Some((call, caller)) = waiting.pop_front() {
            if caller.is_closed() {
                continue;
            }
            size += C::size(&call);
            if request.front().is_some_and(|(first, _)| size > C::size_max(first)) {
                waiting.push_front((call, caller));
                break;
            }
            request.push_back((call, caller));
        }

        if request.is_empty() {
            busy.remove(&self.lane);
            self.is_listed = false;
        }
        request
    }
}

/// A task that ends with its runtime must not leave its lane busy for the callers on other runtimes.
impl<C: Carrier> Drop for Sender<C> {
    fn drop(&mut self) {
        if self.is_listed {
            self.lanes.busy.lock().remove(&self.lane);
        }
    }
}

#[cfg(test)]
mod tests;
