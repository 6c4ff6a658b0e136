//! Who the client of a connection is: the user of its certificate, or of its last SASL exchange.

use crate::fault::Fault;
use bytes::Bytes;
use mq_broker::auth::sasl::{self, Scram, Step, Transport};
use mq_broker::auth::{Credentials, Meter};
use mq_broker::tls::{self, Stream};
use mq_broker::{Broker, BrokerSession};
use mq_kafka_wire::{ErrorCode, Frame, RequestHeader, read_request, write_bare, write_response};
use mq_kafka_wire::{sasl_authenticate, sasl_handshake};
use mq_port::Connection;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How long a client may take to renew an expired login. It could not do so while it waited for a response, and a
/// member that loses its connection between its join and its sync starts all over.
const RENEWAL_TIME_MAX: Duration = Duration::from_secs(5);

/// The login of one connection.
pub(crate) struct Login {
    broker: Broker,
    client: mq_port::Login,
    connection: Arc<Connection>,
    transport: Transport,
    offered: Vec<&'static str>,
    phase: Phase,
    /// After version 0 of the handshake, the messages of SASL come as frames without a header.
    is_bare: bool,
    /// When the connection is closed unless the client has renewed its expired login.
    renew_by: Option<Instant>,
}

/// The ways to log in that a listener has.
#[derive(Clone, Copy)]
pub(crate) struct Offer<'a> {
    pub(crate) trusts_network: bool,
    /// `None`: all that the connection allows.
    pub(crate) mechanisms: Option<&'a Vec<String>>,
}

enum Phase {
    /// No exchange is going on. One may begin at any time, to renew a login before it expires.
    Idle,
    /// The client has chosen this mechanism.
    Chosen(String),
    Challenged(Box<Scram>),
    /// The client was told why, and is disconnected.
    Failed(String),
}

impl Login {
    /// Logs in the user of the connection's certificate, if it has one.
    pub(crate) async fn begin(
        broker: &Broker,
        connection: &Arc<Connection>,
        stream: &mut Stream,
        offer: Offer<'_>,
    ) -> Login {
        let certificate = tls::certificate_of(stream);
        let transport = match stream {
            Stream::Left(_) if offer.trusts_network => Transport::Trusted,
            Stream::Left(_) => Transport::Plain,
            Stream::Right(_) => Transport::Tls(certificate.clone()),
        };
        let is_listed =
            |name: &&str| offer.mechanisms.is_none_or(|listed| listed.iter().any(|it| it == name));
        let mut login = Login {
            broker: broker.clone(),
            client: mq_port::Login::new(broker, Arc::clone(connection)),
            connection: Arc::clone(connection),
            offered: transport.mechanisms().iter().copied().filter(is_listed).collect(),
            transport,
            phase: Phase::Idle,
            is_bare: false,
            renew_by: None,
        };
        if let Some(certificate) = certificate.filter(|_| is_listed(&"EXTERNAL")) {
            login.client.log_in(Credentials::from_certificate(certificate)).await;
            login.wait_for_earlier_requests().await;
        }
        login
    }

    /// The broker as this client may call it for one request. As in Kafka, the request may outlast the client's token.
    pub(crate) fn admit(&self, api: &str) -> Result<BrokerSession, Fault> {
        let broker = self.client.admit(api).map_err(|error| Fault::NotLoggedIn(error.to_string()))?;
        Ok(broker.clone().logged_in(broker.session().for_admitted_request()))
    }

    /// Completes when a client that was let in is not logged in any more, and has had its time to renew an expired login.
    pub(crate) async fn until_ended(&mut self) -> Fault {
        let error = self.client.until_ended().await;
        if self.client.session().expires_at_ms().is_some_and(|at_ms| at_ms <= mq_broker::wall_ms()) {
            sleep_until(*self.renew_by.get_or_insert_with(|| Instant::now() + RENEWAL_TIME_MAX)).await;
        }
        Fault::NotLoggedIn(error.to_string())
    }

    /// Names the connection for operators.
    pub(crate) fn note_client_id(&self, header: &RequestHeader) {
        self.connection.note_client_name(|| Some(header.client_id.as_str()));
    }

    pub(crate) fn check_not_failed(&self) -> Result<(), Fault> {
        match &self.phase {
            Phase::Failed(why) => Err(Fault::NotLoggedIn(why.clone())),
            _ => Ok(()),
        }
    }

    pub(crate) fn expects_bare_message(&self) -> bool {
        self.is_bare && matches!(self.phase, Phase::Chosen(_) | Phase::Challenged(_))
    }

    /// Answers SaslHandshake.
    pub(crate) fn handshake(&mut self, header: &RequestHeader, body: Bytes) -> Result<Frame, Fault> {
        let sasl_handshake::Request { mechanism } = read_request(header.version, body, 0)?;
        let offered = &self.offered;
        let error_code;
        (self.phase, error_code) = if offered.contains(&mechanism.as_str()) {
            (Phase::Chosen(mechanism), ErrorCode::NONE)
        } else {
            let why = format!(
                "its SASL mechanism is none of {offered:?}; PLAIN and OAUTHBEARER need TLS or \
                 security.allow_insecure_listeners"
            );
            (Phase::Failed(why), ErrorCode::UNSUPPORTED_SASL_MECHANISM)
        };
        self.is_bare = header.version == 0;
        let mechanisms = offered.iter().map(|name| (*name).to_owned()).collect();
        let response = sasl_handshake::Response { error_code, mechanisms };
        Ok(write_response::<sasl_handshake::Request>(header.version, header.correlation_id, &response))
    }

    /// Answers SaslAuthenticate.
    pub(crate) async fn authenticate(&mut self, header: &RequestHeader, body: Bytes) -> Result<Frame, Fault> {
        let sasl_authenticate::Request { auth_bytes } = read_request(header.version, body, 0)?;
        let response = match self.step(&auth_bytes).await {
            Ok(auth_bytes) => {
                let left_ms = |at_ms: i64| at_ms.saturating_sub(mq_broker::wall_ms()).max(1);
                let session_lifetime_ms = self.client.session().expires_at_ms().map_or(0, left_ms);
                sasl_authenticate::Response {
                    auth_bytes: Some(auth_bytes),
                    session_lifetime_ms,
                    ..Default::default()
                }
            }
            Err(why) => {
                self.phase = Phase::Failed(why.clone());
                let error_code = ErrorCode::SASL_AUTHENTICATION_FAILED;
                sasl_authenticate::Response { error_code, error_message: Some(why), ..Default::default() }
            }
        };
        Ok(write_response::<sasl_authenticate::Request>(header.version, header.correlation_id, &response))
    }

    /// Answers a message that came without a header. Such an answer has no room for an error.
    pub(crate) async fn bare_message(&mut self, message: &[u8]) -> Result<Frame, Fault> {
        Box::pin(self.step(message)).await.map(|answer| write_bare(&answer)).map_err(Fault::NotLoggedIn)
    }

    /// Takes the client's next message of SASL. Returns the answer, or why the login has failed.
    async fn step(&mut self, message: &[u8]) -> Result<Bytes, String> {
        let (authority, client) = (self.broker.authority(), &self.connection.session);
        let (session, last) = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Chosen(name) => {
                match sasl::begin(authority, client, self.transport.clone(), &name, message).await {
                    Step::Done(session, last) => (session, last),
                    Step::Challenge(challenge, scram) => {
                        self.phase = Phase::Challenged(scram);
                        return Ok(challenge.into());
                    }
                }
            }
            Phase::Challenged(scram) => scram.finish(authority, message).await,
            Phase::Idle | Phase::Failed(_) => return Err("SaslHandshake must come first".to_owned()),
        };
        // Even where rules are not enforced: SCRAM cannot be completed without the right password.
        if let Some(why) = session.login_error() {
            return Err(why.to_owned());
        }
        self.client.adopt(session).await;
        self.renew_by = None;
        self.wait_for_earlier_requests().await;
        Ok(last.into())
    }

    /// A request is carried out before its pause, so a client could skip each pause by reconnecting.
    async fn wait_for_earlier_requests(&self) {
        self.broker.authority().wait_for_earlier_use(self.client.session(), Meter::Requests).await;
    }
}
