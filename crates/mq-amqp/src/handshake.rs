//! The beginning of a connection: the protocol's version, the login, the limits, and the virtual host.

use crate::client::Negotiated;
use crate::input::Input;
use crate::outbox::Outbox;
use crate::refusal::{Ending, Ends};
use crate::server::Server;
use bytes::Bytes;
use mq_amqp_wire::{FRAME_BYTES_MIN, Frame, Method, PROTOCOL_HEADER, Payload, Table, Value};
use mq_broker::BrokerSession;
use mq_broker::auth::{Credentials, sasl};
use mq_broker::tls::{self, Certificate};
use mq_exchanges::refusal::{ACCESS_REFUSED, COMMAND_INVALID, NOT_ALLOWED};
use mq_exchanges::{RABBITMQ_VERSION, VirtualHost};
use mq_port::{Connection, Login};
use mq_types::ErrorReason;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncRead;

/// What RabbitMQ proposes too. A client may ask for less, and for any heartbeat.
pub const CHANNELS_MAX: u16 = 2_047;
/// The same for the size of a frame.
pub const FRAME_BYTES_MAX: u32 = 128 << 10;
const HEARTBEAT_SECONDS: u16 = 60;

/// RabbitMQ's extensions. Clients refuse to use those that a server does not name.
const CAPABILITIES: [&str; 9] = [
    "publisher_confirms",
    "exchange_exchange_bindings",
    "basic.nack",
    "consumer_cancel_notify",
    "connection.blocked",
    "consumer_priorities",
    "authentication_failure_close",
    "per_consumer_qos",
    "direct_reply_to",
];

/// Leads a new connection up to `connection.open-ok`. Returns the virtual host that the client has opened.
pub(crate) async fn shake_hands(
    server: &Server,
    connection: &Arc<Connection>,
    certificate: Option<Certificate>,
    input: &mut Input<impl AsyncRead + Unpin>,
    outbox: &Outbox,
) -> Result<(VirtualHost, Negotiated), Ending> {
    check_header(input.protocol_header().await?, outbox)?;
    outbox.send(0, &start(certificate.is_some()));
    let Method::ConnectionStartOk { properties, mechanism, response, .. } = next_method(input).await? else {
        return Err(COMMAND_INVALID.ends("expected 'connection.start-ok'"));
    };
    let accepts_cancel = has_capability(&properties, "consumer_cancel_notify");
    let accepts_blocked = has_capability(&properties, "connection.blocked");
    let text = |key: &str| properties.get(key)?.as_str().filter(|text| !text.is_empty());
    connection.note_client_name(|| text("connection_name").or_else(|| text("product")));
    // A decoded table may be forty times as large as its frame, and the client decides how long the handshake takes.
    drop(properties);
    let broker = log_in(server, connection, &mechanism, response, certificate).await?;

    let (channel_max, frame_max, heartbeat) = (CHANNELS_MAX, FRAME_BYTES_MAX, HEARTBEAT_SECONDS);
    outbox.send(0, &Method::ConnectionTune { channel_max, frame_max, heartbeat });
    let Method::ConnectionTuneOk { channel_max, frame_max, heartbeat } = next_method(input).await? else {
        return Err(COMMAND_INVALID.ends("expected 'connection.tune-ok'"));
    };
    let channels_max = agree("channel_max", channel_max.into(), 1, CHANNELS_MAX.into())? as u16;
    let frame_bytes_max = agree("frame_max", frame_max, FRAME_BYTES_MIN, FRAME_BYTES_MAX)?;
    let heartbeat = (heartbeat > 0).then(|| Duration::from_secs(heartbeat.into()));

    let open = next_method(input).await?;
    let id = open.id();
    let Method::ConnectionOpen { virtual_host } = open else {
        return Err(COMMAND_INVALID.ends("expected 'connection.open'"));
    };
    let refused = |error| Ending::Refused(NOT_ALLOWED.because(&error), id);
    server.pool.broker.check_not_standby().map_err(refused)?;
    let host = VirtualHost::open(&server.exchanges, &broker, &virtual_host);
    host.check_exists().await.map_err(|error| match error.reason() {
        ErrorReason::InvalidRequest => {
            Ending::Refused(NOT_ALLOWED.because(format_args!("vhost {virtual_host} not found")), id)
        }
        _ => Ending::Refused(error.into(), id),
    })?;
    host.authorize_connection().map_err(|refusal| Ending::Refused(refusal, id))?;
    outbox.send(0, &Method::ConnectionOpenOk);
    outbox.set_heartbeat(heartbeat.map(|interval| interval / 2));
    input.frame_bytes_max = frame_bytes_max;
    let negotiated = Negotiated { channels_max, frame_bytes_max, heartbeat, accepts_cancel, accepts_blocked };
    Ok((host, negotiated))
}

fn has_capability(properties: &Table, name: &str) -> bool {
    match properties.get("capabilities") {
        Some(Value::Table(capabilities)) => capabilities.get(name) == Some(&Value::Bool(true)),
        _ => false,
    }
}

fn check_header(header: [u8; 8], outbox: &Outbox) -> Result<(), Ending> {
    // The second is version 0-9, which some clients of 0-9-1 still send.
    if header == PROTOCOL_HEADER || header == *b"AMQP\x01\x01\x00\x09" {
        return Ok(());
    }
    outbox.send_bytes(|out| out.extend_from_slice(&PROTOCOL_HEADER));
    let why = match header {
        _ if tls::begins_like_tls(&header) => "it speaks TLS, and this broker has no certificates (tls.dir)",
        [b'A', b'M', b'Q', b'P', ..] => "it speaks another version of AMQP than 0-9-1",
        _ => "it does not speak AMQP, which this port is for",
    };
    Err(Ending::Dropped(why.to_owned()))
}

fn start(has_certificate: bool) -> Method {
    let properties = Table::from_iter([
        (
            "capabilities",
            Value::Table(CAPABILITIES.into_iter().map(|name| (name, Value::Bool(true))).collect()),
        ),
        ("product", "mq".into()),
        ("version", RABBITMQ_VERSION.into()),
        ("mq_version", env!("CARGO_PKG_VERSION").into()),
        ("platform", "Rust".into()),
    ]);
    // Passwords are taken without TLS too, as on the gRPC port: AMQP's clients know no SCRAM that they could be made to
    // give up, and a listener without TLS is on loopback unless the operator has allowed otherwise.
    let mechanisms = if has_certificate { "PLAIN AMQPLAIN EXTERNAL" } else { "PLAIN AMQPLAIN" };
    let (mechanisms, locales) = (mechanisms.into(), "en_US".into());
    Method::ConnectionStart { major: 0, minor: 9, properties, mechanisms, locales }
}

async fn next_method(input: &mut Input<impl AsyncRead + Unpin>) -> Result<Method, Ending> {
    match input.next().await? {
        Frame { channel: 0, payload: Payload::Method(Method::ConnectionClose { .. }) } => Err(Ending::Asked),
        Frame { channel: 0, payload: Payload::Method(method) } => Ok(method),
        _ => Err(COMMAND_INVALID.ends("the connection is not open yet")),
    }
}

/// A limit as the client wants it. 0 stands for no limit of its own.
fn agree(name: &str, wanted: u32, least: u32, most: u32) -> Result<u32, Ending> {
    let refuse = |why| Err(NOT_ALLOWED.ends(format_args!("negotiated {name} = {wanted} is {why}")));
    match wanted {
        0 => Ok(most),
        _ if wanted < least => refuse(format!("lower than the minimum allowed value ({least})")),
        _ if wanted > most => refuse(format!("higher than the maximum allowed value ({most})")),
        _ => Ok(wanted),
    }
}

async fn log_in(
    server: &Server,
    connection: &Arc<Connection>,
    mechanism: &str,
    response: Bytes,
    certificate: Option<Certificate>,
) -> Result<BrokerSession, Ending> {
    let refused = |why: &str| {
        ACCESS_REFUSED
            .ends(format_args!("Login was refused using authentication mechanism {mechanism}. {why}"))
    };
    let credentials = match (mechanism, certificate) {
        ("PLAIN", _) => str::from_utf8(&response)
            .ok()
            .and_then(sasl::plain)
            .map(|(user, secret)| Credentials::from_password_or_token(user, secret)),
        ("AMQPLAIN", _) => amqplain(response),
        ("EXTERNAL", Some(certificate)) => Some(Credentials::from_certificate(certificate)),
        _ => return Err(refused("This mechanism is not offered.")),
    };
    let credentials = credentials.ok_or_else(|| refused("The response is malformed."))?;
    let mut login = Login::new(&server.pool.broker, Arc::clone(connection));
    // Clients cannot connect without credentials, and send guest/guest. Checking those in vain would cost a hash.
    if server.pool.broker.authority().checks_logins() {
        login.log_in(credentials).await;
    }
    login.admit("connection.open").cloned().map_err(|error| match error.reason() {
        ErrorReason::Overloaded => NOT_ALLOWED.ends(error),
        _ => refused(&error.to_string()),
    })
}

fn amqplain(response: Bytes) -> Option<Credentials> {
    let table = Table::from_bytes(response).ok()?;
    Some(Credentials::from_password_or_token(table.get("LOGIN")?.as_str()?, table.get("PASSWORD")?.as_str()?))
}
