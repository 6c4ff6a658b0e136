//! The part of a state record that says how far the log is compacted.

use mq_types::Offset;
use mq_types::compaction::{CleanPart, CompactionState};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct CompactionMessage {
    #[prost(uint64, tag = "1")]
    clean_end_offset: u64,
    #[prost(uint64, optional, tag = "2")]
    first_tombstone: Option<u64>,
    #[prost(uint64, tag = "3")]
    expired_below: u64,
    #[prost(uint64, optional, tag = "4")]
    expiring_below: Option<u64>,
    #[prost(int64, tag = "5")]
    expiring_since_ms: i64,
}

impl From<CompactionState> for CompactionMessage {
    fn from(state: CompactionState) -> CompactionMessage {
        CompactionMessage {
            clean_end_offset: state.clean.end_offset.0,
            first_tombstone: state.clean.first_tombstone.map(|offset| offset.0),
            expired_below: state.expired_below.0,
            expiring_below: state.expiring.map(|(offset, _)| offset.0),
            expiring_since_ms: state.expiring.map_or(0, |(_, since_ms)| since_ms),
        }
    }
}

impl From<CompactionMessage> for CompactionState {
    fn from(message: CompactionMessage) -> CompactionState {
        CompactionState {
            clean: CleanPart {
                end_offset: Offset(message.clean_end_offset),
                first_tombstone: message.first_tombstone.map(Offset),
            },
            expired_below: Offset(message.expired_below),
            expiring: message.expiring_below.map(|offset| (Offset(offset), message.expiring_since_ms)),
        }
    }
}
