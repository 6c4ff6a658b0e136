//! Lets concurrent calls share the requests to their keys' coordinators.
//!
//! Claims go through [`Lanes`]. No response waits for the settlement of a stored call, so that rides on the next claims
//! for its coordinator, and causes no sync of its own. Until then, the partition gives a repeat the same offsets.

use crate::api::Error;
use crate::clients::shared_limits::charged_user;
use crate::coordination::coordinators::Coordinators;
use futures::future::join_all;
use mq_auth::Session;
use mq_model::groups::keys::{Claim, KeyRequests, KeyStatus, Settle};
use mq_model::groups::{Action, Reply, Request, TransactionRequest};
use mq_node::Node;
use mq_node::forward::{Caller, calls};
use mq_node::lanes::{Carrier, Lanes};
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How many planned batches the claims of one request may have, and how many the settlements that wait for one.
const BATCHES_MAX_COUNT: usize = 1_024;
/// After this time, settlements are sent without claims.
const SETTLEMENT_WAIT: Duration = Duration::from_secs(1);

/// The claims and settlements of this broker's calls.
pub(crate) struct Claims {
    lanes: Arc<Lanes<ClaimCarrier>>,
    coordinators: Arc<Coordinators>,
}

struct ClaimCarrier {
    node: Arc<Node>,
    caller: Caller,
    unsent: Mutex<BTreeMap<QuorumId, Settlements>>,
}

/// The settlements that wait for a request to one coordinator.
struct Settlements {
    settles: Vec<Settle>,
    batches_count: usize,
    since: Instant,
}

impl Claims {
    pub(crate) fn new(node: Arc<Node>, coordinators: Arc<Coordinators>) -> Claims {
        let caller = Caller::new(Session::local("keys"));
        Claims { lanes: Lanes::new(ClaimCarrier { node, caller, unsent: Mutex::default() }), coordinators }
    }

    /// Sends a request of an attempt to its key's coordinator.
    pub(crate) async fn ask(&self, caller: &Caller, request: Request) -> Result<Reply, Error> {
        if let Request::Transaction(TransactionRequest { name, action: Some(Action::Claim(claim)) }) =
            &request
            && claim.can_be_joined()
            && let Some(quorum) = self.coordinator_of(name)
        {
            let user = charged_user(&self.lanes.carrier.node, caller).unwrap_or_default().to_owned();
            if let Ok(Some(status)) = self.lanes.submit((quorum, user), Claim::clone(claim)).await {
                return Ok(Reply::Key(Box::new(status)));
            }
        }
        // Alone, a claim gets its own error, and waits for a leader as long as its own client does.
        Box::pin(self.coordinators.call_group(caller, request)).await
    }

    /// Keeps the last request of an attempt for the next claims. Returns it if it must be sent alone.
    pub(crate) fn defer(&self, request: Request) -> Option<Request> {
        let Request::Transaction(TransactionRequest { name, action: Some(Action::Settle(settle)) }) = request
        else {
            return Some(request);
        };
        let refused = match self.coordinator_of(&name) {
            Some(quorum) if settle.can_be_joined() => self.lanes.carrier.keep(quorum, settle)?,
            _ => settle,
        };
        Some(Action::Settle(refused).on(&name))
    }

    /// `None`: the coordinators do not exist yet.
    fn coordinator_of(&self, name: &str) -> Option<QuorumId> {
        self.lanes.carrier.node.images.current().coordinator_of(name)
    }

    /// Sends the settlements that no claim has taken along, for ever.
    pub(crate) async fn settle_overdue(self: Arc<Self>) {
        loop {
            sleep(SETTLEMENT_WAIT).await;
            self.settle_older_than(SETTLEMENT_WAIT).await;
        }
    }

    /// Sends the settlements that have waited this long. If that fails, a repeat of a call settles it.
    pub(crate) async fn settle_older_than(&self, age: Duration) {
        let carrier = &self.lanes.carrier;
        let due = Vec::from_iter(carrier.unsent.lock().extract_if(.., |_, it| it.since.elapsed() >= age));
        let send = |(quorum, Settlements { settles, .. })| {
            let call = request(quorum, String::new(), KeyRequests { settles, claims: Vec::new() });
            carrier.node.router.call_leader(&carrier.caller, call)
        };
        join_all(due.into_iter().map(send)).await;
    }
}

impl ClaimCarrier {
    /// Returns the settlement if too many wait.
    fn keep(&self, quorum: QuorumId, settle: Settle) -> Option<Settle> {
        let mut unsent = self.unsent.lock();
        let batches_count = unsent.get(&quorum).map_or(0, |it| it.batches_count) + settle.batches.len();
        if batches_count > BATCHES_MAX_COUNT {
            return Some(settle);
        }

        let new = || Settlements { settles: Vec::new(), batches_count, since: Instant::now() };
        let waiting = unsent.entry(quorum).or_insert_with(new);
        waiting.batches_count = batches_count;
        waiting.settles.push(settle);
        None
    }
}

impl Carrier for ClaimCarrier {
    /// The coordinator, and the user whose share the keys take.
    type Lane = (QuorumId, String);
    type Call = Claim;
    /// `None`: the claim should be sent alone.
    type Outcome = Option<KeyStatus>;

    fn size(claim: &Claim) -> usize {
        claim.plan.as_ref().map_or(0, |plan| plan.batches.len()).max(1)
    }

    fn size_max(_: &Claim) -> usize {
        BATCHES_MAX_COUNT
    }

    async fn carry(&self, (quorum, user): &Self::Lane, claims: Vec<Claim>) -> Vec<Option<KeyStatus>> {
        let claims_count = claims.len();
        let settles = self.unsent.lock().remove(quorum).map(|it| it.settles).unwrap_or_default();
        let call = request(*quorum, user.clone(), KeyRequests { settles, claims });

        match self.node.router.try_leader(&self.caller, *quorum, &call).await {
            Ok(Reply::Keys(reply)) if reply.outcomes.len() == claims_count => {
                return reply.outcomes.into_iter().map(|outcome| outcome.status).collect();
            }
            _ => {}
        }
        if let Request::Transaction(TransactionRequest { action: Some(Action::Keys(failed)), .. }) =
            call.request
        {
            failed.settles.into_iter().for_each(|settle| drop(self.keep(*quorum, settle)));
        }
        vec![None; claims_count]
    }
}

fn request(quorum: QuorumId, charged_to: String, requests: KeyRequests) -> calls::Group {
    calls::Group { quorum, charged_to, request: Action::Keys(requests).on("") }
}
