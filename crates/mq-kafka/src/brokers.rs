//! The brokers as the clients of one listener are told of them.

use crate::call::Call;
use mq_broker::image::Image;
use mq_kafka_wire::metadata::MetadataResponseBroker as Node;
use mq_types::BrokerId;
use mq_types::partitioner::partition_for_key;
use std::collections::BTreeSet;

/// The brokers of the cluster, as this one sees them.
pub(crate) struct Brokers {
    /// The brokers that are up and have the client's listener, by id. This broker is always among them. While it is cut
    /// off, those that seem down are listed too.
    pub(crate) nodes: Vec<Node>,
    up: BTreeSet<BrokerId>,
    own_id: BrokerId,
}

impl Brokers {
    pub(crate) fn of(call: &Call, image: &Image) -> Brokers {
        let own_id = call.broker.broker_id();
        let states = call.broker.diagnosis().broker_states(image).into_iter();
        let serving = states.filter(|(_, state)| state.is_up && !state.is_withdrawn);
        let up = BTreeSet::from_iter(serving.map(|(id, _)| id).chain([own_id]));
        // A broker that is cut off must name the others, or its clients would know no broker to go on with.
        let is_cut_off = 2 * up.len() <= image.brokers.len();
        let listed = BTreeSet::from_iter(up.iter().chain(image.brokers.keys().filter(|_| is_cut_off)));
        Brokers {
            nodes: listed.into_iter().filter_map(|id| Brokers::node(call, image, *id)).collect(),
            up,
            own_id,
        }
    }

    /// The address of a broker, whether it is up or not; `None`: it lacks the client's listener.
    pub(crate) fn node(call: &Call, image: &Image, id: BrokerId) -> Option<Node> {
        let info = image.brokers.get(&id);
        let (host, port) = endpoints(call, image, id).get(call.client.listener)?.rsplit_once(':')?;
        Some(Node {
            node_id: node_id(id),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().ok()?,
            rack: info.map(|info| info.rack.clone()).filter(|rack| !rack.is_empty()),
        })
    }

    pub(crate) fn is_up(&self, broker: BrokerId) -> bool {
        self.up.contains(&broker)
    }

    /// The node to which the client should send what is meant for this broker. For one that lacks the listener, that is
    /// this broker, which forwards. `None`: the broker is down.
    pub(crate) fn node_for(&self, broker: BrokerId) -> Option<&Node> {
        let node = |id| self.nodes.iter().find(|node| node.node_id == node_id(id));
        node(broker).or_else(|| node(self.own_id)).filter(|_| self.is_up(broker))
    }

    /// The node for requests of administration. Any would do, but all brokers should name the same.
    pub(crate) fn controller_id(&self) -> i32 {
        self.nodes.first().map_or(-1, |node| node.node_id)
    }

    /// Whether this broker lists the group. Clients ask every node for its groups, and expect each group once.
    pub(crate) fn lists_group(&self, name: &str) -> bool {
        let chosen = partition_for_key(name.as_bytes(), self.nodes.len().max(1) as u32);
        self.nodes.get(chosen.0 as usize).is_none_or(|node| node.node_id == node_id(self.own_id))
    }
}

/// The address of each of a broker's listeners.
pub(crate) fn endpoints<'a>(call: &'a Call, image: &'a Image, broker: BrokerId) -> &'a [String] {
    // The image may still have this broker's endpoints from before a restart.
    if broker == call.broker.broker_id() {
        return call.broker.kafka_endpoints();
    }
    image.brokers.get(&broker).map_or(&[], |info| &info.kafka_endpoints)
}

/// The configuration allows only ids that fit.
pub(crate) fn node_id(broker: BrokerId) -> i32 {
    broker.0 as i32
}
