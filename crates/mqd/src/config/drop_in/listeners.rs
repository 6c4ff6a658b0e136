//! Reads Kafka's `listeners` and `advertised.listeners` from the variables of its images.

use super::variables::{Protection, Variable, Variables};
use crate::config::message::shown;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

/// A listener for Kafka's clients.
pub(super) struct KafkaListener {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) advertised: String,
    pub(super) protections: &'static [Protection],
}

/// `NAME://HOST:PORT`, where the host may be empty.
#[derive(Clone)]
struct Entry {
    name: String,
    host: String,
    port: u16,
}

/// The listeners, with the name of the variable that lists them. `None`: no variable does.
pub(super) fn translate(variables: &mut Variables) -> Result<Option<(String, Vec<KafkaListener>)>, String> {
    let listed = variables.take_kafka("LISTENERS");
    let advertised = variables.take_kafka("ADVERTISED_LISTENERS").or_else(|| {
        let Variable { name, value: host } = variables.take_kafka("ADVERTISED_HOST_NAME")?;
        let port = variables.take_kafka("ADVERTISED_PORT").map_or("9092".to_owned(), |it| it.value);
        Some(Variable { name, value: format!("PLAINTEXT://{host}:{port}") })
    });
    let Some(source) = listed.as_ref().or(advertised.as_ref()).map(|it| it.name.clone()) else {
        return Ok(None);
    };
    let advertised = advertised.as_ref().map_or(Ok(Vec::new()), entries)?;

    // Without `listeners`, Confluent's image listens on the advertised ports, and older images on the usual one.
    let port = source.ends_with("HOST_NAME").then_some(9092);
    let derive = |entry: &Entry| Entry {
        name: entry.name.clone(),
        host: String::new(),
        port: port.unwrap_or(entry.port),
    };
    let listed = listed.as_ref().map_or_else(|| Ok(advertised.iter().map(derive).collect()), entries)?;

    let controllers =
        variables.take_kafka("CONTROLLER_LISTENER_NAMES").map_or("CONTROLLER".to_owned(), |it| it.value);
    let protocols =
        variables.take_kafka("LISTENER_SECURITY_PROTOCOL_MAP").map(|it| it.value).unwrap_or_default();
    let listener = |entry: Entry| {
        let mapped = items(&protocols).find_map(|it| {
            it.split_once(':').filter(|(name, _)| name.trim().eq_ignore_ascii_case(&entry.name))
        });
        let Entry { host, port, .. } = advertised.iter().find(|it| it.name == entry.name).unwrap_or(&entry);
        let host = if host.is_empty() || host == "0.0.0.0" { &variables.host_name } else { host };
        Ok(KafkaListener {
            advertised: format!("{host}:{port}"),
            address: resolve(&entry)
                .ok_or_else(|| format!("{source}: could not resolve {}", shown(&entry.host)))?,
            protections: protections(mapped.map_or(&entry.name, |(_, protocol)| protocol.trim())),
            name: shown(&entry.name),
        })
    };
    let is_for_clients =
        |entry: &Entry| !items(&controllers).any(|name| name.eq_ignore_ascii_case(&entry.name));
    let listeners: Result<_, String> = listed.into_iter().filter(is_for_clients).map(listener).collect();
    Ok(Some((source.clone(), listeners?)))
}

/// The items of a list with commas. Compose keeps the quotes of `- NAME="a,b"`.
fn items(list: &str) -> impl Iterator<Item = &str> {
    list.trim().trim_matches(['"', '\'']).split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn entries(Variable { name, value }: &Variable) -> Result<Vec<Entry>, String> {
    let entry = |item: &str| {
        let (name, address) = item.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        Some(Entry { name: name.to_uppercase(), host: host.to_owned(), port: port.parse().ok()? })
    };
    items(value)
        .map(|item| {
            entry(item).ok_or_else(|| format!("{name} has {}; expected NAME://HOST:PORT", shown(item)))
        })
        .collect()
}

/// Like Kafka, binds only the interface that a host name stands for.
fn resolve(Entry { host, port, .. }: &Entry) -> Option<SocketAddr> {
    let ip = match host.trim_matches(['[', ']']) {
        "" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        host => (host, *port).to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6)?.ip(),
    };
    Some(SocketAddr::new(ip, *port))
}

fn protections(protocol: &str) -> &'static [Protection] {
    match protocol.to_uppercase().as_str() {
        "SSL" => &[Protection::Tls],
        "SASL_PLAINTEXT" => &[Protection::Login],
        "SASL_SSL" => &[Protection::Tls, Protection::Login],
        _ => &[],
    }
}
