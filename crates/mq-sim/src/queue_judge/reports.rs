//! Judges what workers see of their brokers' consumers, which no engine does.

use super::QueueJudge;
use super::account::Moment;
use mq_model::queues::{ConsumerId, Delivery, Pull, Token};

/// What a worker has seen or done.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Report {
    Received(Delivery),
    /// It has given a job back, after its pull with this sequence.
    GivenBack {
        consumer: ConsumerId,
        sequence: u64,
        token: Token,
    },
    /// Its broker hands it no job because of a suspect.
    Withheld {
        consumer: ConsumerId,
        at_ms: u64,
    },
    /// The worker believes in its lock after the reply to its pull with this sequence, which has listed no losses.
    Running {
        consumer: ConsumerId,
        sequence: u64,
        token: Token,
    },
    /// It was told that its job is accepted.
    Accepted(Token),
}

impl QueueJudge {
    pub(super) fn take_report(&mut self, queue: usize, report: Report) {
        match report {
            Report::Received(delivery) => self.received(queue, delivery),
            Report::GivenBack { consumer, sequence, token } => {
                self.accounts[queue].given_back.insert(consumer, (token, sequence));
            }
            Report::Withheld { consumer, at_ms } => self.check_withheld(queue, consumer, at_ms),
            Report::Running { consumer, sequence, token } => {
                self.check_running(queue, consumer, sequence, token);
            }
            Report::Accepted(token) => {
                if self.accounts[queue].fate(token.offset).settled.is_none() && !self.has_incomplete_leader {
                    self.violation.get_or_insert(format!("Q17: {token:?} is called accepted, but is not"));
                }
            }
        }
    }

    pub(super) fn check_given_back(
        &self,
        queue: usize,
        token: Token,
        pull: &Pull,
        moment: Moment,
    ) -> Result<(), String> {
        let Some(presence) = &pull.presence else { return Ok(()) };
        match self.accounts[queue].given_back.get(&presence.consumer) {
            Some((given_back, sequence))
                if *sequence < presence.sequence
                    && self
                        .valid_lock(queue, given_back.offset, 0, moment)
                        .is_some_and(|it| it.token == *given_back) =>
            {
                Err(format!("Q18: {token:?} overtakes {given_back:?}, which its worker has given back"))
            }
            _ => Ok(()),
        }
    }
}
