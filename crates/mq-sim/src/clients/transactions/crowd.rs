//! So many producers end a transaction in one group that its coordinator forgets the older markers, also those of the
//! writers. Offsets of the first producer arrive late again and again. They would hang, and so must never be staged.

use super::writer::{key_of, name};
use crate::sometimes;
use mq_model::api::{self, Outcome};
use mq_model::groups::{Action, Commit, Marker, PartitionOffset, Producer, Reply, Request, StageOffsets};
use mq_model::image::Topic;

/// Enough for a coordinator to forget once.
const MARKERS_COUNT: i64 = 4_400;
const IN_FLIGHT_COUNT_MAX: usize = 16;
/// The controller gives out no such id in a run.
const FIRST_PRODUCER_ID: i64 = 1 << 40;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Mark { producer_id: i64 },
    StageLate,
}

#[derive(Default)]
pub(super) struct Crowd {
    sent_count: i64,
    in_flight_count: usize,
    /// The producers whose marker is to be sent, or sent again.
    unsent: Vec<i64>,
    first_ended: Option<i64>,
}

impl Crowd {
    pub(super) fn next_marker(&mut self) -> Option<(Step, Request)> {
        if self.in_flight_count == IN_FLIGHT_COUNT_MAX {
            return None;
        }
        if self.unsent.is_empty() && self.sent_count < MARKERS_COUNT {
            self.unsent.push(FIRST_PRODUCER_ID + self.sent_count);
            self.sent_count += 1;
        }
        let id = self.unsent.pop()?;
        self.in_flight_count += 1;
        let marker = Marker { producer: Producer { id, epoch: 0 }, number: 1, is_commit: false };
        Some((Step::Mark { producer_id: id }, Action::Mark(marker).on(&name(0))))
    }

    /// Offsets whose transaction was confirmed before the coordinator had given out any ticket.
    pub(super) fn late_offsets(&self, ledger: &Topic) -> Option<(Step, Request)> {
        let offsets = vec![PartitionOffset { partition: key_of(ledger, 0), ..Default::default() }];
        let commit = Commit { group: name(0), offsets, ..Commit::default() };
        let stage = StageOffsets { commit, producer_id: self.first_ended?, number: 1, ticket: Some(0) };
        Some((Step::StageLate, Action::StageOffsets(stage).on(&name(0))))
    }

    pub(super) fn answered(&mut self, step: Step, outcome: &Outcome) -> Result<(), String> {
        match (step, outcome) {
            (Step::Mark { producer_id }, _) => {
                self.in_flight_count -= 1;
                match outcome {
                    Ok(_) => _ = self.first_ended.get_or_insert(producer_id),
                    Err(_) => self.unsent.push(producer_id),
                }
            }
            (Step::StageLate, Ok(api::Reply::Group(Reply::Ticket(_)))) => {
                sometimes!("late offsets met a coordinator that had forgotten their marker");
            }
            (Step::StageLate, Ok(_)) => {
                return Err(format!(
                    "offsets of producer {:?} are staged after their marker",
                    self.first_ended
                ));
            }
            (Step::StageLate, Err(_)) => {}
        }
        Ok(())
    }
}
