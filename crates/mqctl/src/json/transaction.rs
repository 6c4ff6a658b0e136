//! The JSON of the commands that show and abort transactions.

#![allow(missing_docs, reason = "the names say it, as they do in the JSON")]

use mq_client::v1::{self, TransactionState};
use serde::Serialize;

use super::group::Partitions;
use crate::record_format::timestamp_ms;

/// A transactional id in `transaction list`.
#[derive(Debug, Serialize)]
pub struct Summary {
    pub transactional_id: String,
    /// "empty", "open", "committing", "aborting", "committed" or "aborted".
    pub state: &'static str,
    pub producer_id: i64,
    pub producer_epoch: i32,
    pub timeout_ms: i32,
    pub began_at_ms: Option<i64>,
    pub changed_at_ms: i64,
}

/// `transaction describe`.
#[derive(Debug, Serialize)]
pub struct Description {
    #[serde(flatten)]
    pub summary: Summary,
    pub partitions: Partitions,
}

/// `transaction abort`.
#[derive(Debug, Serialize)]
pub struct Abort {
    pub dry_run: bool,
    /// As it was before the command.
    pub transaction: Description,
}

impl From<v1::Transaction> for Description {
    fn from(transaction: v1::Transaction) -> Description {
        let state = match transaction.state() {
            TransactionState::Unspecified => "unknown",
            TransactionState::Empty => "empty",
            TransactionState::Open => "open",
            TransactionState::Committing => "committing",
            TransactionState::Aborting => "aborting",
            TransactionState::Committed => "committed",
            TransactionState::Aborted => "aborted",
        };
        let mut partitions = Partitions::new();
        for named in transaction.partitions {
            partitions.entry(named.topic).or_default().push(named.partition);
        }
        let summary = Summary {
            transactional_id: transaction.transactional_id,
            state,
            producer_id: transaction.producer_id,
            producer_epoch: transaction.producer_epoch,
            timeout_ms: transaction.timeout_ms,
            began_at_ms: transaction.begin_time.map(|time| timestamp_ms(Some(&time))),
            changed_at_ms: timestamp_ms(transaction.change_time.as_ref()),
        };
        Description { summary, partitions }
    }
}
