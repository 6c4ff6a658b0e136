//! Routes, which tell a client the queues of a topic and the brokers that have them.
//!
//! A queue is known by a broker's name and its number, and clients refresh a route only every 30 s. So the name `mq` has all
//! partitions, at whichever broker serves the client. Each further broker gives the same partitions another name, only for
//! writing, under which a producer tries again at once when a broker fails. A selector that takes a number modulo all
//! queues gets the same partition however many names there are.

use super::call::Call;
use super::frame::Frame;
use super::names;
use super::reply::{Answer, Code, Outgoing, refusal};
use crate::route::pass_dead_letters_on;
use mq_broker::Session;
use serde_json::json;

/// Clients ask for the route of this topic to find brokers that create topics.
const TEMPLATE_TOPIC: &str = "TBW102";
const WRITE_ONLY: u8 = 2;
const READ_WRITE: u8 = 6;

pub(super) async fn route(call: Call, request: Frame) -> Answer<Outgoing> {
    let named = request.text("topic")?;
    if named == TEMPLATE_TOPIC {
        return reply(&call, &request, call.server().settings.partitions_count);
    }
    let topic = call.open_topic(named).await?;
    if let Some(group) = named.strip_prefix(names::DEAD_LETTERS_PREFIX) {
        pass_dead_letters_on(&call.broker, group, &topic.name).await?;
    }
    reply(&call, &request, topic.partitions.len() as u32)
}

/// The route for a client that has not logged in. A missing topic gets the route that it will have once a user creates it.
pub(super) async fn anonymous_route(call: Call, request: Frame) -> Answer<Outgoing> {
    let named = request.text("topic")?;
    let server = call.server();
    let found = server.pool.broker.with_session(Session::local("routes")).topic(&names::topic(named)?);
    let partitions_count =
        found.ok().map(|topic| topic.partitions.len() as u32).or(server.partitions_of_new(named));
    reply(
        &call,
        &request,
        partitions_count.ok_or_else(|| refusal(Code::NoSuchTopic, "there is no such topic"))?,
    )
}

fn reply(call: &Call, request: &Frame, partitions_count: u32) -> Answer<Outgoing> {
    let mut addresses = addresses(call, request);
    // An orderly consumer is recognised by its connection, when it sends a message that has failed.
    if request.text("topic")?.starts_with(names::RETRY_PREFIX) {
        addresses.truncate(1);
    }

    let mut brokers = Vec::new();
    let mut queues = Vec::new();
    for (number, address) in (1..).zip(addresses) {
        let name = if number == 1 { "mq".to_owned() } else { format!("mq-{number}") };
        brokers.push(
            json!({ "brokerAddrs": { "0": address }, "brokerName": name, "cluster": "DefaultCluster" }),
        );
        queues.push(json!({
            "brokerName": name,
            "perm": if number == 1 { READ_WRITE } else { WRITE_ONLY },
            "readQueueNums": partitions_count,
            "writeQueueNums": partitions_count,
            "topicSysFlag": 0,
        }));
    }
    Ok(Outgoing::json(&json!({ "brokerDatas": brokers, "filterServerTable": {}, "queueDatas": queues })))
}

/// The address for each name. Brokers that are up stand in for the others, so that the list of queues stays the same.
fn addresses(call: &Call, request: &Frame) -> Vec<String> {
    let mut brokers = call.broker.routes().brokers(call.client.listener);
    let names_count = brokers.len();
    brokers.retain(|broker| broker.is_up);

    // Java's client stays with one name server. Go's asks them in turn, and must get the same answer from all.
    let first = if request.is_java {
        brokers.iter().position(|broker| broker.id == call.broker.broker_id()).unwrap_or(0)
    } else {
        crc32fast::hash(call.broker.session().address.ip().to_string().as_bytes()) as usize
            % brokers.len().max(1)
    };
    let spell = if request.is_java { with_padded_port } else { str::to_owned };
    brokers.iter().cycle().skip(first).take(names_count).map(|broker| spell(&broker.endpoint)).collect()
}

/// The same address as `host:09876`, so that Java's client, which has a connection for each text, gives its name server one
/// of its own. It leaves a name server only if that connection is closed, and its pulls would keep opening it to a broker that
/// hangs. With the usual text it also sends a heartbeat on each new connection, which never ends at a broker that closes them.
fn with_padded_port(endpoint: &str) -> String {
    let (host, port) = endpoint.rsplit_once(':').expect("an endpoint has a port");
    format!("{host}:0{port}")
}
