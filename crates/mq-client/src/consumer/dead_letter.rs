//! The dead letter of a consumer's record, which has the same headers as that of a queue.

use mq_proto::v1::{ErrorReason, Header};
use mq_types::queue_header::{DELIVER_AT_HEADER, TTL_HEADER};

use crate::{
    client::Client,
    error::ClientError,
    handler::{HandlerError, ReceivedRecord, reason_text},
    keyed::KeyedOptions,
    producer::ProducerRecord,
};

/// These headers would delay the dead letter or let it expire, so they get other names.
const RENAMED_HEADERS: [(&str, &str); 2] =
    [(TTL_HEADER, "mq-dead-ttl-ms"), (DELIVER_AT_HEADER, "mq-dead-deliver-at")];

/// Returns when the dead letter is durable.
pub(super) async fn send(
    client: &Client,
    topic: &str,
    group: &str,
    received: &ReceivedRecord,
    error: &HandlerError,
) -> Result<(), ClientError> {
    let mut bare = ProducerRecord::from(received.record.clone());
    bare.headers.retain(|header| !header.key.starts_with("mq-dead-") || header.key == "mq-dead-key");
    for header in &mut bare.headers {
        if let Some((_, renamed)) = RENAMED_HEADERS.iter().find(|(key, _)| header.key == *key) {
            header.key = (*renamed).to_owned();
        }
    }

    let origin = format!("{}/{}@{}", received.topic, received.partition, received.record.offset);
    let death = [
        ("mq-dead-origin", origin),
        ("mq-dead-group", group.to_owned()),
        ("mq-dead-cause", "rejected".to_owned()),
        ("mq-dead-reason", reason_text(error)),
    ];
    let mut letter = bare.clone();
    letter
        .headers
        .extend(death.map(|(key, value)| Header { key: key.to_owned(), value: Some(value.into()) }));

    match client.produce_once(topic, [letter], KeyedOptions::default()).await {
        // As in a queue, a record that is too large with the headers about its death goes without them.
        Err(error) if error.reason() == ErrorReason::BatchTooLarge => {
            client.produce_once(topic, [bare], KeyedOptions::default()).await.map(drop)
        }
        stored => stored.map(drop),
    }
}
