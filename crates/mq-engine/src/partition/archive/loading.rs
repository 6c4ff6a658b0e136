//! Loads a partition that is being restored. A request takes effect only at the offset that it names, so a restore can go
//! on after any interruption, and a late request does nothing.

use crate::partition::acks::ProposalKind;
use crate::partition::produce::Proposal;
use crate::partition::{Control, Partition};
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::turn::Turn;
use mq_model::api::{self, Error};
use mq_model::archive::{Change, ListChange, Load, Reply, Request, Seal};
use mq_types::batch::Batch;
use mq_types::{Body, Offset};

impl Partition {
    /// Builds entries from the requests of this turn, or refuses them.
    pub(in crate::partition) fn build_loads(
        &mut self,
        status: &ReplicaStatus,
        builder: &mut Option<EntryBuilder>,
        turn: &mut Turn,
    ) {
        for (id, request) in std::mem::take(&mut self.archive.loads) {
            let is_closed = self.topic.as_deref().is_some_and(|topic| topic.is_closed);
            let Some(builder) = builder.as_mut().filter(|_| status.serving && is_closed) else {
                turn.reply(id, Err(turn.not_leader(status.leadership)));
                continue;
            };
            let built = match request {
                Request::Load(_) if turn.admission.disk_full || !builder.has_majority_with_room() => {
                    Err(Error::DiskFull)
                }
                Request::Load(load) => push_batches(load, builder),
                Request::Seal(seal) => Ok(push_seal(seal, builder)),
                _ => Err(Error::MISROUTED),
            };
            match built.transpose() {
                Some(Ok(kind)) => {
                    let index = builder.next_index().previous();
                    self.proposals.push(Proposal { id: Some(id), index, size_bytes: 0, kind });
                }
                Some(Err(error)) => turn.reply(id, Err(error)),
                None => turn.reply(id, Ok(api::Reply::Archive(Reply::NextOffset(builder.next_offset().0)))),
            }
        }
    }
}

/// `None`: the log ends elsewhere.
fn push_batches(load: Load, builder: &mut EntryBuilder) -> Result<Option<ProposalKind>, Error> {
    let (mut batches, mut end) = (Vec::new(), builder.next_offset());
    for timed in load.batches {
        let batch =
            Batch::decode(timed.batch).map_err(|error| Error::CorruptBatch { problem: error.to_string() })?;
        if std::mem::replace(&mut end, batch.end_offset()) != batch.base_offset() {
            return Ok(None);
        }
        batches.push((timed.appended_at_ms, batch));
    }
    let kind = (!batches.is_empty()).then_some(ProposalKind::Loaded(end));
    for (appended_at_ms, batch) in batches {
        builder.push_at(appended_at_ms, Body::Data(batch));
    }
    Ok(kind)
}

/// `None`: the log ends elsewhere.
fn push_seal(seal: Seal, builder: &mut EntryBuilder) -> Option<ProposalKind> {
    if builder.next_offset().0 != seal.end_offset {
        return None;
    }
    let offset = Offset(seal.log_start.min(seal.end_offset));
    for control in
        [Control::SetLogStart { offset }, Control::Objects(ListChange { change: Some(Change::Seal(seal)) })]
    {
        builder.push_at(builder.last_appended_at_ms(), Body::Control(control.encode()));
    }
    Some(ProposalKind::Sealed)
}
