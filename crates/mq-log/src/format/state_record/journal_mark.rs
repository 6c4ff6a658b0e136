//! The part of a state log that says whether its shard has a journal, and which logs use it.

use super::stored;
use mq_types::QuorumId;
use std::collections::BTreeSet;

/// A change of what a state log says about the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JournalMark {
    Open(OpenJournal),
    Joined { salt: u64, users: BTreeSet<QuorumId> },
    Closed,
}

/// A journal that recovery must find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OpenJournal {
    pub(crate) salt: u64,
    /// The logs that may have entries which only the journal holds. With this list, the file is as long as its ring.
    /// `None`: any log of the shard may have such entries.
    pub(crate) users: Option<BTreeSet<QuorumId>>,
}

impl From<&JournalMark> for stored::JournalMark {
    fn from(mark: &JournalMark) -> stored::JournalMark {
        let (salt, users) = match mark {
            JournalMark::Open(OpenJournal { salt, users }) => (Some(*salt), users.as_ref()),
            JournalMark::Joined { salt, users } => (Some(*salt), Some(users)),
            JournalMark::Closed => (None, None),
        };
        let users = users.map(|users| stored::JournalUsers {
            quorums: users.iter().map(|quorum| quorum.0).collect(),
            are_added: matches!(mark, JournalMark::Joined { .. }),
        });
        stored::JournalMark { salt, users }
    }
}

impl From<stored::JournalMark> for JournalMark {
    fn from(message: stored::JournalMark) -> JournalMark {
        let Some(salt) = message.salt else { return JournalMark::Closed };
        let quorums = |users: stored::JournalUsers| users.quorums.into_iter().map(QuorumId).collect();
        match message.users {
            Some(users) if users.are_added => JournalMark::Joined { salt, users: quorums(users) },
            users => JournalMark::Open(OpenJournal { salt, users: users.map(quorums) }),
        }
    }
}
