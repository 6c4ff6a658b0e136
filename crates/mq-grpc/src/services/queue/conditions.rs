//! The conditions that limit an operator's change to the locks and dead letters that the operator has seen.

use super::messages::death_filter;
use crate::services::convert::to_ms;
use mq_broker::api::{Error, invalid};
use mq_broker::queues::{ConditionalAction, ConditionalChange, Offsets, Operation};
use mq_proto::v1;
use prost_types::Timestamp;

/// The conditions of a request.
#[derive(Default, PartialEq)]
pub(super) struct Conditions {
    pub(super) versions: Vec<String>,
    pub(super) as_of: Option<Timestamp>,
    pub(super) filter: Option<v1::DeathFilter>,
}

impl Conditions {
    /// Limits an operation to the records that meet the conditions.
    pub(super) fn limit(self, operation: Operation) -> Result<Operation, Error> {
        if self == Conditions::default() {
            return Ok(operation);
        }
        let (action, Offsets { offsets }) = match operation {
            Operation::Settle(named) => (ConditionalAction::Settle, named),
            Operation::Redrive(named) => (ConditionalAction::Redrive, named),
            Operation::ReleaseLocks(named) => (ConditionalAction::ReleaseLocks, named),
            Operation::Purge(true) => (ConditionalAction::PurgeDead, Offsets::default()),
            _ => {
                return Err(invalid(
                    "dead",
                    "as_of and filter apply only to dead letters; set dead, or omit them",
                ));
            }
        };

        if !self.versions.is_empty() && self.versions.len() != offsets.len() {
            let problem = format!(
                "{} are given for {} offsets; give one for each offset",
                self.versions.len(),
                offsets.len()
            );
            return Err(invalid("versions", problem));
        }
        Ok(Operation::ChangeIf(ConditionalChange {
            action: action.into(),
            offsets,
            versions: self.versions.iter().map(|text| parse_version(text)).collect::<Result<_, _>>()?,
            as_of_ms: self.as_of.map(|time| to_ms("as_of", &time)).transpose()?,
            filter: death_filter(self.filter.unwrap_or_default())?,
        }))
    }
}

fn parse_version(text: &str) -> Result<u64, Error> {
    u64::from_str_radix(text, 16)
        .map_err(|_| invalid("versions", "one of them is not a version that Peek has returned"))
}
