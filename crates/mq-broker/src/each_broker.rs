//! Asks each broker for its part of an answer, and names those whose part is missing.

use crate::api::Error;
use crate::diagnosis::survey::Surveyor;
use futures::TryFutureExt;
use futures::future::{OptionFuture, join_all};
use mq_auth::Session;
use mq_node::REPORT_WAIT;
use mq_node::forward::{Call, Leader};
use mq_types::{BrokerId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// What the brokers have answered.
#[derive(Clone, Debug)]
pub struct Answers<T> {
    /// The parts of the answer, in the order of their brokers.
    pub items: Vec<T>,
    /// The brokers whose parts are missing, and why.
    pub unanswered: BTreeMap<BrokerId, String>,
}

impl Surveyor {
    /// The one broker that a client has named, or else all.
    ///
    /// # Errors
    /// There is no such broker.
    pub(crate) fn brokers_to_ask(&self, named: Option<BrokerId>) -> Result<BTreeSet<BrokerId>, Error> {
        // Without a controller, the image does not learn of new brokers.
        let mut all = BTreeSet::from_iter(self.node.forwarding.connected());
        all.extend(self.node.images.current().brokers.keys());
        all.insert(self.node.meta.broker_id);
        match named {
            None => Ok(all),
            Some(broker) if all.contains(&broker) => Ok(BTreeSet::from([broker])),
            Some(broker) => Err(Error::UnknownBroker { broker: broker.0.into() }),
        }
    }

    /// Sends each broker its request, all at once. `own_reply` answers for this broker, if it is among them.
    pub(crate) async fn ask_each<C: Call>(
        &self,
        session: &Session,
        mut requests: BTreeMap<BrokerId, C>,
        own_reply: impl Future<Output = Result<C::Reply, Error>>,
    ) -> Answers<(BrokerId, C::Reply)> {
        let own_id = self.node.meta.broker_id;
        let own = OptionFuture::from(requests.remove(&own_id).map(|_| async {
            (own_id, in_time(REPORT_WAIT, own_reply.map_err(|error| error.to_string())).await)
        }));
        let others = requests.into_iter().map(|(broker, request)| async move {
            let wait = REPORT_WAIT + self.node.forwarding.round_trip(broker);
            (broker, in_time(wait, self.ask_other(session, broker, request)).await)
        });
        let (own, others) = tokio::join!(own, join_all(others));
        let mut answers = Answers { items: Vec::new(), unanswered: BTreeMap::new() };
        for (broker, reply) in BTreeMap::from_iter(others.into_iter().chain(own)) {
            match reply {
                Ok(reply) => answers.items.push((broker, reply)),
                Err(reason) => _ = answers.unanswered.insert(broker, reason),
            }
        }
        answers
    }

    async fn ask_other<C: Call>(
        &self,
        session: &Session,
        broker: BrokerId,
        request: C,
    ) -> Result<C::Reply, String> {
        if !self.node.forwarding.is_connected(broker) {
            return Err(format!("broker {} cannot reach it", self.node.meta.broker_id));
        }
        let to = Leader { broker, term: Term(0) };
        let outcome = async { self.node.forwarding.send(to, session, request).await?.await }.await;
        // The errors of forwarding speak of a leader.
        outcome.map_err(|error| match error {
            Error::Remote { message, .. } => message,
            _ => "the connection to it was lost".to_owned(),
        })
    }
}

async fn in_time<T>(wait: Duration, reply: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let late = |_| Err(format!("it has not answered within {} ms", wait.as_millis()));
    timeout(wait, reply).await.unwrap_or_else(late)
}
