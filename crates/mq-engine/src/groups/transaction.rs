//! The requests and replies of transactions. Like those of groups, the types are their own wire format.
//!
//! A transactional id belongs to the coordinator that a group of that name would have. The coordinator decides, and
//! says what is left to do: an [`Ending`]. Any broker may carry that out, any number of times.

pub use crate::store::groups::transaction_request::Action;
pub use crate::store::groups::{
    End, Ending, Endings, Enlist, Init, Marker, Participants, Producer, StageOffsets, TransactionDescription,
    TransactionInfo, TransactionPage, TransactionPhase, TransactionRequest,
};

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
    /// `Enlist` or `End` could meet the next transaction.
    pub fn is_repeatable(&self) -> bool {
        self.only_reads()
            || matches!(
                self.action,
                Some(
                    Action::Complete(_)
                        | Action::Mark(_)
                        | Action::Hold(_)
                        | Action::Release(_)
                        | Action::LoadGroup(_)
                        | Action::Overdue(())
                )
            )
    }

    pub(super) fn is_release(&self) -> bool {
        matches!(self.action, Some(Action::Release(_)))
    }

    pub(super) fn is_for_every_coordinator(&self) -> bool {
        matches!(
            self.action,
            Some(
                Action::List(())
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
