//! A coordinator's requests and replies in backups and restores. The types are their own wire format, and part of backups.

use super::{Ending, GroupKind, PartitionOffset};

messages! {
    /// Holds back the commits of transactions, so that each is wholly before or after all cuts of a backup.
    #[derive(Copy)]
    pub struct HoldCommits {
        /// The backup's number.
        pub backup: u64 = 1,
        /// After so long, a commit goes ahead and voids the backup.
        pub hold_ms: u64 = 2,
    }

    /// The reply to [`HoldCommits`].
    pub struct HeldCommits {
        /// The term of the leader that holds them.
        pub term: u64 = 1,
        /// The commits that are decided, and whose markers may be missing.
        pub endings: Vec<Ending> = 2,
    }

    /// A group in a backup.
    pub struct SavedGroup {
        /// The group's name.
        pub name: String = 1,
        /// The kind of its last members.
        #[prost(enumeration = "GroupKind", tag = "2")]
        pub kind: i32,
        /// The committed offsets.
        pub offsets: Vec<PartitionOffset> = 3,
        /// The names and patterns that the group has ever subscribed to.
        pub subscribed: Vec<String> = 4,
    }

    /// A page of groups. The last page is empty.
    pub struct SavedGroups {
        /// The groups, by name.
        pub groups: Vec<SavedGroup> = 1,
    }
}
