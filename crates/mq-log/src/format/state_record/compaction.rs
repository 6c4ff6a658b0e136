//! The part of a state record that says how far the log is compacted.

use super::stored;
use mq_types::Offset;
use mq_types::compaction::{CleanPart, CompactionState};

impl From<CompactionState> for stored::Compaction {
    fn from(state: CompactionState) -> stored::Compaction {
        stored::Compaction {
            clean_end_offset: state.clean.end_offset.0,
            first_tombstone: state.clean.first_tombstone.map(|offset| offset.0),
            expired_below: state.expired_below.0,
            expiring_below: state.expiring.map(|(offset, _)| offset.0),
            expiring_since_ms: state.expiring.map_or(0, |(_, since_ms)| since_ms),
        }
    }
}

impl From<stored::Compaction> for CompactionState {
    fn from(message: stored::Compaction) -> CompactionState {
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
