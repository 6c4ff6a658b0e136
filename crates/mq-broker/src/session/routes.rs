//! What the routes of RocketMQ's classic clients are made of. Every client that may connect may know it.

use super::BrokerSession;
use mq_types::BrokerId;

/// A broker that serves RocketMQ's remoting protocol.
#[derive(Clone, Debug)]
pub struct RemotingBroker {
    /// The broker's id.
    pub id: BrokerId,
    /// Where the clients of one listener reach it, as host:port.
    pub endpoint: String,
    /// Whether it serves clients, as far as this broker knows.
    pub is_up: bool,
}

/// The calls of one session about routes.
#[derive(Clone, Copy)]
pub struct RouteCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl<'a> RouteCalls<'a> {
    /// This broker's address for the clients of each of its listeners.
    pub fn own_endpoints(self) -> &'a [String] {
        &self.client.parts.remoting_endpoints
    }

    /// Whether any broker of the cluster has such a listener.
    pub fn is_remoting_served(self) -> bool {
        let image = self.client.node().images.current();
        // A broker serves clients before the image has its endpoints.
        let is_served_here = !self.own_endpoints().is_empty();
        is_served_here || image.brokers.values().any(|info| !info.remoting_endpoints.is_empty())
    }

    /// The brokers that have the listener with this number, by id.
    pub fn brokers(self, listener: usize) -> Vec<RemotingBroker> {
        let node = self.client.node();
        let image = node.images.current();
        let peers = node.peers.statuses();
        let own_id = self.client.broker_id();
        let others = image.brokers.iter().filter(|(id, _)| **id != own_id).filter_map(|(&id, info)| {
            let is_up = peers.iter().any(|peer| peer.broker == id && peer.is_connected && !peer.is_withdrawn);
            Some(RemotingBroker { id, endpoint: info.remoting_endpoints.get(listener)?.clone(), is_up })
        });

        // The image may still have this broker's endpoints from before a restart.
        let own = self.own_endpoints().get(listener);
        let own = own.map(|endpoint| RemotingBroker { id: own_id, endpoint: endpoint.clone(), is_up: true });
        let mut all = Vec::from_iter(others.chain(own));
        all.sort_by_key(|broker| broker.id);
        all
    }
}
