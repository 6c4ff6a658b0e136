//! What a broker waits for while it starts, when it has no metadata and knows only the peers that it has met.

use super::{Finding, RECOVER, Severity, broker_subject};
use crate::peers::older::advice_on_older_peers;
use crate::peers::{PeerStatus, Peers};
use crate::replicas::views::Views;
use crate::routing::Images;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, FindingCode, QuorumId};
use std::sync::{Arc, Weak};
use tokio::sync::SetOnce;

const FOR_SEEDS: &str = "it waits for its seeds, to bootstrap or join a cluster";
const FOR_UPGRADES: &str = "it waits until no broker runs a much older version";
const FOR_MAJORITY: &str = "it waits for a majority of the brokers";

/// Shows how far the start of a broker is. Clones show the same.
#[derive(Clone, Default)]
pub struct StartProgress(Arc<SetOnce<Recovered>>);

/// A broker that has recovered its logs.
struct Recovered {
    broker: BrokerId,
    peers: Weak<Peers>,
    images: Weak<Images>,
    views: Weak<Views>,
}

impl StartProgress {
    pub(crate) fn set_recovered(&self, peers: &Arc<Peers>, images: &Arc<Images>, views: &Arc<Views>) {
        let broker = peers.identity.hello().broker;
        let recovered = Recovered {
            broker,
            peers: Arc::downgrade(peers),
            images: Arc::downgrade(images),
            views: Arc::downgrade(views),
        };
        assert!(self.0.set(recovered).is_ok(), "a broker starts once");
    }

    /// Waits until the broker has locked its data directory and recovered its logs.
    pub async fn recovered(&self) {
        self.0.wait().await;
    }

    /// What the broker needs of other brokers, in words that name none and so are fit for strangers. `None`: nothing.
    pub fn awaited(&self) -> Option<&'static str> {
        let recovered = self.0.get()?;
        let (peers, images) = (recovered.peers.upgrade()?, recovered.images.upgrade()?);
        let hello = peers.identity.hello();
        let is_alone = hello.seeds.is_empty() && peers.statuses().is_empty();
        if is_alone || !images.current().cluster_id.is_empty() {
            return None;
        }
        if advice_on_older_peers(&peers).is_some() {
            return Some(FOR_UPGRADES);
        }
        Some(if hello.has_cluster() { FOR_MAJORITY } else { FOR_SEEDS })
    }

    /// For administrators: what the broker waits for, for whom, and what to do.
    pub async fn finding(&self) -> Finding {
        let Recovered { broker, peers, views, .. } = self.0.wait().await;
        let message = match self.awaited().zip(peers.upgrade()) {
            None => "it is about to serve; its log shows its progress".to_owned(),
            Some((FOR_SEEDS, peers)) => {
                let seeds = Vec::from_iter(peers.identity.hello().seeds).join(", ");
                format!("{FOR_SEEDS}; start the brokers at {seeds}; its log says which are missing")
            }
            Some((FOR_UPGRADES, peers)) => {
                format!("{FOR_UPGRADES}: {}", advice_on_older_peers(&peers).unwrap_or_default())
            }
            Some((_, peers)) => {
                let is_new = peers.identity.hello().controller_replica.is_none();
                let own = views.upgrade().and_then(|views| views.view(QuorumId::CONTROLLER));
                let is_lost = own.is_some_and(|view| matches!(view.health, ReplicaHealth::Lost(_)));
                format!("{FOR_MAJORITY}: {}", why_no_majority(is_new, is_lost, &peers.statuses()))
            }
        };
        Finding::new(Severity::Error, FindingCode::BrokerStarting, broker_subject(*broker), message)
    }
}

/// `is_new`: this broker's own data directory has no metadata. `is_lost`: its replica of the controller is lost.
fn why_no_majority(is_new: bool, is_lost: bool, peers: &[PeerStatus]) -> String {
    let (up, down): (Vec<&PeerStatus>, Vec<_>) = peers.iter().partition(|peer| peer.is_connected);
    let own = is_new.then(|| "this broker".to_owned());
    let others =
        up.iter().filter(|peer| !peer.has_controller_replica).map(|peer| broker_subject(peer.broker));
    let new = Vec::from_iter(own.into_iter().chain(others));
    let silent =
        down.iter().map(|peer| format!("broker {} does not answer at {}", peer.broker, peer.endpoint));
    let causes =
        Vec::from_iter(new.iter().map(|who| format!("{who} has a new data directory")).chain(silent));
    let advice = if !down.is_empty() {
        format!(
            "start the brokers that are down, or check the network; if its data is permanently lost, {RECOVER}"
        )
    } else if new.len() * 2 > peers.len() {
        format!(
            "if this persists, the majority is lost, unless the earlier data directories are restored (is the disk \
             mounted?); if they are permanently lost, {RECOVER}"
        )
    } else if is_lost {
        return format!(
            "its replica of the metadata is lost, and only a majority of the others can replace it; if this persists, most \
             have lost theirs: put copies of their data directories back, or if one broker still has the metadata, \
             {RECOVER}"
        );
    } else {
        return "all known brokers respond, and an election or metadata replication is in progress"
            .to_owned();
    };
    format!("{}; {advice}", causes.join(" and "))
}
