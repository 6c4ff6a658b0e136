//! The permits that one partition of a queue with `rate.max` has borrowed from the `lender`. Each allows one delivery.

use super::context::{Borrowing, Output, TurnContext};
use super::lender::validity_ms;
use mq_model::config::Rate;
use mq_model::queues::{Borrow, Loan, LoanId};
use mq_types::planted;

/// After this time without news from the shell, the partition asks again, in ms.
const SILENCE_MS_MAX: u64 = 2_000;

/// A request for permits that has not brought any yet.
#[derive(Clone, Copy)]
struct Request {
    id: LoanId,
    asked_at_ms: u64,
    validity_ms: u64,
    /// The lender has named a later time.
    is_deferred: bool,
}

#[derive(Default)]
pub(super) struct Permits {
    count: u64,
    expires_ms: u64,
    request: Option<Request>,
    /// A moving average of the times that loans have taken to arrive.
    round_trip_ms: u64,
    last_id: LoanId,
    /// How many permits were used since the last request.
    used_count: u64,
}

impl Permits {
    pub(super) fn count(&self, context: &TurnContext<'_>) -> u64 {
        if context.steady_ms < self.expires_ms { self.count } else { 0 }
    }

    pub(super) fn use_one(&mut self) {
        self.used_count += u64::from(!planted!("flow_used_permit_given_back"));
        if !planted!("flow_permit_used_again") {
            self.count = self.count.saturating_sub(1);
        }
    }

    /// Whether the lender has said that there are no permits now.
    pub(super) fn is_deferred(&self) -> bool {
        self.request.is_some_and(|request| request.is_deferred)
    }

    /// Asks for so many permits, unless there are some, or a request is in flight.
    pub(super) fn borrow(
        &mut self,
        queue: u64,
        rate: Rate,
        wanted_count: u64,
        context: &mut TurnContext<'_>,
    ) {
        self.request.take_if(|request| request.asked_at_ms + SILENCE_MS_MAX <= context.steady_ms);
        if wanted_count == 0 || self.request.is_some() || self.count(context) > 0 {
            return;
        }

        // The numbers of locks are unique even if the leader begins again within its term.
        *context.last_lock += 1;
        let id = LoanId { quorum: context.quorum.0, term: context.term.0, number: *context.last_lock };

        let round_trip_ms = self.round_trip_ms;
        let validity_ms = validity_ms(rate, round_trip_ms);
        self.request = Some(Request { id, asked_at_ms: context.steady_ms, validity_ms, is_deferred: false });

        let previous = std::mem::replace(&mut self.last_id, id);
        let previous_number = if previous.term == id.term { previous.number } else { 0 };
        let previous_used_count = std::mem::take(&mut self.used_count);
        let request = Borrow { id, wanted_count, round_trip_ms, previous_number, previous_used_count };
        context.outputs.push(Output::Borrow(Borrowing { queue, request }));
    }

    /// Returns how many permits the partition has now.
    pub(super) fn take_loan(&mut self, loan: Loan, context: &TurnContext<'_>) -> u64 {
        match self.request.take_if(|request| request.id == loan.id) {
            Some(request) if loan.wait_ms > 0 => {
                self.request = Some(Request { is_deferred: true, ..request });
            }
            Some(request) if loan.count > 0 => {
                self.count = loan.count;
                self.expires_ms = request.asked_at_ms + request.validity_ms;
                self.round_trip_ms =
                    (3 * self.round_trip_ms + context.steady_ms - request.asked_at_ms).div_ceil(4);
            }
            _ => {}
        }
        self.count(context)
    }
}
