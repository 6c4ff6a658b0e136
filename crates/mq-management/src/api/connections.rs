//! The routes of connections, channels and consumers. A connection is named by its id, as in `mqctl connection`.

use super::call::{Call, joined};
use super::cluster::node_name;
use super::failure::{Failure, Outcome};
use super::listing::{Selection, one};
use super::messages::Answer;
use mq_broker::{AmqpChannel, AmqpConsumer, AmqpState, ClientConnection, ConnectionFilter, ConnectionId};
use serde_json::{Value as Json, json};
use std::net::SocketAddr;

/// What a client is told if the request gives no reason.
const REASON_DEFAULT: &str = "Closed via management plugin";

/// The connections that a path names.
#[derive(Clone, Copy)]
pub(super) enum Of<'a> {
    All,
    Host(&'a str),
    User(&'a str),
    Connection(&'a str),
}

/// A connection that has opened a virtual host.
struct Open {
    name: String,
    client: ClientConnection,
    state: AmqpState,
}

pub(super) async fn list(call: &Call<'_>, of: Of<'_>) -> Outcome {
    let all = select(call, of).await?;
    let selection = Selection::of(call, &Vec::from_iter(all.iter().map(|open| open.name.as_str())))?;
    Ok(selection.answer(&|at| Some(all[at].json())).await)
}

pub(super) async fn get(call: &Call<'_>, name: &str) -> Outcome {
    one(call, select(call, Of::Connection(name)).await?[0].json())
}

pub(super) async fn list_channels(call: &Call<'_>, of: Of<'_>) -> Outcome {
    let all = select(call, of).await?;
    let channels = channels_of(&all);
    let selection =
        Selection::of(call, &Vec::from_iter(channels.iter().map(|(open, _)| open.name.as_str())))?;
    Ok(selection.answer(&|at| Some(channels[at].0.channel_json(channels[at].1))).await)
}

pub(super) async fn get_channel(call: &Call<'_>, name: &str) -> Outcome {
    let connection = name.split_once(' ').map_or(name, |(connection, _)| connection);
    let open = &select(call, Of::Connection(connection)).await?[0];
    let channel = open.state.channels.iter().find(|channel| open.channel_name(channel) == name);
    one(call, open.channel_json(channel.ok_or_else(Failure::no_object)?))
}

/// Leaves out the consumers of queues that the client may not see, such as the exclusive ones of others.
pub(super) async fn list_consumers(call: &Call<'_>, of: Of<'_>) -> Outcome {
    let all = select(call, of).await?;
    let known = call.known();
    let mut consumers = Vec::new();
    for (open, channel) in channels_of(&all) {
        let queue = |name: &str| known.resolve(known.host(&open.state.virtual_host)?.queues.get(name)?);
        let shown = channel.consumers.iter().filter(|consumer| queue(&consumer.queue).is_some());
        consumers.extend(shown.map(|consumer| (open, channel, consumer)));
    }
    let selection =
        Selection::of(call, &Vec::from_iter(consumers.iter().map(|(.., consumer)| consumer.tag.as_str())))?;
    let rows = |at: usize| {
        let (open, channel, consumer) = consumers[at];
        Some(open.consumer_json(channel, consumer))
    };
    Ok(selection.answer(&rows).await)
}

pub(super) async fn close(call: &Call<'_>, name: &str) -> Outcome {
    let id = ConnectionId::parse(name).ok_or_else(Failure::no_object)?;
    match close_matching(call, ConnectionFilter { id: Some(id), ..ConnectionFilter::default() }).await? {
        0 => Err(Failure::no_object()),
        _ => Ok(Answer::done()),
    }
}

pub(super) async fn close_all(call: &Call<'_>, user: &str) -> Outcome {
    close_matching(call, ConnectionFilter { user: Some(user.to_owned()), ..ConnectionFilter::default() })
        .await?;
    Ok(Answer::done())
}

/// Returns how many were closed. Fails if a broker that may have more has not answered.
async fn close_matching(call: &Call<'_>, filter: ConnectionFilter) -> Outcome<usize> {
    let reason = call.request.reason.as_deref().filter(|reason| !reason.is_empty()).unwrap_or(REASON_DEFAULT);
    let closed = call.session.operations().close_amqp_connections(filter, reason).await?;
    match closed.first.unanswered.first_key_value() {
        Some((broker, why)) => {
            Err(Failure::new(503, format!("the connections of broker {broker} may still be open: {why}")))
        }
        None => Ok(closed.count),
    }
}

/// For [`Of::Connection`], exactly one.
async fn select(call: &Call<'_>, of: Of<'_>) -> Outcome<Vec<Open>> {
    let id = match of {
        Of::Connection(name) => Some(ConnectionId::parse(name).ok_or_else(Failure::no_object)?),
        _ => None,
    };
    let found = call.session.operations().amqp_connections(id).await?.into_iter();
    let mut all = Vec::from_iter(found.filter_map(|mut client| {
        Some(Open { name: client.id.to_string(), state: client.amqp.take()?, client })
    }));
    match of {
        Of::Host(host) => {
            call.host(host).await?;
            all.retain(|open| open.state.virtual_host == host);
        }
        Of::User(user) => all.retain(|open| open.client.user == user),
        Of::Connection(_) if all.is_empty() => return Err(Failure::no_object()),
        Of::Connection(_) | Of::All => {}
    }
    Ok(all)
}

fn channels_of(all: &[Open]) -> Vec<(&Open, &AmqpChannel)> {
    all.iter().flat_map(|open| open.state.channels.iter().map(move |channel| (open, channel))).collect()
}

impl Open {
    fn json(&self) -> Json {
        let Open { name, client, state } = self;
        let (host, port) = host_and_port(&state.local_address);
        let own = json!({
            "name": name,
            "type": "network",
            "protocol": "AMQP 0-9-1",
            "state": "running",
            "host": host,
            "port": port,
            "ssl": state.has_tls,
            "channels": state.channels.len(),
            "channel_max": state.channels_max,
            "frame_max": state.frame_bytes_max,
            "timeout": state.heartbeat_seconds,
            "connected_at": mq_broker::wall_ms().saturating_sub_unsigned(client.age_ms),
            "user_provided_name": client.client_name,
            "client_properties": {"connection_name": client.client_name},
        });
        joined(joined(own, self.owner_json()), self.peer_json())
    }

    fn channel_name(&self, channel: &AmqpChannel) -> String {
        format!("{} ({})", self.name, channel.number)
    }

    fn channel_json(&self, channel: &AmqpChannel) -> Json {
        let own = json!({
            "name": self.channel_name(channel),
            "number": channel.number,
            "state": "running",
            "confirm": channel.has_confirms,
            "transactional": channel.has_transactions,
            "prefetch_count": channel.prefetch,
            "global_prefetch_count": channel.shared_prefetch,
            "consumer_count": channel.consumers.len(),
            "messages_unacknowledged": channel.unacknowledged_count,
            "connection_details": joined(json!({"name": self.name}), self.peer_json()),
        });
        joined(own, self.owner_json())
    }

    fn consumer_json(&self, channel: &AmqpChannel, consumer: &AmqpConsumer) -> Json {
        let details = json!({"name": self.channel_name(channel), "number": channel.number, "connection_name": self.name});
        json!({
            "consumer_tag": consumer.tag,
            "queue": {"name": consumer.queue, "vhost": self.state.virtual_host},
            "ack_required": consumer.sends_acks,
            "exclusive": consumer.is_exclusive,
            "prefetch_count": consumer.prefetch,
            "active": true,
            "arguments": {},
            "channel_details": joined(joined(details, self.owner_json()), self.peer_json()),
        })
    }

    fn owner_json(&self) -> Json {
        json!({"user": self.client.user, "vhost": self.state.virtual_host, "node": node_name(self.client.id.broker)})
    }

    fn peer_json(&self) -> Json {
        let (host, port) = host_and_port(&self.client.address);
        json!({"peer_host": host, "peer_port": port})
    }
}

fn host_and_port(address: &str) -> (String, u16) {
    address.parse().map(|address: SocketAddr| (address.ip().to_string(), address.port())).unwrap_or_default()
}
