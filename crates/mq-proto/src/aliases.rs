//! The former names of enum values. The `.proto` files keep them with `allow_alias`, for which prost generates nothing.
//! A constant can stand wherever a variant can, also in a pattern.

#![expect(non_upper_case_globals, reason = "programs know these names as variants")]

use crate::v1::{Acks, Durability, ErrorReason};

impl Acks {
    /// The former name of [`Acks::Majority`].
    #[deprecated(note = "use `Acks::Majority`")]
    pub const Quorum: Acks = Acks::Majority;
}

impl Durability {
    /// The former name of [`Durability::MajorityMemory`].
    #[deprecated(note = "use `Durability::MajorityMemory`")]
    pub const QuorumMemory: Durability = Durability::MajorityMemory;

    /// The former name of [`Durability::MajorityFsync`].
    #[deprecated(note = "use `Durability::MajorityFsync`")]
    pub const QuorumFsync: Durability = Durability::MajorityFsync;
}

impl ErrorReason {
    /// The former name of [`ErrorReason::ResponsesNotRead`].
    #[deprecated(note = "use `ErrorReason::ResponsesNotRead`")]
    pub const AnswersNotRead: ErrorReason = ErrorReason::ResponsesNotRead;
}
