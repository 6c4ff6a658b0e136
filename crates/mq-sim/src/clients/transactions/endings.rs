//! Runs the brokers' [`Finisher`]s. Sometimes they are dropped halfway, like a broker that dies.

use super::{CallKind, Transactions};
use crate::client_api::ClientRequest;
use crate::clients::{ClientIo, Clients};
use mq_groups::client::finisher::{ATTEMPT_MS_MAX, Finisher, Request};
use mq_model::api::Error;
use mq_model::groups::{Ending, Marker};
use mq_types::ErrorReason;

/// In one of so many turns, all attempts are dropped.
const DEATH_TURNS: u64 = 40;
/// While there are faults, one of so many searches for a leader is given up.
const GIVES_UP_ONE_IN: u64 = 4;

/// One attempt to end a transaction.
pub(super) struct Attempt {
    /// When it began, in microseconds. With the marker, this identifies it.
    began_at_us: u64,
    marker: Marker,
    finisher: Finisher,
    /// The requests that have met no leader, and go to another broker.
    misdirected: Vec<Request>,
    unanswered_count: usize,
}

#[derive(Debug)]
pub(super) struct EndingCall {
    began_at_us: u64,
    marker: Marker,
    request: Request,
}

impl Transactions {
    pub(super) fn take_ending(&mut self, ending: &Ending, now_us: u64) {
        self.books.decided(ending.marker);
        if self.attempts.iter().all(|attempt| attempt.marker != ending.marker) {
            self.attempts.push(Attempt {
                began_at_us: now_us,
                marker: ending.marker,
                finisher: Finisher::new(ending.clone()),
                misdirected: Vec::new(),
                unanswered_count: 0,
            });
        }
    }

    pub(super) fn ending_answered(&mut self, call: EndingCall, outcome: Result<(), Error>, is_healed: bool) {
        let EndingCall { began_at_us, marker, request } = call;
        if let (&Request::Mark(quorum, _), Ok(())) = (&request, &outcome) {
            self.keep_straggler((quorum, ClientRequest::Mark { quorum, marker }));
        }
        let is_its_own =
            |attempt: &&mut Attempt| attempt.began_at_us == began_at_us && attempt.marker == marker;
        let Some(attempt) = self.attempts.iter_mut().find(is_its_own) else { return };
        let has_met_no_leader = outcome
            .as_ref()
            .is_err_and(|error| matches!(error.reason(), ErrorReason::NotLeader | ErrorReason::NoLeader));
        attempt.unanswered_count -= 1;
        if has_met_no_leader && (is_healed || !self.random.one_in(GIVES_UP_ONE_IN)) {
            attempt.misdirected.push(request);
        } else {
            attempt.finisher.answered(outcome);
        }
    }
}

impl Clients {
    pub(super) fn run_endings(&mut self, io: &mut ClientIo<'_>) {
        let (all, mut calls) = (&mut self.transactions, Vec::new());
        if self.healed_at_us.is_none() && all.random.one_in(DEATH_TURNS) {
            all.attempts.clear();
        }
        for mut attempt in std::mem::take(&mut all.attempts) {
            let Attempt { began_at_us, marker, .. } = attempt;
            let new = std::iter::from_fn(|| attempt.finisher.next_request());
            for request in attempt.misdirected.drain(..).chain(new) {
                attempt.unanswered_count += 1;
                calls.push(EndingCall { began_at_us, marker, request });
            }
            if attempt.unanswered_count > 0 && io.context.now_us() < began_at_us + ATTEMPT_MS_MAX * 1_000 {
                all.attempts.push(attempt);
            } else if attempt.finisher.outcome().is_ok()
                && let Some(straggler) = all.held_back.remove(&(marker.producer.id, marker.number))
            {
                all.keep_straggler(straggler);
            }
        }
        for call in calls {
            let request = match call.request.clone() {
                Request::Mark(quorum, marker) => (quorum, ClientRequest::Mark { quorum, marker }),
                Request::Coordinator(request) => self.to_coordinator(*request),
            };
            self.call_for_transaction(CallKind::Ending(call), request, io);
        }
    }
}
