//! The part of a state file that says whether its shard has a journal.

use super::stored;

/// The last mark in a state file counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalMark {
    Open { salt: u64 },
    Closed,
}

impl From<JournalMark> for stored::JournalMark {
    fn from(mark: JournalMark) -> stored::JournalMark {
        match mark {
            JournalMark::Open { salt } => stored::JournalMark { salt: Some(salt) },
            JournalMark::Closed => stored::JournalMark { salt: None },
        }
    }
}

impl From<stored::JournalMark> for JournalMark {
    fn from(message: stored::JournalMark) -> JournalMark {
        message.salt.map_or(JournalMark::Closed, |salt| JournalMark::Open { salt })
    }
}
