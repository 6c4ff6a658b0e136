//! Logs each request in, hands it to its function, and makes the response.

use super::call::{Call, Client, Pending};
use super::frame::{Frame, Kind};
use super::reply::{Answer, Code, Outgoing, Refusal, refusal};
use super::{heartbeat, locks, offsets, pull, retries, route, send, transactions};
use bytes::Bytes;
use futures::TryFutureExt;
use mq_broker::api::invalid;
use mq_broker::auth::{Credentials, Meter};
use mq_broker::{BrokerSession, OffsetSpec};
use mq_port::Login;
use std::sync::Arc;

/// So much of a reason is sent and logged. It may quote the request.
const REMARK_BYTES_MAX: usize = 1_024;

/// What a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    Route,
    Heartbeat,
    Unregister,
    Send { has_short_names: bool },
    EndTransaction,
    Pull,
    CheckFilter,
    Members,
    Committed,
    Commit,
    Bound(OffsetSpec),
    OffsetByTime,
    EarliestTime,
    SendBack,
    Lock,
    Unlock,
    Unsupported(&'static str),
}

/// The request of a code, and RocketMQ's name for it.
fn look_up(code: i32) -> (Asked, &'static str) {
    let unsupported = |what| (Asked::Unsupported(what), "an unsupported request");
    match code {
        10 => (Asked::Send { has_short_names: false }, "SEND_MESSAGE"),
        310 | 320 => (Asked::Send { has_short_names: true }, "SEND_MESSAGE"),
        11 | 361 => (Asked::Pull, "PULL_MESSAGE"),
        14 => (Asked::Committed, "QUERY_CONSUMER_OFFSET"),
        15 => (Asked::Commit, "UPDATE_CONSUMER_OFFSET"),
        29 => (Asked::OffsetByTime, "SEARCH_OFFSET_BY_TIMESTAMP"),
        30 => (Asked::Bound(OffsetSpec::Latest), "GET_MAX_OFFSET"),
        31 => (Asked::Bound(OffsetSpec::Earliest), "GET_MIN_OFFSET"),
        32 => (Asked::EarliestTime, "GET_EARLIEST_MSG_STORETIME"),
        34 => (Asked::Heartbeat, "HEART_BEAT"),
        35 => (Asked::Unregister, "UNREGISTER_CLIENT"),
        36 => (Asked::SendBack, "CONSUMER_SEND_MSG_BACK"),
        37 => (Asked::EndTransaction, "END_TRANSACTION"),
        38 => (Asked::Members, "GET_CONSUMER_LIST_BY_GROUP"),
        41 => (Asked::Lock, "LOCK_BATCH_MQ"),
        42 => (Asked::Unlock, "UNLOCK_BATCH_MQ"),
        46 => (Asked::CheckFilter, "CHECK_CLIENT_CONFIG"),
        105 => (Asked::Route, "GET_ROUTEINFO_BY_TOPIC"),
        12 | 33 => unsupported("queries by key or id; use `mqctl search`"),
        324 | 325 => unsupported("request-reply"),
        370 => unsupported("recalls on this port"),
        400 | 401 | 200_050..=200_055 => {
            unsupported("pop; leave clientRebalance on, or use a client for gRPC")
        }
        _ => unsupported("the requests of mqadmin and the dashboard; use mqctl or the console"),
    }
}

/// Whether the client may continue as if the request had succeeded.
pub(super) fn is_fire_and_forget(request: &Frame) -> bool {
    match look_up(request.code).0 {
        Asked::Send { .. } | Asked::EndTransaction | Asked::Commit | Asked::Unlock => {
            request.may_be_one_way()
        }
        // Older C++ clients commit past the message even if its send-back fails.
        Asked::SendBack => request.is_cpp,
        _ => false,
    }
}

/// Whether the broker repeats the request after a transient failure.
fn is_repeated(asked: Asked, request: &Frame) -> bool {
    match asked {
        // A sender that does wait continues elsewhere, and a late copy would break its order.
        Asked::Send { .. } => request.kind == Kind::OneWay,
        // A late offset commit or unlock could undo a newer request, and losing one loses no message.
        Asked::Commit | Asked::Unlock => false,
        _ => is_fire_and_forget(request),
    }
}

/// Who has sent a connection's requests. Each may be signed, so a signature that was seen opens no connection.
pub(super) struct Logins {
    /// Nobody, or the user of the connection's certificate.
    pub(super) unsigned: Login,
    pub(super) signed: Login,
    /// The sender of the last request that was let in.
    pub(super) admitted: Option<BrokerSession>,
}

impl Logins {
    /// Completes when the client that was let in is not logged in any more, so that it cannot keep its connection.
    pub(super) async fn until_ended(&self) {
        match &self.admitted {
            Some(client) => drop(client.until_session_ends().await),
            None => std::future::pending().await,
        }
    }
}

/// The signed text is the values of the other fields in the order of their names, and then the body.
fn credentials(request: &Frame) -> Option<Credentials> {
    let key_id = request.fields.get("AccessKey").filter(|id| !id.is_empty())?;
    let is_signed = |name: &str| name != "Signature" && (name != "SecurityToken" || request.is_java);
    let mut fields = Vec::from_iter(request.fields.iter().filter(|(name, _)| is_signed(name)));
    fields.sort_unstable();
    // Java's binary header has the fields of a signed send or pull twice.
    fields.dedup();
    let head = String::from_iter(fields.into_iter().map(|(_, value)| value));
    let digest = request.fields.get("Signature").unwrap_or_default();
    Some(Credentials::from_signed_request(key_id, digest, head.into(), request.body.clone()))
}

/// What the response to a request needs of it.
pub(super) struct Responder {
    call: Call,
    pub(super) asked: Asked,
    name: &'static str,
    opaque: i32,
    is_one_way: bool,
    is_java: bool,
    is_admitted: bool,
    is_fire_and_forget: bool,
    /// The request, if the broker must repeat it after a transient failure.
    to_repeat: Option<Frame>,
}

/// Does the part of a request that must be done before the next is read.
pub(super) async fn begin(
    client: &Arc<Client>,
    logins: &mut Logins,
    request: Frame,
) -> (Responder, Answer<Pending>) {
    let (asked, name) = look_up(request.code);
    let credentials = credentials(&request);
    let is_anonymous_route = asked == Asked::Route && credentials.is_none();
    let login = match credentials {
        Some(credentials) => {
            logins.signed.log_in_again(credentials).await;
            &logins.signed
        }
        None => &logins.unsigned,
    };

    let call = Call {
        client: Arc::clone(client),
        broker: client.server.pool.broker.with_session(login.session().clone()).waiving_default_size_limit(),
    };
    let mut responder = Responder {
        call: call.clone(),
        asked,
        name,
        opaque: request.opaque,
        is_one_way: request.kind == Kind::OneWay,
        is_java: request.is_java,
        is_admitted: false,
        is_fire_and_forget: is_fire_and_forget(&request),
        to_repeat: None,
    };
    let is_anonymous_route = is_anonymous_route && call.broker.authority().admit(login.session()).is_err();
    if is_anonymous_route && client.server.settings.has_anonymous_routes {
        return (responder, Ok(Box::pin(route::anonymous_route(call, request))));
    }
    if let Err(error) = login.admit(name) {
        let mut refusal = Refusal::from(error);
        if is_anonymous_route {
            refusal.why.push_str("; a client that does not sign its requests for routes needs rocketmq_remoting.anonymous_routes");
        }
        return (responder, Err(refusal));
    }

    if is_repeated(asked, &request) {
        responder.to_repeat = Some(request.clone());
    }
    responder.is_admitted = true;
    logins.admitted = Some(call.broker.clone());
    (responder, dispatch(call, asked, request).await)
}

async fn dispatch(call: Call, asked: Asked, request: Frame) -> Answer<Pending> {
    let pause = call.broker.quota_pause(Meter::Requests);
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }

    Ok(match asked {
        Asked::Send { has_short_names } => {
            send::send(call, &request, if has_short_names { &send::SHORT_NAMES } else { &send::LONG_NAMES })
                .await?
        }
        Asked::Pull => pull::pull(call, &request)?,
        Asked::Commit => offsets::commit(&call, &request)?,
        Asked::Heartbeat => heartbeat::heartbeat(call, &request)?,
        Asked::Unregister => heartbeat::unregister(&call, &request),
        Asked::Lock => locks::lock(&call, &request)?,
        Asked::Unlock => locks::unlock(&call, &request)?,
        Asked::Route => Box::pin(route::route(call, request)),
        Asked::EndTransaction => Box::pin(transactions::end(call, request)),
        Asked::CheckFilter => Box::pin(heartbeat::check_filter(request)),
        Asked::Members => Box::pin(heartbeat::members(call, request)),
        Asked::Committed => Box::pin(offsets::committed(call, request)),
        Asked::Bound(spec) => Box::pin(offsets::bound(call, request, spec)),
        Asked::OffsetByTime => Box::pin(offsets::by_time(call, request)),
        Asked::EarliestTime => Box::pin(offsets::earliest_time(call, request)),
        Asked::SendBack => Box::pin(retries::send_back(call, request)),
        Asked::Unsupported(what) => {
            return Err(refusal(
                Code::NotSupported,
                format!("request {}: mq does not support {what}", request.code),
            ));
        }
    })
}

impl Responder {
    pub(super) async fn respond(self, outcome: Answer<Outgoing>) {
        match (outcome, &self.to_repeat) {
            (Err(refusal @ Refusal { code: Code::NotAvailable, .. }), Some(_)) => {
                // A task of its own outlives the connection, and holds up no request for another partition.
                tokio::spawn(self.repeat(refusal));
            }
            (outcome, _) => {
                if let Some(response) = self.response(outcome) {
                    drop(self.call.client.outbox.send(response).await);
                }
            }
        }
    }

    async fn repeat(mut self, refusal: Refusal) {
        let request = self.to_repeat.as_mut().expect("the request was kept");
        // The body is a slice that would keep the whole frame in memory.
        request.body = Bytes::copy_from_slice(&request.body);

        let attempt = || Box::pin(dispatch(self.call.clone(), self.asked, request.clone())).try_flatten();
        let outcome = self.call.server().repeats.repeat(request, refusal, attempt).await;

        // Waiting for room in the outbox would keep the request beyond its memory permit.
        if let Some(response) = self.response(outcome) {
            drop(self.call.client.outbox.try_send(response));
        }
    }

    fn response(&self, outcome: Answer<Outgoing>) -> Option<Outgoing> {
        let mut response = match outcome {
            Ok(response) => response,
            Err(refusal) => self.refuse(refusal)?,
        };
        response.frame.opaque = self.opaque;
        (!self.is_one_way).then_some(response)
    }

    fn refuse(&self, Refusal { code, mut why, is_counted }: Refusal) -> Option<Outgoing> {
        why.truncate(why.floor_char_boundary(REMARK_BYTES_MAX));
        if !is_counted {
            self.call.broker.count_rejection(&invalid("request", &why));
        }
        // The libraries try most requests again for ever, and tell only their own log.
        let may_lose_message =
            self.is_fire_and_forget && !matches!(self.asked, Asked::Commit | Asked::Unlock);
        let passes = matches!(code, Code::NotAvailable | Code::NoSubscription) && !may_lose_message;
        if self.is_admitted && !passes {
            self.call.report(&format!("{} is refused: {why}", self.name));
        }

        if self.would_misread_refusal() {
            return None;
        }
        let mut response = Outgoing::response(code);
        response.frame.remark = why;
        Some(response)
    }

    /// Such a request is refused by silence, after which the client tries again.
    fn would_misread_refusal(&self) -> bool {
        match self.asked {
            // Java's version 4 reads "nothing is committed", and skips to the end of the partition.
            Asked::Committed => true,
            // Go's client reads "stored", and drops the message; or "no members", and gives up its partitions.
            Asked::SendBack | Asked::Members => !self.is_java,
            _ => false,
        }
    }
}
