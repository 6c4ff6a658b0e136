//! Translates the node IDs and controller voters of Kafka services, so that they form one cluster.
//!
//! A service that belongs to a cluster must never start alone: it would be healthy, and clients would divide their records
//! among unrelated clusters.

use super::listeners::{Endpoint, Listener, Purpose};
use crate::config::drop_in::properties::{Properties, Property};
use crate::config::drop_in::translation::{Need, Translation};
use crate::config::message::shown;
use std::net::Ipv4Addr;

/// The broker ID of Kafka's node 0, because mq's IDs begin at 1. Kafka's own generated IDs begin at 1001.
const ID_OF_NODE_ZERO: i64 = 10_000;
/// The most replicas that the coordinators have.
const COORDINATOR_REPLICAS_MAX: i64 = 3;
const LOOPBACK_HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];
const LIST_ALL_BROKERS: &str = "list all brokers in KAFKA_CONTROLLER_QUORUM_VOTERS of each service, as in \
                                1@kafka1:9093,2@kafka2:9093,3@kafka3:9093";

/// An entry of `controller.quorum.voters`, or of `controller.quorum.bootstrap.servers`, which has no IDs.
struct Voter {
    id: Option<i64>,
    endpoint: Endpoint,
}

/// What a service says about its place in a cluster.
struct Node<'a> {
    id: Option<(i64, Property)>,
    listeners: &'a [Listener],
    host_name: &'a str,
}

/// The size with which a cluster begins.
#[derive(Clone, Copy)]
pub(super) struct ClusterSize {
    pub(super) brokers_count: usize,
    /// The replicas of a topic that does not choose their number.
    pub(super) replicas_count: usize,
}

pub(super) fn translate(
    translation: &mut Translation<'_>,
    properties: &mut Properties,
    listeners: &[Listener],
    host_name: &str,
) -> ClusterSize {
    let id = properties.take_first(&["node.id", "broker.id"]);
    let id = id.and_then(|id| Some((translation.number(&id)?, id))).filter(|(number, _)| *number >= 0);
    let node = Node { id, listeners, host_name };
    if let Some(rack) = properties.take("broker.rack") {
        translation.set("broker.rack", rack.text(), &rack.origin);
    }
    let roles = properties.take_first(&["process.roles", "node.role"]);
    let dedicated = roles.filter(|roles| roles.items().all(|role| role == "controller"));

    let list = properties.take_first(&["controller.quorum.voters", "controller.quorum.bootstrap.servers"]);
    let voters = list.as_ref().map_or_else(Vec::new, |list| parse_voters(translation, list));
    let secret = properties.take_first(&["controller.password", "inter.broker.password", "broker.password"]);
    let own_seeds_count = translation.own.peer.seeds.len();
    match (&dedicated, &list, voters.as_slice()) {
        (Some(roles), ..) => {
            let why = "names a dedicated controller, but in mq the brokers run the controller; remove the controller services";
            translation.refuse(&roles.origin, format_args!("{why}, and {LIST_ALL_BROKERS}"));
        }
        _ if own_seeds_count > 0 => set_id(translation, &node),
        (_, Some(list), [_, _, ..]) => {
            join(translation, &node, list, &voters);
            if let Some(secret) = secret
                && translation.own.peer.secret_file.is_empty()
            {
                translation.set("peer.secret", &secret.value, &secret.origin);
            }
        }
        (_, Some(list), [voter]) if !node.is(voter) => {
            let why = "names another service as the only voter, but a cluster of mq needs at least two";
            translation.refuse(&list.origin, format_args!("{why}; {LIST_ALL_BROKERS}"));
        }
        (_, None, _) => {
            if let Some((2.., id)) = &node.id {
                refuse_hidden_cluster(translation, &id.origin);
            }
        }
        _ => {}
    }

    let brokers_count = if own_seeds_count > 0 { own_seeds_count } else { voters.len().max(1) };
    let factor = translate_factors(translation, properties, brokers_count);
    ClusterSize { brokers_count, replicas_count: factor.min(brokers_count) }
}

fn parse_voters(translation: &mut Translation<'_>, list: &Property) -> Vec<Voter> {
    let parse = |item: &str| match item.split_once('@') {
        Some((id, endpoint)) => {
            Some(Voter { id: Some(id.parse().ok()?), endpoint: Endpoint::parse(endpoint)? })
        }
        None => Some(Voter { id: None, endpoint: Endpoint::parse(item)? }),
    };
    let mut voters = Vec::new();
    for item in list.items() {
        match parse(item) {
            Some(voter) => voters.push(voter),
            None => {
                translation.refuse(&list.origin, format_args!("has {}; expected ID@HOST:PORT", shown(item)));
            }
        }
    }
    voters
}

impl Node<'_> {
    /// Whether the voter is this service.
    fn is(&self, voter: &Voter) -> bool {
        if let (Some(its), Some((own, _))) = (voter.id, &self.id) {
            return its == *own;
        }
        let of_listeners = self.listeners.iter().flat_map(|it| [&it.bound.host, &it.advertised.host]);
        let mut hosts = of_listeners.map(String::as_str).chain([self.host_name]).chain(LOOPBACK_HOSTS);
        let has_port = self.controller().is_none_or(|it| it.bound.port == voter.endpoint.port);
        has_port && hosts.any(|host| host == voter.endpoint.host)
    }

    fn listener(&self, purpose: Purpose) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.purpose == purpose)
    }

    fn controller(&self) -> Option<&Listener> {
        self.listener(Purpose::Controllers)
    }
}

fn set_id(translation: &mut Translation<'_>, node: &Node<'_>) {
    if let Some((number, id)) = &node.id {
        translation.set("broker.id", if *number == 0 { ID_OF_NODE_ZERO } else { *number }, &id.origin);
    }
}

/// Makes the voters the seeds, and the controller's port the peer port. A service that is no voter joins through them.
fn join(translation: &mut Translation<'_>, node: &Node<'_>, list: &Property, voters: &[Voter]) {
    let origin = &list.origin;
    if node.id.is_none() {
        translation.refuse(origin, "names a cluster, but this service has no ID; set KAFKA_NODE_ID");
    }
    if node.listeners.iter().all(|it| it.purpose == Purpose::Controllers)
        && !translation.has_own_kafka_listeners
    {
        translation.refuse(
            origin,
            "names a cluster, but this service has no listener; set KAFKA_ADVERTISED_LISTENERS",
        );
    }
    if let Some(controller) = node.controller().filter(|controller| controller.has_tls) {
        translation.require(&controller.origin, Need::Tls);
    }

    let advertised = match voters.iter().find(|voter| node.is(voter)) {
        Some(voter) => voter.endpoint.clone(),
        None => Endpoint {
            host: node.listener(Purpose::Brokers).map_or(node.host_name, |it| &it.advertised.host).to_owned(),
            port: node.controller().map_or(translation.own.peer.listen.port(), |it| it.bound.port),
        },
    };
    let ip = match advertised.host.parse::<Ipv4Addr>() {
        Ok(ip) if ip.is_loopback() => ip,
        _ if advertised.host == "localhost" => Ipv4Addr::LOCALHOST,
        _ => Ipv4Addr::UNSPECIFIED,
    };
    let port = node.controller().map_or(advertised.port, |it| it.bound.port);

    set_id(translation, node);
    translation.set_list("peer.seeds", voters.iter().map(|voter| voter.endpoint.to_string()), origin);
    translation.set("peer.listen", format_args!("{ip}:{port}"), origin);
    translation.set("peer.advertise", &advertised, origin);
    let grpc = translation.own.grpc.listen;
    if grpc.ip().is_unspecified() {
        translation.set("grpc.advertise", format_args!("{}:{}", advertised.host, grpc.port()), origin);
    }
    // The volumes of a Compose file share a file system, where each broker's syncfs would wait for the writes of all.
    translation.set("log.syncfs", false, origin);
}

/// Returns the default replication factor.
fn translate_factors(
    translation: &mut Translation<'_>,
    properties: &mut Properties,
    brokers_count: usize,
) -> usize {
    let mut default = translation.own.topic_defaults.replication_factor as usize;
    if let Some(factor) = properties.take("default.replication.factor") {
        default = factor.text().parse().unwrap_or(default);
        match translation.number(&factor) {
            Some(2..) if brokers_count == 1 => refuse_hidden_cluster(translation, &factor.origin),
            Some(number) => translation.set("topic_defaults.replication_factor", number, &factor.origin),
            None => {}
        }
    }
    if let Some(factor) = properties.take("offsets.topic.replication.factor") {
        match translation.number(&factor) {
            Some(2..) if brokers_count == 1 => refuse_hidden_cluster(translation, &factor.origin),
            Some(number) if number > COORDINATOR_REPLICAS_MAX => translation.refuse(
                &factor.origin,
                format_args!(
                    "is {number}, but mq keeps {COORDINATOR_REPLICAS_MAX} replicas of offsets; lower it"
                ),
            ),
            _ => {}
        }
    }
    default
}

/// For a property that implies other brokers, which the service does not name. ZooKeeper finds those for Kafka.
pub(super) fn refuse_hidden_cluster(translation: &mut Translation<'_>, origin: &str) {
    let why = "implies several brokers, but the service names no others, so each would be a separate cluster";
    translation.refuse(origin, format_args!("{why}; {LIST_ALL_BROKERS}, or use 1 for a single broker"));
}
