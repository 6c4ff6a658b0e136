//! The hooks around sends and handlers, through which an application adds tracing or metrics.

use std::{collections::HashMap, fmt, sync::Arc};

use futures::future::BoxFuture;
use mq_proto::v1::Header;

use crate::{
    error::ClientError,
    handler::{HandlerError, ReceivedRecord},
    producer::ProducerRecord,
};

pub(crate) type OutcomeCallback = Box<dyn FnOnce(Result<(), &ClientError>) + Send>;

/// Is called in the sender's context for each [`ProducerRecord`] that is sent, also by keyed and atomic calls and by
/// processors. Batches that the application has built itself are sent as they are.
#[derive(Clone)]
pub struct SendHook(Arc<dyn Fn(&mut Outgoing<'_>) + Send + Sync>);

/// A record that is about to be sent.
pub struct Outgoing<'a> {
    /// The record's topic.
    pub topic: &'a str,
    /// The record as the application has passed it.
    pub record: &'a ProducerRecord,
    /// Headers to add, which replace the record's headers of the same key. An empty value only removes those.
    pub headers: HashMap<String, String>,
    callback: Option<OutcomeCallback>,
}

impl Outgoing<'_> {
    /// Sets a function that gets the outcome of the send. The sender is told of a failure nevertheless.
    pub fn on_outcome(&mut self, callback: impl FnOnce(Result<(), &ClientError>) + Send + 'static) {
        self.callback = Some(Box::new(callback));
    }
}

impl SendHook {
    /// The function must not block.
    pub fn new(hook: impl Fn(&mut Outgoing<'_>) + Send + Sync + 'static) -> SendHook {
        SendHook(Arc::new(hook))
    }

    /// Adds the hook's headers to the record.
    pub(crate) fn apply(&self, topic: &str, record: &mut ProducerRecord) -> Option<OutcomeCallback> {
        let mut outgoing = Outgoing { topic, record, headers: HashMap::new(), callback: None };
        (self.0)(&mut outgoing);
        let Outgoing { headers, callback, .. } = outgoing;

        record.headers.retain(|header| !headers.contains_key(&header.key));
        let mut added = Vec::from_iter(headers.into_iter().filter(|(_, value)| !value.is_empty()));
        // A repeated keyed call must have its headers in the same order.
        added.sort_unstable();
        record
            .headers
            .extend(added.into_iter().map(|(key, value)| Header { key, value: Some(value.into()) }));
        callback
    }
}

/// The run of a handler, which begins when this is polled.
pub type Handling<'a> = BoxFuture<'a, Result<(), HandlerError>>;

type WrapHandler = dyn for<'a> Fn(&ReceivedRecord, Handling<'a>) -> Handling<'a> + Send + Sync;

/// Wraps each run of the handlers of [`Client::work`](crate::Client::work) and [`Consumer::run`](crate::Consumer::run).
#[derive(Clone)]
pub struct HandlerHook(pub(crate) Arc<WrapHandler>);

impl HandlerHook {
    /// The function returns a future that awaits the handler, and whose result counts as the handler's.
    pub fn new(
        hook: impl for<'a> Fn(&ReceivedRecord, Handling<'a>) -> Handling<'a> + Send + Sync + 'static,
    ) -> HandlerHook {
        HandlerHook(Arc::new(hook))
    }
}

impl fmt::Debug for SendHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendHook").finish_non_exhaustive()
    }
}

impl fmt::Debug for HandlerHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandlerHook").finish_non_exhaustive()
    }
}
