//! Appends records again that a queue still needs, so that the old part of the log can be trimmed.

use super::Partition;
use super::acks::ProposalKind;
use super::produce::Proposal;
use super::queue_driver::Queues;
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::turn::Turn;
use mq_model::api::Error;
use mq_types::{Batch, Body};

impl Partition {
    /// Builds two entries for each request of this turn: one that names the originals, and the batch. If only the first
    /// is committed, nothing has happened.
    pub(super) fn build_copies(
        &mut self,
        status: &ReplicaStatus,
        builder: &mut Option<EntryBuilder>,
        turn: &mut Turn,
    ) {
        for (id, originals, batch) in std::mem::take(&mut self.copies) {
            let batch = batch.into_batch();
            let admitted = self.check_serving(status, turn).and_then(|()| {
                let builder = builder.as_mut().ok_or_else(|| turn.not_leader(status.leadership))?;
                self.check_copies(&originals, &batch)?;
                (!turn.admission.disk_full && builder.has_majority_with_room())
                    .then_some(builder)
                    .ok_or(Error::DiskFull)
            });
            match admitted {
                Ok(builder) => {
                    let (size_bytes, kind) = (batch.len_bytes(), ProposalKind::Copies(batch.span()));
                    builder.push(Body::Control(Queues::announce_copies(&originals).encode()));
                    let index = builder.push(Body::Data(batch));
                    self.proposals.push(Proposal { id: Some(id), index, size_bytes, kind });
                }
                Err(error) => turn.reply(id, Err(error)),
            }
        }
    }

    fn check_copies(&self, originals: &[u64], batch: &Batch) -> Result<(), Error> {
        let fits = originals.len() == batch.span() as usize
            && originals.is_sorted_by(|earlier, later| earlier < later)
            && originals.last().is_some_and(|last| *last < self.high_watermark.0)
            && batch.producer().is_none();
        fits.then_some(()).ok_or(Error::Internal { what: "copies of records do not match their originals" })
    }
}
