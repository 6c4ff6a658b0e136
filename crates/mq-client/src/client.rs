//! The client of a cluster, and its unary calls. They go to one broker as long as that answers.
//!
//! A request that was certainly not carried out is sent again until the request timeout: because the broker said so, or
//! because the broker could not be reached. A request whose outcome is unknown is sent again only if it changes nothing
//! and another broker is up. All other errors are returned to the caller.

use std::{any::Any, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, TryFutureExt, future::BoxFuture, stream::FuturesUnordered};
use mq_proto::v1::ItemError;
use mq_types::Backoff;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

use crate::{
    brokers::Brokers,
    connection::Connection,
    error::{Attempt, ClientError},
    jitter::jittered,
    jobs::{Enqueuer, Waits},
    options::Options,
    steering::TopicOutages,
};

/// The pause between two attempts. A broker may ask for a longer one.
const RETRY_BACKOFF: Backoff = Backoff { first_ms: 20, max_ms: 1_000 };

/// A connected client. Clones share the connections.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) brokers: Arc<Brokers>,
    pub(crate) outages: Arc<TopicOutages>,
    pub(crate) enqueuer: Arc<Enqueuer>,
    pub(crate) waits: Arc<Waits>,
}

/// The response to one attempt of a call.
pub(crate) trait Reply<Res>: Future<Output = Result<Response<Res>, Status>> + Send + 'static {}
impl<Res, Sent: Future<Output = Result<Response<Res>, Status>> + Send + 'static> Reply<Res> for Sent {}

/// How [`Client::command`] and [`Client::query`] send a request: `rpc!(group.list_groups)` calls that method of the service
/// that [`Connection::group`] returns.
macro_rules! rpc {
    ($service:ident.$method:ident) => {
        |broker, request| async move { broker.$service().$method(request).await }
    };
}

/// The response of any call. With it the loop of retries is compiled once, and not for each of some sixty calls.
type AnyResponse = Box<dyn Any + Send>;
/// Makes one attempt of a call at this broker, with this timeout.
type SendAttempt<'a> =
    dyn Fn(Connection, Duration) -> BoxFuture<'a, Result<AnyResponse, ClientError>> + Sync + 'a;

/// What a request does, which decides whether it may be carried out twice.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

/// The pauses between the attempts of one call.
pub(crate) struct Retries {
    deadline: Instant,
    pause_ms: u64,
}

impl Retries {
    /// Waits for the next attempt. False if that would come after the deadline.
    pub(crate) async fn wait(&mut self, at_least: Duration) -> bool {
        let next_at = Instant::now() + jittered(Duration::from_millis(self.pause_ms).max(at_least));
        if next_at >= self.deadline {
            return false;
        }
        tokio::time::sleep_until(next_at).await;
        self.pause_ms = RETRY_BACKOFF.next_ms(self.pause_ms);
        true
    }
}

impl Client {
    /// Connects to the first of `endpoints` that answers. One is enough: the client learns the other brokers from it.
    /// Give several if the endpoints that the brokers advertise cannot be reached from here. Endpoints have the form
    /// `host`, `host:port` or `http://host:port`, or `unix:PATH` for the socket in a broker's data directory; an empty list means
    /// [`crate::DEFAULT_ENDPOINT`].
    pub async fn connect<I>(endpoints: I, options: Options) -> Result<Client, ClientError>
    where
        I: IntoIterator,
        I::Item: AsRef<str>,
    {
        let mut given = endpoints
            .into_iter()
            .map(|endpoint| Connection::new(endpoint.as_ref(), &options))
            .collect::<Result<Vec<_>, _>>()?;
        if given.is_empty() {
            given.push(Connection::new(crate::DEFAULT_ENDPOINT, &options)?);
        }
        let client = Client {
            brokers: Brokers::start(&given, options).await,
            outages: Arc::default(),
            enqueuer: Arc::new(Enqueuer::new()),
            waits: Arc::new(Waits::new()),
        };
        if !client.brokers.up().is_empty() {
            return Ok(client);
        }
        // A broker that is starting accepts connections, and answers them when it is ready. Calls can wait for that.
        // The endpoints are tried together, because slow DNS lookups would add up.
        let mut connecting = FuturesUnordered::from_iter(given.iter().map(Connection::connect_again));
        let mut attempts = Vec::new();
        while let Some(connected) = connecting.next().await {
            match connected {
                Ok(_) => return Ok(client),
                Err(attempt) => attempts.push(attempt),
            }
        }
        attempts.sort_by_key(|attempt| given.iter().position(|given| given.endpoint() == attempt.endpoint));
        Err(ClientError::Unreachable { attempts })
    }

    /// The `host:port` of the broker that gets the unary calls now.
    pub fn endpoint(&self) -> String {
        self.brokers.best().endpoint().to_owned()
    }

    /// The options of this client.
    pub fn options(&self) -> &Options {
        &self.brokers.options
    }

    /// The pauses of a call that begins now.
    pub(crate) fn backoff(&self) -> Retries {
        Retries {
            deadline: Instant::now() + self.options().request_timeout,
            pause_ms: RETRY_BACKOFF.first_ms,
        }
    }

    /// Makes a call that must not be carried out twice.
    pub(crate) async fn command<Req: Clone + Sync, Res: Send + 'static, Sent: Reply<Res>>(
        &self,
        request: Req,
        send: impl Fn(Connection, Request<Req>) -> Sent + Sync,
    ) -> Result<Res, ClientError> {
        self.retry(Access::Write, request, send).await
    }

    /// The same as [`Client::command`], for a call that is not unary. `attempt` gets the broker and the time that is left.
    pub(crate) async fn command_with<
        Res: Send + 'static,
        Sent: Future<Output = Result<Res, ClientError>> + Send,
    >(
        &self,
        attempt: impl Fn(Connection, Duration) -> Sent + Sync,
    ) -> Result<Res, ClientError> {
        self.retry_with(Access::Write, attempt).await
    }

    /// Makes a call that changes nothing.
    pub(crate) async fn query<Req: Clone + Sync, Res: Send + 'static, Sent: Reply<Res>>(
        &self,
        request: Req,
        send: impl Fn(Connection, Request<Req>) -> Sent + Sync,
    ) -> Result<Res, ClientError> {
        self.retry(Access::Read, request, send).await
    }

    /// Whether an item of a broker's response lacks its leader. If so, the next call goes to another broker: this one
    /// may be cut off from the others.
    pub(crate) fn note_missing_leader(
        &self,
        broker: &Connection,
        errors: impl Iterator<Item = ItemError>,
    ) -> bool {
        let Some(error) = errors.map(ClientError::from).find(ClientError::is_about_leader) else {
            return false;
        };
        self.brokers.note_failure(broker, &error);
        true
    }

    async fn retry<Req: Clone + Sync, Res: Send + 'static, Sent: Reply<Res>>(
        &self,
        access: Access,
        request: Req,
        send: impl Fn(Connection, Request<Req>) -> Sent + Sync,
    ) -> Result<Res, ClientError> {
        let attempt = |broker: Connection, timeout| {
            let mut message = Request::new(request.clone());
            message.set_timeout(timeout);
            send(broker.clone(), message).map_ok_or_else(
                move |status| Err(broker.error(&status)),
                |response| Ok(response.into_inner()),
            )
        };
        self.retry_with(access, attempt).await
    }

    async fn retry_with<Res: Send + 'static, Sent: Future<Output = Result<Res, ClientError>> + Send>(
        &self,
        access: Access,
        attempt: impl Fn(Connection, Duration) -> Sent + Sync,
    ) -> Result<Res, ClientError> {
        let attempt = |broker, timeout| {
            attempt(broker, timeout).map_ok(|response| Box::new(response) as AnyResponse).boxed()
        };
        let response = self.retry_any(access, &attempt).boxed().await?;
        Ok(*response.downcast().expect("the response is that of this call"))
    }

    async fn retry_any(&self, access: Access, send: &SendAttempt<'_>) -> Result<AnyResponse, ClientError> {
        let mut backoff = self.backoff();
        let mut unreachable: Vec<Attempt> = Vec::new();
        loop {
            self.brokers.settled().await;
            let time_left = backoff.deadline.saturating_duration_since(Instant::now());
            let is_untried =
                |broker: &Connection| unreachable.iter().all(|tried| tried.endpoint != broker.endpoint());
            let next = self.brokers.usable().into_iter().find(is_untried);
            let Some(broker) = next.filter(|_| unreachable.is_empty() || !time_left.is_zero()) else {
                return Err(ClientError::Unreachable { attempts: unreachable });
            };
            let response = send(broker.clone(), time_left);
            let error = match self.brokers.unless_silent(&broker, response).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            self.brokers.note_failure(&broker, &error);
            if let ClientError::Unreachable { attempts } = error {
                unreachable.extend(attempts);
                continue;
            }
            unreachable.clear();
            self.brokers.settled().await;
            let needs_other = !error.retriable() && access == Access::Read && error.may_pass();
            if needs_other {
                let _ = timeout_at(backoff.deadline, self.brokers.others_probed(&broker)).await;
            }
            let has_other = self.brokers.has_other_than(&broker);
            let may_repeat = error.retriable() || (needs_other && has_other);
            // A broker that stops asks for a long pause, which another broker does not need.
            let pause =
                if has_other && error.is_about_leader() { Duration::ZERO } else { error.retry_after() };
            if !may_repeat || !backoff.wait(pause).await {
                return Err(error);
            }
        }
    }
}
