//! What holds for the topics of AMQP's queues through whichever port they are reached, and where `mq-exchanges` joins
//! the broker.
//!
//! Reading order: `names` (queues as topics),  `user_ids`, `streams`, `dead_letter_exchange`, `delayed_messages`,
//! `exchange_calls` (what the broker asks of the exchanges), `trusted` (what they ask of the broker).

mod adopted_topics;
mod dead_letter_exchange;
mod delay;
mod delayed_messages;
mod exchange_calls;
mod foreign_records;
mod names;
mod streams;
mod trusted;
mod user_ids;

pub use crate::audit::amqp_arguments as arguments_text;
pub use crate::queueing::Publisher;
pub use adopted_topics::{alternate_exchange, stored_text};
pub use dead_letter_exchange::DeadLetterExchange;
pub use delay::Delay;
pub use delayed_messages::DelayedMessages;
pub(crate) use exchange_calls::AttachedExchanges;
pub use exchange_calls::{DeadLetter, DueMessage, ExchangeCalls, QueuedCopies};
pub(crate) use foreign_records::{keep_topic, keep_topics_of_groups};
pub use mq_controller::hosts;
pub use mq_model::amqp::*;
pub use mq_model::pattern::PartialPattern;
pub use names::{EXCLUSIVE_PREFIX, Names, isolated_topic_name, needs_no_rule, queue_permission, topic_name};
pub(crate) use streams::{check_added_partitions, correct_for_stream};
pub use trusted::{DirectReply, ReplyMessage, TrustedBroker};
pub use user_ids::{STAMP_HEADER, has_stamp, header, new_stamp};
pub(crate) use user_ids::{check_user_ids, without_unchecked_user_id};
