//! Type names that were replaced by the usual term. New code that declares one of them again would bring back a word
//! that readers have to look up. Only unmistakable names are listed; ordinary words stay free.

/// Each replaced name with the name to use instead, in alphabetical order.
const REPLACED: &[(&str, &str)] = &[
    ("Backlog", "WriteQueue"),
    ("BadPlace", "CorruptRange"),
    ("BadPlaces", "CorruptRanges"),
    ("Behind", "TailScan"),
    ("ClosedAtEnd", "CloseOnDrop"),
    ("EvidenceMessage", "SyncedIndex"),
    ("Examined", "FoundReplica"),
    ("Explained", "ErrorWithHint"),
    ("Feeding", "StallDetector"),
    ("Handover", "HandoffStep"),
    ("Heirs", "TransferCandidate"),
    ("Intake", "RequestBudget"),
    ("Leg", "PartitionReader"),
    ("Life", "Incarnation"),
    ("Malformation", "ProtocolViolation"),
    ("NotALevel", "InvalidLogLevel"),
    ("Numbered", "QueuedWrite"),
    ("OpeningMessage", "StateLogSet"),
    ("Outlet", "ResponseShare"),
    ("Outlook", "MembershipContext"),
    ("Parting", "LeaderHandoff"),
    ("Reached", "VoterProgress"),
    ("ScrubPlace", "ScrubCursor"),
    ("Scrubbed", "ScrubReport"),
    ("Seat", "ControllerDriver"),
    ("Serves", "StateMachine"),
    ("Settled", "DurableChanges"),
    ("Shadow", "RaftStorage"),
    ("Silences", "PeerActivity"),
    ("Stage", "SimContext"),
    ("Stamper", "EntryBuilder"),
    ("Standing", "ReplicaHealth"),
    ("Standpoint", "ReplicaStatus"),
    ("StartSnapshot", "InstallSnapshot"),
    ("Taken", "InboxContents"),
    ("TermRuns", "TermHistory"),
    ("Tip", "LogEnd"),
    ("ToPropose", "Proposal"),
    ("TooFew", "OpenFileLimitTooLow"),
    ("Trashed", "DeletingItem"),
    ("Unpacked", "DecodedBatch"),
    ("Wanted", "DesiredMembers"),
    ("WritesWith", "WriterContext"),
];

/// The name to use instead of a replaced one; `None` if the name may be declared.
pub(super) fn replacement(name: &str) -> Option<&'static str> {
    REPLACED.iter().find(|(replaced, _)| *replaced == name).map(|(_, replacement)| *replacement)
}

#[cfg(test)]
mod tests {
    //! The table is consistent, also after a rename across the whole repository has touched it.

    use super::{REPLACED, replacement};
    use crate::tidy::{files, read};
    use std::{collections::BTreeSet, path::Path};

    #[test]
    fn every_replacement_is_a_type_of_this_repository() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut declared = BTreeSet::new();
        for path in files(&crates).expect("the crates can be listed") {
            if path.extension().is_some_and(|extension| extension == "rs") {
                let text = read(&path).expect("sources can be read");
                let words: Vec<&str> = text.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
                let types =
                    words.windows(2).filter(|pair| ["struct", "enum", "trait", "type"].contains(&pair[0]));
                declared.extend(types.map(|pair| pair[1].to_owned()));
            }
        }
        for (replaced, name) in REPLACED {
            assert!(declared.contains(*name), "{replaced} is to be called {name}, and there is no such type");
        }
    }

    #[test]
    fn no_replacement_is_a_replaced_name_itself() {
        for (replaced, name) in REPLACED {
            assert_eq!(replacement(name), None, "{replaced} was replaced by {name}");
        }
    }
}
