//! Finds the leader of a quorum, and has it carry out a request.
//!
//! A broker with a working replica knows the leader from its view. Any other broker asks those that have replicas.

use super::calls::{FindLeader, GetBounds};
use super::{Call, Caller, Forwarding, Leader};
use crate::local::Local;
use crate::partition::{Bounds, ResolvedPartition};
use crate::refusals::{NO_LEADER, jittered};
use crate::routing;
use futures::StreamExt;
use futures::future::BoxFuture;
use mq_engine::PartitionView;
use mq_model::api::Error;
use mq_model::image::{Assignment, ReportedHealth};
use mq_types::persist::ReplicaHealth;
use mq_types::{Backoff, BrokerId, ErrorReason, Offset, QuorumId, ReplicaId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// For how long a leader that others have named is used before they are asked again.
const FRESH_FOR: Duration = Duration::from_secs(1);
/// How long the replicas have to name their leader.
const FIND_WAIT: Duration = Duration::from_millis(500);
/// The pause after a refusal, which ends early when the local view changes.
const RETRY_BACKOFF: Backoff = Backoff { first_ms: 4, max_ms: 64 };
/// The leaders of this many quorums are remembered, deleted ones included.
const QUORUMS_MAX_COUNT: usize = 1 << 18;
/// When there are too many quorums, those are forgotten that were not used for this long. No batch is on its way for
/// so long, so their terms are no longer needed.
const UNUSED_FOR: Duration = Duration::from_secs(600);

/// The newest leader that this broker has heard of, for each quorum that its clients use. The term of a quorum never
/// goes back here: the order of pipelined batches depends on that.
#[derive(Default)]
pub(crate) struct Leaders(Mutex<HashMap<QuorumId, Known>>);

#[derive(Clone, Copy)]
struct Known {
    leader: Leader,
    heard_at: Instant,
    has_refused: bool,
}

impl Leaders {
    /// Notes a leader, and returns the newest one.
    fn learn(&self, quorum: QuorumId, leader: Leader) -> Leader {
        let mut all = self.0.lock();
        if all.len() >= QUORUMS_MAX_COUNT && !all.contains_key(&quorum) {
            all.retain(|_, known| known.heard_at.elapsed() < UNUSED_FOR);
        }
        let heard = Known { leader, heard_at: Instant::now(), has_refused: false };
        let known = all.entry(quorum).or_insert(heard);
        // An only replica that is lost has no term any more, and still serves reads.
        if leader.term >= known.leader.term || leader.broker == known.leader.broker {
            *known = Known { leader: Leader { term: leader.term.max(known.leader.term), ..leader }, ..heard };
        }
        known.leader
    }

    /// Learns from the outcome of a request to `leader`.
    pub(crate) fn note<C: Call>(&self, quorum: QuorumId, leader: Leader, outcome: &Result<C::Reply, Error>) {
        match outcome {
            Ok(_) if C::PROVES_LEADER => _ = self.learn(quorum, leader),
            Err(error) if is_not_leading(error) => {
                self.0.lock().entry(quorum).and_modify(|known| known.has_refused |= known.leader == leader);
            }
            _ => {}
        }
    }
}

/// Whether a request was certainly not carried out, and the next leader may take it.
pub fn is_not_leading(error: &Error) -> bool {
    matches!(error.reason(), ErrorReason::NotLeader | ErrorReason::NoLeader)
}

/// Takes each request to the broker that must carry it out, which may be this one.
pub struct Router {
    pub(crate) local: Arc<Local>,
    pub(crate) forwarding: Arc<Forwarding>,
}

impl Router {
    /// Where a partition begins and ends, as its leader says.
    pub async fn bounds(&self, caller: &Caller, partition: &ResolvedPartition) -> Result<Bounds, Error> {
        self.call_leader(caller, GetBounds { partition: partition.clone(), known: None }).await
    }

    /// Has the leader of a request's quorum carry it out. While the leader is changing, tries again for
    /// as long as the caller waits.
    ///
    /// Each idle consumer of a queue waits in this future. So it boxes what a pull at this broker does not need, and is no
    /// `async fn`, which would hold the request twice.
    pub fn call_leader<C: Call>(
        &self,
        caller: &Caller,
        mut request: C,
    ) -> impl Future<Output = Result<C::Reply, Error>> {
        let quorum = request.quorum();
        async move {
            let deadline = request.deadline().or(caller.waits_until);
            let deadline =
                deadline.unwrap_or_else(|| Instant::now() + self.local.replicas.limits.leaders_wait());
            let mut pause_ms = 0;
            loop {
                self.local.replicas.check_running()?;
                let changed = self.local.replicas.views.leader_changed(quorum);
                match self.try_leader(caller, quorum, &request).await {
                    Err(error) if caller.follows_leader() && is_not_leading(&error) => {}
                    outcome => return outcome,
                }
                request.before_retry();
                pause_ms = RETRY_BACKOFF.next_ms(pause_ms);
                let pause = Duration::from_millis(pause_ms);
                // An attempt at the last moment would turn a certain refusal into an unknown outcome.
                if Instant::now() + 2 * pause >= deadline {
                    return Err(NO_LEADER);
                }
                let _ = timeout_at(Instant::now() + jittered(pause), changed).await;
            }
        }
    }

    /// Gives a request to the present leader of its quorum, once.
    pub async fn try_leader<C: Call>(
        &self,
        caller: &Caller,
        quorum: QuorumId,
        request: &C,
    ) -> Result<C::Reply, Error> {
        let changed = self.local.replicas.views.leader_changed(quorum);
        let leader = self.leader_for(caller, quorum, request.partition()).await?;
        let outcome = if leader.broker != self.local.replicas.broker {
            Box::pin(self.forward_to(leader, caller, request, changed)).await
        } else {
            request.clone().serve(&self.local, leader.term).await
        };
        self.forwarding.leaders.note::<C>(quorum, leader, &outcome);
        outcome
    }

    /// Calls another broker. `changed` completes when this broker sees another leader.
    async fn forward_to<C: Call>(
        &self,
        leader: Leader,
        caller: &Caller,
        request: &C,
        changed: impl Future<Output = ()>,
    ) -> Result<C::Reply, Error> {
        let (is_repeatable, wait) = (request.is_repeatable(), request.wait_for_replaced());
        let answered = async {
            let outcome = Box::pin(self.forwarding.send(leader, &caller.session, request.clone())).await?;
            outcome.await
        };
        // A leader whose disk hangs does not notice that it was replaced.
        let replaced = async {
            changed.await;
            let Some((wait, why)) = wait.filter(|_| !is_repeatable) else { return NO_LEADER };
            if !wait.is_zero() {
                sleep(wait).await;
            }
            Error::OutcomeUnknown { why }
        };
        tokio::select! {
            outcome = answered => outcome,
            error = replaced, if is_repeatable || wait.is_some() => Err(error),
        }
    }

    /// The leader to give this caller's request to. `partition` is that of `quorum`, if the request names one.
    ///
    /// # Errors
    /// The topic was deleted, no leader is known, or the caller insists on a broker that does not lead.
    pub async fn leader_for(
        &self,
        caller: &Caller,
        quorum: QuorumId,
        partition: Option<&ResolvedPartition>,
    ) -> Result<Leader, Error> {
        let image = self.local.replicas.images.current();
        let assignment = match partition {
            Some(partition) => routing::assignment(&image, partition)?,
            None => image.assignment(quorum).ok_or(NO_LEADER)?,
        };
        let leader = match self.local.replicas.views.view(quorum).filter(knows_its_leader) {
            Some(view) => Leader::of(&view).map(|leader| self.forwarding.leaders.learn(quorum, leader)),
            None => {
                let brokers = assignment.ids().map(ReplicaId::broker).collect();
                self.find_leader(caller, quorum, brokers).await
            }
        };
        match leader.ok_or_else(|| why_no_leader(assignment))? {
            Leader { broker, term } if caller.only_leader.is_some_and(|only| only != broker) => {
                let endpoint = image.brokers.get(&broker).map(|info| info.grpc_endpoint.clone());
                Err(Error::NotLeader { leader: broker, endpoint: endpoint.unwrap_or_default(), term })
            }
            leader => Ok(leader),
        }
    }

    /// Asks the brokers that have replicas, unless they were asked a moment ago. A caller that expects another leader
    /// may know better, and must not be sent back to the old one.
    fn find_leader<'a>(
        &'a self,
        caller: &'a Caller,
        quorum: QuorumId,
        brokers: Vec<BrokerId>,
    ) -> BoxFuture<'a, Option<Leader>> {
        Box::pin(async move {
            let leaders = &self.forwarding.leaders;
            let usable = || {
                let known = leaders.0.lock().get(&quorum).copied();
                known.filter(|known| !known.has_refused && self.forwarding.is_connected(known.leader.broker))
            };
            if let Some(known) = usable().filter(|known| known.heard_at.elapsed() < FRESH_FOR)
                && caller.only_leader.is_none_or(|only| only == known.leader.broker)
            {
                return Some(known.leader);
            }
            // A single replica may be behind. In a majority, one has seen the latest election.
            let mut missing_count = brokers.len() / 2 + 1;
            let request = FindLeader(quorum);
            let mut replies = pin!(self.forwarding.ask(brokers, &caller.session, &request, FIND_WAIT));
            while let Some((_, leader)) = replies.next().await {
                leaders.learn(quorum, leader);
                missing_count -= 1;
                if missing_count == 0 {
                    break;
                }
            }
            usable().map(|known| known.leader)
        })
    }
}

/// The error for a quorum without a leader. If all its replicas are lost, none is ever elected, and a client that was told
/// to try again would do so for ever.
fn why_no_leader(assignment: &Assignment) -> Error {
    let best = assignment.replicas.iter().chain(&assignment.removing).map(|info| info.health).min();
    if best != Some(ReportedHealth::Lost) {
        return NO_LEADER;
    }
    let what = "every replica is lost, because its disk was wiped or its log is corrupt; `mqctl explain partition` names \
                them. Restore a disk, run `mqctl log repair` on a surviving log, or see `mqctl partition recover`";
    Error::CorruptLog { offset: Offset(0), what: what.to_owned() }
}

/// Whether a replica is told of each new leader. One that is new or lost may hear nothing, although there is a leader.
fn knows_its_leader(view: &PartitionView) -> bool {
    let takes_part = matches!(view.health, ReplicaHealth::Sound | ReplicaHealth::Damaged);
    view.serving || (takes_part && (view.leader.is_some() || view.caught_up))
}

#[cfg(test)]
mod tests;
