//! Refuses records whose delay, time to live or priority would not be honoured.
//!
//! The native APIs check each request before its records join those of other callers, so only its sender gets the error.
//! The Kafka port does not check, because Kafka accepts any header.

use crate::api::{Error, invalid};
use mq_model::config::TopicConfig;
use mq_model::image::Topic;
use mq_node::{Node, wall_ms};
use mq_types::batch::BatchError;
use mq_types::queue_header::DELIVER_AT_HEADER;
use mq_types::{Batch, Compression, queue_header};

/// The common prefix of the checked headers' keys.
const KEY_PREFIX: &[u8] = b"mq-";
/// A batch that decompresses to more than this is validated first, because only validation fits its size to the broker's memory.
const UNVALIDATED_BYTES_MAX: usize = 4 << 20;

/// Checks the headers of one record for a topic with these configs.
///
/// # Errors
/// A queue would not act on a header as the producer intends.
pub fn check_queue_headers<'a>(
    config: &TopicConfig,
    headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Result<(), Error> {
    for (key, value) in headers {
        queue_header::check(key, value).map_err(|problem| invalid("headers", problem))?;
        if key == DELIVER_AT_HEADER.as_bytes()
            && let Some(due_ms) = value.and_then(queue_header::number)
        {
            config
                .check_delay(due_ms.saturating_sub(wall_ms()))
                .map_err(|problem| invalid("headers", problem))?;
        }
    }
    Ok(())
}

/// Applies [`check_queue_headers`] to a batch that its producer has encoded. A malformed batch is left to its leader.
pub(crate) fn check_queue_headers_of_batch(node: &Node, topic: &Topic, batch: &Batch) -> Result<(), Error> {
    // A second decompression would slow down producers of plain logs, on which these headers have no effect.
    if topic.queues.is_empty() && batch.compression() != Ok(Compression::None) {
        return Ok(());
    }

    let records = match batch.records(UNVALIDATED_BYTES_MAX) {
        Err(BatchError::DecompressedTooLarge { .. }) => {
            node.validate_and_compress(batch, &TopicConfig::of(topic), None)?;
            batch.records(node.limits.decompressed_bytes_max)
        }
        records => records,
    };
    let Ok(mut records) = records else { return Ok(()) };
    if memchr::memmem::find(records.data(), KEY_PREFIX).is_none() {
        return Ok(());
    }

    let config = TopicConfig::of(topic);
    while let Some(headers) = records.next_headers() {
        check_queue_headers(&config, headers)?;
    }
    Ok(())
}
