//! Violations, and their texts for people.

use crate::history::{Identity, Producer};
use mq_types::QuorumId;
use std::fmt;

/// The checks. Do not change their numbers: tables of planted bugs name them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// The history contradicts itself, so nothing can be concluded. The recorder is wrong, not the cluster.
    History,
    /// An offset has the same record in all acknowledgements, all reads and all logs.
    C1,
    /// A record is stored at most once if its producer is idempotent, else at most once per attempt.
    C2,
    /// Every acknowledged record is at its offset in the final log, unless it was legally deleted.
    C3,
    /// No record is read that was never sent, or that was certainly refused.
    C4,
    /// Batches stay whole. Records are in the order of their sequence numbers where that was promised. No batch of an
    /// idempotent producer is refused as if acknowledged ones were missing.
    C5,
    /// A fetch from offset p returns p, p+1, …. A reader neither skips records nor steps back, unless it seeks.
    C6,
    /// A record has a higher offset than everything acknowledged before it was sent. The same holds for the end
    /// offset (LATEST) and for the high watermark that a leader of the same or a later term shows in answers to later
    /// requests.
    C7,
    /// The high watermark never goes back, and never exceeds what a majority has durably.
    C8,
    /// Every record that was read is in the final log, unless it was legally deleted.
    C9,
    /// The log start only grows, by policy or request. Nothing below it is read.
    C10,
    /// In a group a partition has one reader, and only its holder commits. A committed offset stays until the next one.
    /// No member is expelled before its timeout. A generation has one leader and one set of assignments.
    C11,
    /// After the faults have ended, everything works again within the deadlines.
    C13,
    /// All replicas have the same records.
    C14,
    /// Raft's own guarantees: leaders, logs, terms, votes, members.
    C15,
    /// Compaction removes no key's last value, and no tombstone while a voter has a value that it deletes.
    C16,
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A violation of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The check.
    pub check: Check,
    /// The number of the event that showed the violation, from 0. The number of events if only the end of the history
    /// showed it.
    pub event: u32,
    /// When the event happened, in microseconds since the history began.
    pub at_us: u64,
    /// The partition or other quorum that the violation is about.
    pub quorum: Option<QuorumId>,
    /// What happened, with the numbers of the other events involved.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { check, event, at_us, quorum, text } = self;
        write!(f, "{check} at event {event} ({}.{:06} s)", at_us / 1_000_000, at_us % 1_000_000)?;
        if let Some(quorum) = quorum {
            write!(f, ", quorum {quorum}")?;
        }
        write!(f, ": {text}")
    }
}

/// Where the checks report violations.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The event that is being checked.
    pub(crate) event: u32,
    pub(crate) at_us: u64,
    /// The quorum that is being checked.
    pub(crate) quorum: Option<QuorumId>,
    pub(crate) kept: Vec<Violation>,
    /// The number of violations, kept or not.
    pub(crate) count: u64,
}

/// The number of violations to keep. One broken guarantee often shows again in each later event.
const VIOLATIONS_KEPT_MAX: usize = 100;

impl Findings {
    pub(crate) fn add(&mut self, check: Check, text: String) {
        self.count += 1;
        if self.kept.len() < VIOLATIONS_KEPT_MAX {
            self.kept.push(Violation {
                check,
                event: self.event,
                at_us: self.at_us,
                quorum: self.quorum,
                text,
            });
        }
    }
}

impl fmt::Display for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Producer { run, id, epoch } = self;
        write!(f, "producer {run}/{id}.{epoch}")
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { producer, sequence, length_bytes, hash } = self;
        write!(f, "record {sequence} of {producer} ({length_bytes} bytes, hash {hash:08x})")
    }
}
