//! C3 and C5: the refusals that idempotent producers get.

use crate::history_builder::HistoryBuilder;
use mq_checker::Check::{C3, C5};
use mq_checker::history::Fact;
use mq_checker::history::ProduceOutcome::{self, AlreadyStored, ConditionFailed, OutOfOrder};
use mq_types::Term;

/// Of three batches only the first is stored, and acknowledged in term 2. A retry of one of them has this outcome.
fn retried(number: usize, outcome: ProduceOutcome) -> HistoryBuilder {
    let mut history = HistoryBuilder::new();
    history.idempotent = true;
    let batches = [history.produce(1, 2, 0), history.send(1, 1), history.send(1, 1)];
    let call = history.resend(&batches[number]).call;
    history.push(Fact::ProduceEnded { call, outcome });
    history.final_logs(0, &[&batches[0]]);
    history
}

#[test]
fn c3_only_a_stored_batch_may_be_called_stored() {
    retried(0, AlreadyStored).is_legal();
    retried(1, AlreadyStored).violates(C3, "was called stored");
}

#[test]
fn c5_only_a_deposed_leader_may_see_a_gap_where_there_is_none() {
    retried(0, OutOfOrder(Term(2))).violates(C5, "is called out of order");
    retried(1, OutOfOrder(Term(3))).violates(C5, "is called out of order");
    retried(1, OutOfOrder(Term(1))).is_legal();
    retried(2, OutOfOrder(Term(2))).is_legal();
}

#[test]
fn c5_only_a_deposed_leader_may_refuse_a_stored_batch_for_its_condition() {
    retried(0, ConditionFailed(Term(2))).violates(C5, "is called not appended");
    retried(0, ConditionFailed(Term(1))).is_legal();
    retried(1, ConditionFailed(Term(2))).is_legal();
}
