//! What classic members say in their bytes, if they are consumers. Any member can send any bytes.

use super::GroupDescription;
use super::command::Member;
use mq_kafka_wire::consumer_protocol;

impl Member {
    /// Whether the member uses Kafka's classic protocol.
    pub(super) fn is_classic(&self) -> bool {
        !self.protocol_type.is_empty()
    }

    /// What a classic consumer has subscribed to and owned at its last join, which is the same in all its protocols.
    /// `None`: the member is no consumer, or its metadata do not decode.
    pub(super) fn classic_subscription(&self) -> Option<consumer_protocol::Subscription> {
        let protocol = self.protocols.first().filter(|_| self.protocol_type == GroupDescription::CONSUMER)?;
        consumer_protocol::Subscription::from_bytes(protocol.metadata.clone()).ok()
    }
}
