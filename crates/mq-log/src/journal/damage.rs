//! The report of a journal that could not be replayed whole.

use mq_types::QuorumId;
use std::fmt;
use std::path::PathBuf;

/// A journal that has lost appends which may have been acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalDamage {
    /// The journal, or its directory if it is missing. Relative to the data directory.
    pub file: PathBuf,
    /// The position of the first damaged block; `None`: the file is missing.
    pub position: Option<u64>,
    /// The logs that may lack entries.
    pub quorums: Vec<QuorumId>,
}

impl fmt::Display for JournalDamage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        match self.position {
            Some(position) => {
                write!(formatter, "the journal {file} is corrupt or incomplete at byte {position}")
            }
            None => write!(formatter, "the journal in {file} is missing"),
        }
    }
}
