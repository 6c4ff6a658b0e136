//! Loads a partition that is being restored. A request takes effect only at the offset that it names, so a restore can go
//! on after any interruption, and a late request does nothing.

use crate::partition::Control;
use crate::partition::acks::ProposalKind;
use crate::replica::EntryBuilder;
use mq_model::api::Error;
use mq_model::archive::{Change, ListChange, Load, Request, Seal};
use mq_types::batch::Batch;
use mq_types::{Body, Offset};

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

/// Adds the entries of one request. Returns what they are; `None`: the log ends elsewhere, and nothing was added.
pub(crate) fn build_load(
    request: Request,
    builder: &mut EntryBuilder,
    is_disk_full: bool,
) -> Result<Option<ProposalKind>, Error> {
    match request {
        Request::Load(_) if is_disk_full || !builder.has_majority_with_room() => Err(Error::DiskFull),
        Request::Load(load) => push_batches(load, builder),
        Request::Seal(seal) => Ok(push_seal(seal, builder)),
        _ => Err(Error::MISROUTED),
    }
}
