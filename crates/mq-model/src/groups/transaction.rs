//! The requests and replies of transactions. Like those of groups, the types are their own wire format.
//!
//! A transactional id belongs to the coordinator that a group of that name would have. The coordinator decides, and
//! says what is left to do: an [`Ending`]. Any broker may carry that out, any number of times.

use super::keys::Settlement;
use super::{Action, Enlist, Marker, Producer, TransactionInfo, TransactionPhase, TransactionRequest};

impl Producer {
    /// The highest epoch that Kafka's clients expect.
    pub const EPOCH_MAX: i32 = i16::MAX as i32 - 1;
}

impl Marker {
    /// The number by which an operator ends whichever transaction the producer has open in a partition.
    pub const OF_OPERATOR: i32 = 0;
}

impl TransactionRequest {
    pub(super) fn only_reads(&self) -> bool {
        matches!(
            self.action,
            Some(
                Action::Describe(())
                    | Action::SaveGroups(())
                    | Action::List(())
                    | Action::ListStaged(())
                    | Action::Enlist(Enlist { verify_only: true, .. })
            )
        )
    }

    /// Whether the request may be carried out twice, also late. A late `Init` would fence its own successor, and a late
    /// `Enlist` or `End` could meet the next transaction. A late `Claim` could bring its producer id in a second time.
    pub fn is_repeatable(&self) -> bool {
        self.only_reads()
            || matches!(&self.action, Some(Action::Claim(claim)) if claim.producer_id.is_none())
            || matches!(
                self.action,
                Some(
                    Action::Complete(_)
                        | Action::Mark(_)
                        | Action::Hold(_)
                        | Action::Release(_)
                        | Action::LoadGroup(_)
                        | Action::Settle(_)
                        | Action::Keys(_)
                        | Action::Overdue(())
                )
            )
    }

    /// Whether this asks to decide a transaction as committed.
    pub fn is_commit(&self) -> bool {
        match &self.action {
            Some(Action::End(end)) => end.is_commit,
            Some(Action::Settle(settle)) => settle.settlement() == Settlement::Commit,
            _ => false,
        }
    }

    /// Whether this ends a backup's hold on commits.
    pub fn is_release(&self) -> bool {
        matches!(self.action, Some(Action::Release(_)))
    }

    /// Whether the request is addressed to a coordinator itself, and not to one of its transactional ids.
    pub(super) fn has_no_name(&self) -> bool {
        matches!(
            self.action,
            Some(
                Action::Keys(_)
                    | Action::List(())
                    | Action::ListStaged(())
                    | Action::Overdue(())
                    | Action::Hold(_)
                    | Action::Release(_)
                    | Action::SaveGroups(())
            )
        )
    }
}

impl Action {
    /// The request for this action. See [`TransactionRequest::name`].
    pub fn on(self, name: &str) -> super::Request {
        super::Request::Transaction(TransactionRequest { name: name.to_owned(), action: Some(self) })
    }
}

impl TransactionInfo {
    /// The producer ids whose transactions this transactional id can tell about.
    pub fn producer_ids(&self) -> impl Iterator<Item = i64> + use<> {
        std::iter::once(self.producer.id).chain(self.marker.map(|marker| marker.producer.id))
    }

    /// The producer id and the number of the transaction whose markers are yet to come.
    pub fn unfinished(&self) -> Option<(i64, i32)> {
        match self.phase() {
            TransactionPhase::Idle => None,
            TransactionPhase::Open => Some((self.producer.id, self.number)),
            TransactionPhase::Ending => self.marker.map(|marker| (marker.producer.id, marker.number)),
        }
    }
}
