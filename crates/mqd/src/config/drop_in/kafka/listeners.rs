//! Translates Kafka's `listeners` and `advertised.listeners`.

use crate::config::drop_in::properties::{Properties, Property};
use crate::config::drop_in::translation::{Need, Translation};
use crate::config::message::shown;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

/// The port on which the images listen if no property names one.
const USUAL_PORT: u16 = 9092;

/// One of Kafka's listeners.
pub(super) struct Listener {
    /// The name, in upper case.
    pub(super) name: String,
    /// Names the listener and the property that lists it, for messages.
    pub(super) origin: String,
    pub(super) bound: Endpoint,
    pub(super) advertised: Endpoint,
    pub(super) has_tls: bool,
    pub(super) has_sasl: bool,
    pub(super) purpose: Purpose,
}

/// Who connects to a listener in Kafka.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Clients,
    /// Other brokers, and possibly clients.
    Brokers,
    Controllers,
}

/// A host, which may be empty, and a port.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Endpoint {
    pub(super) fn parse(text: &str) -> Option<Endpoint> {
        let (host, port) = text.rsplit_once(':')?;
        Some(Endpoint { host: host.to_owned(), port: port.parse().ok()? })
    }

    /// Like Kafka, binds only the interface that a host name stands for.
    fn resolve(&self) -> Option<SocketAddr> {
        let ip = match self.host.trim_matches(['[', ']']) {
            "" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            host => (host, self.port).to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6)?.ip(),
        };
        Some(SocketAddr::new(ip, self.port))
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// The listeners that the properties name.
pub(super) fn read(
    translation: &mut Translation<'_>,
    properties: &mut Properties,
    host_name: &str,
) -> Vec<Listener> {
    let protocols = properties.take("listener.security.protocol.map");
    let controllers = properties.take("controller.listener.names");
    let inter_broker =
        properties.take_first(&["inter.broker.listener.name", "security.inter.broker.protocol"]);
    let Some((listed, advertised)) = take_lists(properties) else { return Vec::new() };

    let is_named = |names: &Option<Property>, default: &str, name: &str| match names {
        Some(names) => names.items().any(|it| it.eq_ignore_ascii_case(name)),
        None => name == default,
    };
    let advertised = advertised.map_or_else(Vec::new, |advertised| entries(translation, &advertised));
    let mut listeners = Vec::new();
    for (name, bound) in entries(translation, &listed) {
        let mut advertised =
            advertised.iter().find(|(its, _)| *its == name).map_or(&bound, |(_, it)| it).clone();
        if ["", "0.0.0.0"].contains(&advertised.host.as_str()) {
            host_name.clone_into(&mut advertised.host);
        }
        let purpose = if is_named(&controllers, "CONTROLLER", &name) {
            Purpose::Controllers
        } else if is_named(&inter_broker, "PLAINTEXT", &name) {
            Purpose::Brokers
        } else {
            Purpose::Clients
        };

        let mut mappings = protocols.iter().flat_map(Property::items).filter_map(|item| item.split_once(':'));
        let mapped = mappings.find(|(its, _)| its.trim().eq_ignore_ascii_case(&name));
        let protocol = mapped.map_or(name.clone(), |(_, protocol)| protocol.trim().to_uppercase());
        let origin = format!("the listener {} in {}", shown(&name), listed.origin);
        if mapped.is_some()
            && !["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&protocol.as_str())
        {
            let expected = "expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
            translation
                .refuse(&origin, format_args!("has the security protocol {}; {expected}", shown(&protocol)));
        }
        let has_tls = protocol.contains("SSL");
        let has_sasl = protocol.contains("SASL");
        listeners.push(Listener { name, origin, bound, advertised, has_tls, has_sasl, purpose });
    }
    listeners
}

/// `listeners` and `advertised.listeners`, completed as the images do. `None`: no property names a listener.
fn take_lists(properties: &mut Properties) -> Option<(Property, Option<Property>)> {
    let port = properties.take("port").map_or(USUAL_PORT.to_string(), |port| port.text().to_owned());
    let advertised_port =
        properties.take("advertised.port").map_or(port.clone(), |port| port.text().to_owned());
    let advertised_host = properties.take("advertised.host.name");
    let by_host =
        advertised_host.map(|host| host.with(format!("PLAINTEXT://{}:{advertised_port}", host.text())));

    match (properties.take("listeners"), properties.take("advertised.listeners"), by_host) {
        (Some(listed), advertised, by_host) => Some((listed, advertised.or(by_host))),
        // Confluent's image listens on the advertised ports, on all addresses.
        (None, Some(advertised), _) => {
            let on_all_addresses = |item: &str| match (item.split_once("://"), item.rsplit_once(':')) {
                (Some((name, _)), Some((_, port))) => format!("{name}://:{port}"),
                _ => item.to_owned(),
            };
            let listed = advertised.with(Vec::from_iter(advertised.items().map(on_all_addresses)).join(","));
            Some((listed, Some(advertised)))
        }
        (None, None, Some(by_host)) => Some((by_host.with(format!("PLAINTEXT://:{port}")), Some(by_host))),
        (None, None, None) => None,
    }
}

/// Parses a list of `NAME://HOST:PORT`.
fn entries(translation: &mut Translation<'_>, list: &Property) -> Vec<(String, Endpoint)> {
    let mut entries = Vec::new();
    for item in list.items() {
        match item.split_once("://").and_then(|(name, rest)| Some((name, Endpoint::parse(rest)?))) {
            Some((name, endpoint)) => entries.push((name.to_uppercase(), endpoint)),
            None => translation
                .refuse(&list.origin, format_args!("has {}; expected NAME://HOST:PORT", shown(item))),
        }
    }
    entries
}

/// Sets `kafka.listen` and `kafka.advertise`. Returns the listeners that clients may use, in the order of those keys.
pub(super) fn open<'a>(translation: &mut Translation<'_>, listeners: &'a [Listener]) -> Vec<&'a Listener> {
    let mut served = Vec::from_iter(listeners.iter().filter(|it| it.purpose != Purpose::Controllers));
    // Kafka matches the listeners of different brokers by name, and mq by position.
    if translation.defaults.contains_key("peer.seeds") {
        served.sort_by_key(|listener| &listener.name);
    }
    for listener in served.iter().filter(|listener| listener.has_tls) {
        translation.require(&listener.origin, Need::Tls);
    }
    let Some(first) = served.first() else { return served };
    if translation.has_own_kafka_listeners {
        return served;
    }

    let mut addresses = Vec::new();
    for listener in &served {
        match listener.bound.resolve() {
            Some(address) => addresses.push(address.to_string()),
            None => translation.refuse(
                &listener.origin,
                format_args!("has the host {}, which could not be resolved", shown(&listener.bound.host)),
            ),
        }
    }
    translation.set_list("kafka.listen", addresses.into_iter(), &first.origin);
    translation.set_list("kafka.advertise", served.iter().map(|it| it.advertised.to_string()), &first.origin);
    served
}
