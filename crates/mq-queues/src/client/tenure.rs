//! Ends a leader's background task with its leadership.
//!
//! A task's requests are forwarded to whichever broker leads. So without this rule a deposed leader would go on working
//! through a backlog beside its successor, and both would copy every record.

use mq_types::{Term, planted};

/// The term in which a replica leads its quorum. A task takes it when it begins, and checks it before each step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure(Term);

impl Tenure {
    /// The tenure of a replica in this term; `None`: it does not serve as the leader.
    pub fn of(term: Term, is_serving: bool) -> Option<Tenure> {
        is_serving.then_some(Tenure(term))
    }

    /// Whether a task may take another step, given the replica's tenure now. The step under way is always completed, because
    /// what it settles is not copied again.
    ///
    /// A later tenure does not count: another leader may have passed on what the task has read.
    pub fn lasts(self, present: Option<Tenure>) -> bool {
        present == Some(self) || planted!("task_outlives_its_leadership")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenure_ends_with_the_leadership_and_does_not_return() {
        let tenure = Tenure::of(Term(3), true).unwrap();
        let lasts = |term, is_serving| tenure.lasts(Tenure::of(Term(term), is_serving));
        assert!(lasts(3, true));
        assert!(!lasts(3, false) && !lasts(4, false) && !lasts(5, true));
    }
}
