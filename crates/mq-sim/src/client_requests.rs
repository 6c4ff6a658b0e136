//! How a broker hands the requests of clients to its engines, and their replies back.

use crate::broker::Broker;
use crate::client_api::{ClientRequest, ClientResponse};
use crate::context::{Outgoing, SimContext};
use crate::event_queue::CallId;
use crate::fetch::ReplyTo;
use crate::sometimes;
use mq_engine::Input;
use mq_model::api::{Acks, Error, Outcome, Produce, Reply, Request, RequestId};
use mq_types::{QuorumId, Term};

/// The users that requests to coordinators are charged to in turn, so that charges change hands. Empty: none.
const USERS: [&str; 3] = ["", "ada", "bob"];

impl Broker {
    /// Serves a client's request.
    pub(crate) fn call(&mut self, call: CallId, request: ClientRequest, context: &mut SimContext) {
        if self.process.is_none() {
            sometimes!("a client's request met a broker that was down");
            return context
                .outgoing
                .push(Outgoing::ClientResponse(call, Box::new(ClientResponse::BrokerDown)));
        }
        if let Some(judge) = &mut context.job_judge {
            judge.arrived(call, &request, (self.index, self.incarnation), context.queue.now_us());
        }
        self.dispatch_request(call, request, context);
    }

    fn dispatch_request(&mut self, call: CallId, request: ClientRequest, context: &mut SimContext) {
        match request {
            ClientRequest::Produce(produce @ Produce { quorum, acks, .. }) => {
                if acks == Acks::Leader {
                    sometimes!("a produce was acknowledged by the leader alone");
                }
                self.request_engine(
                    quorum,
                    Request::Produce(produce),
                    (call, ReplyTo::ClientWithTerm(quorum)),
                    context,
                );
            }
            ClientRequest::ProduceInTerm(produce @ Produce { quorum, .. }, term) => {
                let view = self.process.as_ref().and_then(|process| process.views.get(&quorum));
                if view.is_some_and(|view| view.term == term) {
                    self.request_engine(quorum, Request::Produce(produce), (call, ReplyTo::Client), context);
                } else {
                    let refusal = ClientResponse::Engine(Err(Error::NoLeader { retry_after_ms: 0 }));
                    context.outgoing.push(Outgoing::ClientResponse(call, Box::new(refusal)));
                }
            }
            ClientRequest::Fetch { quorum, from, bytes_max, from_any } => {
                self.fetch(call, crate::fetch::Fetch { quorum, from, bytes_max, from_any }, context);
            }
            ClientRequest::FindKeys(lookup) => {
                let quorum = lookup.quorum;
                self.request_engine(quorum, Request::FindKeys(lookup), (call, ReplyTo::Client), context);
            }
            ClientRequest::Latest { quorum } => {
                self.request_engine(quorum, Request::ReadIndex { quorum }, (call, ReplyTo::Client), context);
            }
            ClientRequest::DeleteRecords { quorum, before } => {
                let request = Request::DeleteRecords { quorum, before, validate_only: false };
                self.request_engine(quorum, request, (call, ReplyTo::ClientWithTerm(quorum)), context);
            }
            ClientRequest::TransferLeader { quorum, to } => {
                let request = Request::TransferLeader { quorum, to, validate_only: false };
                self.request_engine(quorum, request, (call, ReplyTo::Client), context);
            }
            ClientRequest::Group { quorum, request } => {
                let charged_to = USERS[call.0 as usize % USERS.len()].to_owned();
                let request = Request::Group { quorum, charged_to, request: *request };
                self.request_engine(quorum, request, (call, ReplyTo::Client), context);
            }
            ClientRequest::Mark { quorum, marker } => {
                let request = Request::Mark { quorum, marker };
                self.request_engine(quorum, request, (call, ReplyTo::Client), context);
            }
            ClientRequest::Queue { quorum, request } => {
                let request = Request::Queue { quorum, request };
                self.request_engine(quorum, request, (call, ReplyTo::Client), context);
            }
            ClientRequest::Copy { quorum, records } => self.copy(call, quorum, &records, context),
            ClientRequest::CleanUp { quorum, settled_until, unread_from } => {
                let request = Request::CleanUp { quorum, settled_until, unread_from };
                self.request_engine(quorum, request, (call, ReplyTo::Client), context);
            }
            ClientRequest::Controller(request) => {
                let request = Request::Controller(*request);
                self.request_engine(QuorumId::CONTROLLER, request, (call, ReplyTo::Client), context);
            }
        }
    }

    /// Sends a request to the engine that is responsible for the quorum.
    pub(crate) fn request_engine(
        &mut self,
        quorum: QuorumId,
        request: Request,
        waiter: (CallId, ReplyTo),
        context: &mut SimContext,
    ) {
        let shard = self.shard_of(quorum);
        let Some(process) = &mut self.process else { return };
        process.last_request += 1;
        let id = RequestId(process.last_request);
        process.pending_replies.insert((shard, id), waiter);
        self.deliver(shard, Input::Request { id, request }, context);
    }

    pub(crate) fn reply(&mut self, shard: usize, id: RequestId, outcome: Outcome, context: &mut SimContext) {
        let Some(process) = &mut self.process else { return };
        let waiter = process.pending_replies.remove(&(shard, id));
        let (call, then) = waiter.unwrap_or_else(|| panic!("{id:?} is unknown or was answered before"));
        if let (Some(judge), ReplyTo::Client | ReplyTo::ClientWithTerm(_)) = (&mut context.job_judge, &then) {
            judge.answered(call, &outcome, context.queue.now_us());
        }
        match then {
            ReplyTo::ClientWithTerm(quorum) => {
                let term = process.views.get(&quorum).map_or(Term(0), |view| view.term);
                let answer = match outcome {
                    Ok(Reply::Deleted { log_start }) => ClientResponse::Deleted { log_start, term },
                    Err(Error::OutOfOrderSequence { .. }) => ClientResponse::OutOfOrder(term),
                    Err(Error::UnexpectedNextOffset { .. }) => ClientResponse::ConditionFailed(term),
                    outcome => ClientResponse::Engine(outcome),
                };
                context.outgoing.push(Outgoing::ClientResponse(call, Box::new(answer)));
            }
            ReplyTo::Client => context
                .outgoing
                .push(Outgoing::ClientResponse(call, Box::new(ClientResponse::Engine(outcome)))),
            ReplyTo::Task(broker, incarnation) => {
                let wake = Box::new(crate::archive::Wake::Call(call, outcome));
                context.schedule_after(
                    self.config.network.delay_us_max,
                    crate::event_queue::Event::Wake { broker, incarnation, wake },
                );
            }
            ReplyTo::Scheduler => {
                let scheduler = process.scheduler.as_mut().expect("it has made the offer");
                scheduler.end_offer(call, Some(outcome), self.clock.read(context.now_us()).wall_ms);
            }
            ReplyTo::Nobody => {}
            ReplyTo::Fetch(fetch) => self.fetch_confirmed(call, fetch, outcome, context),
        }
    }
}
