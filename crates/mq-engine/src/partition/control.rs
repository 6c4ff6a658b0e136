//! Control entries: changes to a partition that stand in its log between the records.
//!
//! Every replica applies a control entry at the same place in the log, so that all replicas delete the same records.
//! The layout is that of the message `Control` in `proto/mq/store/v1/partition.proto`.

use super::keys::KeyTable;
use bytes::Bytes;
use mq_model::archive::{Change, ListChange};
use mq_model::queues::QueueCommands;
use mq_model::store::partition::control::Kind as ControlKindWire;
use mq_model::store::partition::{
    Control as ControlWire, ForgetProducers as ForgetProducersWire, KeyChange,
    SetLogStart as SetLogStartWire, Tick,
};
use mq_types::batch::CallKey;
use mq_types::{Body, Offset};
use prost::Message;

/// The content of a control entry.
#[derive(Clone, Debug, PartialEq)]
pub enum Control {
    /// Records below this offset are deleted. Never above the high watermark at the time of the proposal.
    SetLogStart {
        /// The new log start.
        offset: Offset,
    },
    /// Changes of the partition's queues.
    Queues(QueueCommands),
    /// A change of the partition's object list.
    Objects(ListChange),
    /// A change of the partition's idempotency keys.
    Keys(KeyChange),
    /// A tick of a recurring schedule.
    Tick(Tick),
    /// The producer table forgets all producers and markers that it has not seen since an offset.
    ForgetProducers {
        /// Records below this offset are older than any batch that a producer may still retry.
        offset: Offset,
    },
}

/// The bytes of a control entry cannot be decoded by this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControlError {
    /// The bytes are no control message.
    #[error("the bytes of a control entry do not decode")]
    Malformed,
    /// The kind is unknown: a newer version wrote the entry.
    #[error("a control entry is of a kind that this version does not know; start a newer mq")]
    UnknownControl,
}

/// Refuses a peer's message if it has a control entry that cannot be applied: it does not decode, or it sets the log
/// start beyond the end of the log.
///
/// # Errors
/// The index of the first such entry, and what is wrong with it.
pub(super) fn check_payload(message: &mq_types::Message) -> Result<(), String> {
    for entry in &message.entries {
        let Body::Control(bytes) = &entry.body else { continue };
        let problem = match Control::decode(bytes) {
            Ok(Control::SetLogStart { offset }) if offset > entry.base_offset => {
                let end = entry.base_offset;
                format!("it sets the log start to {offset}, and the log ends at {end} there")
            }
            Ok(_) => continue,
            Err(error) => error.to_string(),
        };
        return Err(format!("entry {}: {problem}", entry.index));
    }
    Ok(())
}

impl Control {
    /// The bytes to store.
    pub fn encode(self) -> Bytes {
        let kind = match self {
            Control::SetLogStart { offset } => {
                ControlKindWire::SetLogStart(SetLogStartWire { offset: offset.0 })
            }
            Control::Queues(orders) => ControlKindWire::Queues(orders),
            Control::Objects(change) => ControlKindWire::Objects(change),
            Control::Keys(change) => ControlKindWire::Keys(change),
            Control::Tick(tick) => ControlKindWire::Tick(tick),
            Control::ForgetProducers { offset } => {
                ControlKindWire::ForgetProducers(ForgetProducersWire { offset: offset.0 })
            }
        };
        ControlWire { kind: Some(kind) }.encode_to_vec().into()
    }

    /// Decodes stored bytes.
    ///
    /// # Errors
    /// This version cannot decode the bytes. Such an entry must not be skipped: the replicas would diverge.
    pub fn decode(bytes: &Bytes) -> Result<Control, ControlError> {
        let wire = ControlWire::decode(bytes.clone()).map_err(|_| ControlError::Malformed)?;
        match wire.kind {
            Some(ControlKindWire::SetLogStart(wire)) => {
                Ok(Control::SetLogStart { offset: Offset(wire.offset) })
            }
            Some(ControlKindWire::Queues(orders)) if orders.are_known() => Ok(Control::Queues(orders)),
            Some(ControlKindWire::Keys(change)) if CallKey::decode_all(&change.announced).is_none() => {
                Err(ControlError::Malformed)
            }
            Some(ControlKindWire::Keys(change)) => Ok(Control::Keys(change)),
            Some(ControlKindWire::Tick(tick)) => Ok(Control::Tick(tick)),
            Some(ControlKindWire::Objects(ListChange { change: Some(Change::Seal(seal)) }))
                if !KeyTable::can_decode(&seal.keys) =>
            {
                Err(ControlError::Malformed)
            }
            Some(ControlKindWire::Objects(entry)) if entry.change.is_some() => Ok(Control::Objects(entry)),
            Some(ControlKindWire::ForgetProducers(wire)) => {
                Ok(Control::ForgetProducers { offset: Offset(wire.offset) })
            }
            _ => Err(ControlError::UnknownControl),
        }
    }
}
