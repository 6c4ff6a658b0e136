//! The input, the errors and the running of handlers, which workers, consumers and processors share.

use std::{any::Any, collections::HashMap, error::Error, fmt, panic::AssertUnwindSafe};

use futures::FutureExt;
use mq_proto::v1::{Header, Record};
use tracing::subscriber::NoSubscriber;

use crate::{
    error::ClientError,
    hooks::{HandlerHook, Handling},
    producer::{Ledger, with_own_sends},
};

/// The most characters of an error that a dead letter keeps.
const REASON_CHARS_MAX: usize = 200;

/// The error of a handler. The operator `?` converts any error to it, and `into` a text.
pub type HandlerError = Box<dyn Error + Send + Sync>;

/// A record, and where it is from.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReceivedRecord {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The record, with its offset.
    pub record: Record,
}

impl ReceivedRecord {
    /// The headers whose values are UTF-8. Of a key that is repeated, the last value counts.
    pub fn text_headers(&self) -> HashMap<String, String> {
        let text = |Header { key, value }: &Header| {
            Some((key.clone(), str::from_utf8(value.as_ref()?).ok()?.to_owned()))
        };
        self.record.headers.iter().filter_map(text).collect()
    }

    pub(crate) fn failed_with(&self, source: HandlerError) -> RunError {
        RunError::Handler {
            topic: self.topic.clone(),
            partition: self.partition,
            offset: self.record.offset,
            source,
        }
    }
}

/// Why [`Consumer::run`](crate::Consumer::run) or [`Processor::run`](crate::Processor::run) has ended.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The handler has failed or panicked. The group resumes at this record.
    #[error("the handler failed at offset {offset} of partition {partition} of {topic}: {source}")]
    Handler {
        /// The record's topic.
        topic: String,
        /// The record's partition.
        partition: i32,
        /// The offset of the record, or of the first record of a processor's batch.
        offset: i64,
        /// The handler's error.
        source: HandlerError,
    },
    /// Reading, committing or a send has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Runs a handler inside its hook. Returns its result, and the sends that it has made.
pub(crate) async fn run_handler(
    hook: Option<(&HandlerHook, &ReceivedRecord)>,
    handling: Handling<'_>,
) -> (Result<(), HandlerError>, Ledger) {
    let Some((hook, received)) = hook else { return with_own_sends(catch_panic(handling)).await };

    // The hook is to see a handler's panic as an error, and may also panic itself.
    let hooked = async move { (hook.0)(received, catch_panic(handling).boxed()).await };
    with_own_sends(catch_panic(hooked.boxed())).await
}

async fn catch_panic(handling: Handling<'_>) -> Result<(), HandlerError> {
    AssertUnwindSafe(handling).catch_unwind().await.unwrap_or_else(|panic| Err(panic_error(&*panic)))
}

pub(crate) fn panic_error(panic: &(dyn Any + Send)) -> HandlerError {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    format!("the handler panicked: {}", text.unwrap_or("no message")).into()
}

/// An error's text for a dead letter.
pub(crate) fn reason_text(error: &HandlerError) -> String {
    error.to_string().chars().take(REASON_CHARS_MAX).collect()
}

/// Logs with `tracing`. A program without a subscriber gets the warning on stderr, or its jobs would fail unnoticed.
pub(crate) fn warn(message: fmt::Arguments<'_>) {
    if tracing::dispatcher::get_default(tracing::Dispatch::is::<NoSubscriber>) {
        // Unlike `eprintln`, this does not panic if stderr is closed.
        let _ = std::io::Write::write_all(&mut std::io::stderr(), format!("mq: {message}\n").as_bytes());
    } else {
        tracing::warn!("{message}");
    }
}
