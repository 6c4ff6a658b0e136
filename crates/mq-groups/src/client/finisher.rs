//! Ends a transaction that its coordinator has decided: takes the marker to each group and partition, and then tells the
//! coordinator. Every request may be repeated, so two brokers may end the same transaction without knowing of each other.

use mq_model::api::Error;
use mq_model::groups::{Action, Ending, Marker};
use mq_types::{QuorumId, planted};

/// How long one attempt may take, in ms. A partition without a leader must not hold up other transactions.
pub const ATTEMPT_MS_MAX: u64 = 3_000;
/// How many markers of one transaction are on their way at once.
const MARKERS_MAX_COUNT: usize = 256;

/// A request of a [`Finisher`].
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// For the leader of a partition.
    Mark(QuorumId, Marker),
    /// For the coordinator of a group, or of the transactional id.
    Coordinator(Box<mq_model::groups::Request>),
}

/// One attempt to end a transaction. All markers are sent even if one fails: each lets some readers go on.
#[derive(Debug)]
pub struct Finisher {
    ending: Ending,
    sent_count: usize,
    answered_count: usize,
    first_error: Option<Error>,
}

impl Finisher {
    /// An attempt that has sent nothing.
    pub fn new(ending: Ending) -> Finisher {
        Finisher { ending, sent_count: 0, answered_count: 0, first_error: None }
    }

    fn markers_count(&self) -> usize {
        self.ending.groups.len() + self.ending.quorums.len()
    }

    /// The next request that may be sent. If there is none and all are answered, the attempt is over.
    pub fn next_request(&mut self) -> Option<Request> {
        let Ending { id, marker, quorums, groups } = &self.ending;
        let (at, in_flight_count) = (self.sent_count, self.sent_count - self.answered_count);
        // The coordinator forgets a complete transaction, so a marker that is missing then would never be sent.
        let are_all_stored =
            (in_flight_count == 0 || planted!("completed_before_its_markers")) && self.first_error.is_none();
        let request = match groups.get(at) {
            _ if in_flight_count == MARKERS_MAX_COUNT => return None,
            Some(group) => Request::Coordinator(Box::new(Action::Mark(*marker).on(group))),
            None if at < self.markers_count() => Request::Mark(QuorumId(quorums[at - groups.len()]), *marker),
            None if at == self.markers_count() && are_all_stored => {
                Request::Coordinator(Box::new(Action::Complete(*marker).on(id)))
            }
            None => return None,
        };
        self.sent_count += 1;
        Some(request)
    }

    /// Takes the outcome of any one request.
    pub fn answered(&mut self, outcome: Result<(), Error>) {
        assert!(self.answered_count < self.sent_count, "each request has one outcome");
        self.answered_count += 1;
        if self.first_error.is_none() && !planted!("failed_marker_counts_as_stored") {
            self.first_error = outcome.err();
        }
    }

    /// Whether every marker has its outcome, so that at most the coordinator's entry is left.
    pub fn are_markers_answered(&self) -> bool {
        self.answered_count >= self.markers_count()
    }

    /// Ends the attempt, when it is over or has taken [`ATTEMPT_MS_MAX`].
    ///
    /// # Errors
    /// The transaction may still be ending, and needs another attempt.
    pub fn outcome(self) -> Result<(), Error> {
        match self.first_error {
            Some(error) if self.answered_count == self.sent_count => Err(error),
            _ if self.answered_count > self.markers_count() => Ok(()),
            _ => Err(Error::OutcomeUnknown {
                why: "timed out writing the transaction marker to a partition or group",
            }),
        }
    }
}
