//! The JSON of the commands that show and abort transactions, and of those about half messages.

use mq_client::v1::{self, TransactionState};
use serde::Serialize;

use super::{
    group::{Partitions, by_topic},
    time_ms, unless_empty,
};
use crate::record_format::timestamp_ms;

from_message! { transaction: &v1::Transaction =>
    /// A transactional id in `transaction list`.
    pub struct Summary {
        pub transactional_id: String,
        /// "empty", "open", "committing", "aborting", "committed" or "aborted".
        pub state: &'static str = match transaction.state() {
            TransactionState::Unspecified => "unknown",
            TransactionState::Empty => "empty",
            TransactionState::Open => "open",
            TransactionState::Committing => "committing",
            TransactionState::Aborting => "aborting",
            TransactionState::Committed => "committed",
            TransactionState::Aborted => "aborted",
        },
        /// For `transaction abort --if-version`.
        pub version: Option<String> = unless_empty(&transaction.version),
        pub producer_id: i64,
        pub producer_epoch: i32,
        pub timeout_ms: i32,
        pub began_at_ms: Option<i64> = time_ms(transaction.begin_time),
        pub changed_at_ms: i64 = timestamp_ms(transaction.change_time.as_ref()),
    }
}

from_message! { transaction: v1::Transaction =>
    /// `transaction describe`.
    pub struct Description {
        #[serde(flatten)]
        pub summary: Summary = Summary::from(&transaction),
        pub partitions: Partitions = by_topic(transaction.partitions),
    }
}

/// `transaction abort`.
#[derive(Debug, Serialize)]
pub struct Abort {
    pub dry_run: bool,
    /// As it was before the command.
    pub transaction: Description,
}

/// `half prepare`.
#[derive(Debug, Serialize)]
pub struct Prepared {
    pub handle: String,
}

/// `half commit` and `half rollback`.
#[derive(Debug, Serialize)]
pub struct Resolved {
    pub already_resolved: bool,
}

/// A message in `half list`. `queue peek` shows all of its record.
#[derive(Debug, Serialize)]
pub struct Half {
    pub handle: String,
    /// In the companion.
    pub offset: i64,
    pub timestamp_ms: Option<i64>,
    pub unanswered_check_count: i32,
    /// Whether producers are not asked any more.
    pub given_up: bool,
    /// The beginning of the value, as text.
    pub value_preview: String,
}
