//! Takes the calls of a process to the store and to leaders. A call that is on its way outlives its process.

use super::ArchiveWorld;
use super::store::{LATE_US_MAX, StoreCall};
use super::tasks::Wake;
use crate::event_queue::{BrokerIndex, CallId, Event, Incarnation};
use crate::fetch::ReplyTo;
use crate::sometimes;
use crate::world::World;
use mq_model::api::Request;
use mq_model::archive;
use mq_types::QuorumId;

const CALL_TIMEOUT_US: u64 = 2_000_000;
const TRANSFER_TIMEOUT_US: u64 = 6_000_000;
/// A call looks for a leader for longer than its caller waits, so some take effect after they have failed.
const SEARCHES_COUNT_MAX: u32 = 40;
const SEARCH_US: u64 = 100_000;

/// A request of the keeper on its way to a leader.
#[derive(Debug)]
pub(crate) struct LeaderCall {
    id: CallId,
    request: Request,
    searches_count: u32,
}

impl LeaderCall {
    pub(super) fn new(id: CallId, request: Request) -> LeaderCall {
        LeaderCall { id, request, searches_count: 0 }
    }

    pub(super) fn timeout_us(request: &Request) -> u64 {
        let is_transfer = matches!(request, Request::Archive { request: archive::Request::Transfer(_), .. });
        if is_transfer { TRANSFER_TIMEOUT_US } else { CALL_TIMEOUT_US }
    }
}

impl ArchiveWorld {
    pub(super) fn call_delay_us(&mut self) -> u64 {
        let is_slow = !self.store.is_healed && self.random.one_in(4);
        self.random.below(if is_slow { self.options.call_us_max } else { 1_000 })
    }

    fn is_unreachable(&self, quorum: QuorumId) -> bool {
        !self.store.is_healed && self.unreachable_quorum == Some(quorum)
    }
}

impl World {
    pub(crate) fn call_store(&mut self, broker: BrokerIndex, incarnation: Incarnation, call: StoreCall) {
        let (now_us, store) = (self.context.now_us(), &mut self.context.archive().store);
        let Some(reply) = call.reply else {
            sometimes!("archive: an operation took effect after it had failed");
            return drop(store.objects.apply(call.operation));
        };
        let ((outcome, late), delay_us) = (store.serve(call.operation, now_us), store.delay_us());
        let wake = Box::new(Wake::Store(reply, outcome));
        self.context.schedule_after(delay_us, Event::Wake { broker, incarnation, wake });
        if let Some(operation) = late {
            let call = Box::new(StoreCall { operation, reply: None });
            self.context.schedule_after(
                self.random.below(LATE_US_MAX),
                Event::StoreCall { broker, incarnation, call },
            );
        }
    }

    pub(crate) fn call_leader(
        &mut self,
        broker: BrokerIndex,
        incarnation: Incarnation,
        mut call: Box<LeaderCall>,
    ) {
        let (quorum, now_us) = (call.request.quorum(), self.context.now_us());
        let leader = match quorum {
            QuorumId::CONTROLLER => (self.brokers[broker].incarnation == incarnation).then_some(broker),
            _ if self.context.archive().is_unreachable(quorum) => None,
            _ => self
                .any_leader(quorum)
                .filter(|to| *to == broker || self.network.call(broker, *to, now_us).is_some()),
        };
        if let Some(leader) = leader {
            if let Request::Archive { request: archive::Request::Transfer(transfer), .. } = call.request {
                let caller = (broker, incarnation, call.id);
                let wake = Box::new(Wake::Transfer(quorum, transfer, caller));
                let event =
                    Event::Wake { broker: leader, incarnation: self.brokers[leader].incarnation, wake };
                return self.context.schedule_after(0, event);
            }
            let waiter = (call.id, ReplyTo::Task(broker, incarnation));
            self.brokers[leader].request_engine(quorum, call.request, waiter, &mut self.context);
        } else if call.searches_count < SEARCHES_COUNT_MAX {
            call.searches_count += 1;
            self.context.schedule_after(SEARCH_US, Event::LeaderCall { broker, incarnation, call });
        }
    }

    /// Sends a request whose outcome nobody waits for.
    pub(super) fn tell_leader(&mut self, request: Request) {
        if let Some(leader) = self.any_leader(request.quorum()) {
            self.brokers[leader].request_engine(
                request.quorum(),
                request,
                (CallId(0), ReplyTo::Nobody),
                &mut self.context,
            );
        }
    }

    /// One of the brokers that take themselves for the leader.
    fn any_leader(&mut self, quorum: QuorumId) -> Option<BrokerIndex> {
        let serving = self
            .brokers
            .iter()
            .filter_map(|it| it.process.as_ref()?.views.get(&quorum)?.serving.then_some(it.index));
        Some(Vec::from_iter(serving)).filter(|all| !all.is_empty()).map(|all| *self.random.pick(&all))
    }
}
