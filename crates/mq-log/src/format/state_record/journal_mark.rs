//! The part of a state file that says whether its shard has a journal.

/// The last mark in a state file counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalMark {
    Open { salt: u64 },
    Closed,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct JournalMessage {
    /// Absent: the journal is closed.
    #[prost(fixed64, optional, tag = "1")]
    salt: Option<u64>,
}

impl From<JournalMark> for JournalMessage {
    fn from(mark: JournalMark) -> JournalMessage {
        match mark {
            JournalMark::Open { salt } => JournalMessage { salt: Some(salt) },
            JournalMark::Closed => JournalMessage { salt: None },
        }
    }
}

impl From<JournalMessage> for JournalMark {
    fn from(message: JournalMessage) -> JournalMark {
        message.salt.map_or(JournalMark::Closed, |salt| JournalMark::Open { salt })
    }
}
