//! Ends the cycles of dead letters that pass a `dead.letter.topic`.
//!
//! A dead letter does not return to a topic in which it has died since a consumer last failed with it: it would go round
//! for ever without anybody's doing. Exchanges keep that rule by the header `x-death`, but as in RabbitMQ only a rejection
//! counts there. Here used-up attempts count too, or a loop of retries through a second topic would lose its records.

use super::Cause;
use mq_types::batch::Record;

/// The header with the topics in which a record has died since its last failed delivery, and then the topic to which it was
/// moved; separated by commas.
pub const DEAD_PATH_HEADER: &str = "mq-dead-path";
/// A longer path counts as a cycle. Cutting it instead would let a longer cycle go on.
const TOPICS_MAX_COUNT: usize = 100;

/// The topics to which a dead letter must not return.
#[derive(Debug)]
pub struct DeadPath<'a> {
    topics: Vec<&'a str>,
}

impl<'a> DeadPath<'a> {
    /// The path of a record that has just died in this topic.
    ///
    /// A header that ends in another topic was copied by a client, and a record that is published again begins anew.
    pub fn of(record: &'a Record, topic: &'a str, cause: Cause) -> DeadPath<'a> {
        if cause.is_failure() {
            return DeadPath { topics: Vec::new() };
        }
        let header = record.headers.iter().find(|header| header.key == DEAD_PATH_HEADER);
        let text = header.and_then(|header| str::from_utf8(header.value.as_deref()?).ok());
        let text = text.filter(|text| text.rsplit(',').next() == Some(topic)).unwrap_or(topic);
        DeadPath { topics: text.split(',').take(TOPICS_MAX_COUNT).collect() }
    }

    /// Whether a move to this topic would close a cycle.
    pub fn closes_cycle(&self, target: &str) -> bool {
        self.topics.len() >= TOPICS_MAX_COUNT || self.topics.contains(&target)
    }

    /// The value of [`DEAD_PATH_HEADER`] for the copy in this topic.
    pub fn header_for(&self, target: &str) -> String {
        [self.topics.as_slice(), &[target]].concat().join(",")
    }
}
