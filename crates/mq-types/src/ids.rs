//! Ids and numbers, each with a type of its own so that they cannot be confused.
//!
//! Ids are not allocated here: the controller allocates quorum and replica ids, and the shells draw the random ones.

use std::fmt;
use std::ops::{Add, Range, RangeInclusive, Sub};

/// Declares a newtype around an integer.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

/// Declares a type of 16 random bytes, shown as a UUID.
macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; 16]);

        impl $name {
            /// The id with these bytes; `None` unless there are 16.
            pub fn from_slice(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(Self)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                for (i, byte) in self.0.iter().enumerate() {
                    if matches!(i, 4 | 6 | 8 | 10) {
                        f.write_str("-")?;
                    }
                    write!(f, "{byte:02x}")?;
                }
                Ok(())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

number! {
    /// The id of a quorum, which is one Raft group. 0 is the controller, 1 to 1023 are kept for consumer groups, and
    /// partitions begin at 1024. Never reused.
    QuorumId(u64)
}
number! {
    /// The id of a replica: its broker's id in the upper 32 bits, an allocation number in the lower ones. Never reused:
    /// if a broker gets a new replica in place of a deleted one, that has another id. Never 0, which means "no node" in
    /// Raft.
    ReplicaId(u64)
}
number! {
    /// The id of a broker, from 1. In responses to clients, 0 means "no broker".
    BrokerId(u32)
}
number! {
    /// The number of a partition in its topic, from 0.
    PartitionId(u32)
}
number! {
    /// The number of a shard in its broker, from 0. See [`crate::ShardRule`].
    ShardId(u16)
}
number! {
    /// The number of an entry in its log, from 1; 0 is before the first entry.
    Index(u64)
}
number! {
    /// A Raft term (Kafka's leader epoch), from 1; 0 is before the first election.
    Term(u64)
}
number! {
    /// The number of a record in its partition, from 0.
    Offset(u64)
}
number! {
    /// A byte position in a file.
    Position(u64)
}
number! {
    /// The number of a segment in its replica. Counted up, and never reused.
    SegmentNumber(u64)
}
random_id! {
    /// The id of a topic. A topic that is deleted and created again gets another one.
    TopicId
}
random_id! {
    /// The id of a broker's data directory. A directory that is wiped gets another one.
    DirectoryId
}

impl QuorumId {
    /// The controller, which keeps the cluster metadata.
    pub const CONTROLLER: QuorumId = QuorumId(0);
    /// The ids of the coordinators, which keep the consumer groups.
    pub const COORDINATORS: RangeInclusive<u64> = 1..=8;
    /// The lowest id of a partition.
    pub const FIRST_PARTITION: QuorumId = QuorumId(1024);

    /// Whether this quorum is a partition.
    pub fn is_partition(self) -> bool {
        self >= QuorumId::FIRST_PARTITION
    }

    /// Whether this quorum is a coordinator of consumer groups.
    pub fn is_coordinator(self) -> bool {
        QuorumId::COORDINATORS.contains(&self.0)
    }
}

impl ReplicaId {
    /// The id of a replica on this broker.
    pub fn new(broker: BrokerId, allocation: u32) -> ReplicaId {
        assert!(broker.0 > 0, "broker ids begin at 1");
        ReplicaId(u64::from(broker.0) << 32 | u64::from(allocation))
    }

    /// The broker that has this replica.
    pub fn broker(self) -> BrokerId {
        BrokerId((self.0 >> 32) as u32)
    }

    /// The allocation number, which the controller counts up for each broker.
    pub fn allocation(self) -> u32 {
        self.0 as u32
    }
}

impl Index {
    /// The next index.
    pub fn next(self) -> Index {
        Index(self.0 + 1)
    }

    /// The previous index. Panics at index 0.
    pub fn previous(self) -> Index {
        assert!(self.0 > 0, "index 0 has no predecessor");
        Index(self.0 - 1)
    }
}

impl Offset {
    /// Beyond the offsets of all records.
    pub const MAX: Offset = Offset(u64::MAX);

    /// The range of only this offset.
    pub fn alone(self) -> Range<Offset> {
        self..self + 1
    }

    /// The offsets of a range, ascending.
    pub fn each(range: Range<Offset>) -> impl Iterator<Item = Offset> {
        (range.start.0..range.end.0).map(Offset)
    }

    /// The offset `count` records later.
    pub fn plus(self, count: u32) -> Offset {
        Offset(self.0 + u64::from(count))
    }

    /// The offset as the protocols encode it.
    pub fn as_i64(self) -> i64 {
        i64::try_from(self.0).expect("offsets are assigned from 0 and cannot pass 2^63")
    }
}

impl Add<u64> for Offset {
    type Output = Offset;

    fn add(self, count: u64) -> Offset {
        Offset(self.0 + count)
    }
}

/// How many offsets lie from an earlier one up to this one.
impl Sub for Offset {
    type Output = u64;

    fn sub(self, earlier: Offset) -> u64 {
        self.0 - earlier.0
    }
}

/// A segment that compaction rewrites keeps its place among the others, and needs another file name. So the number has
/// two parts: a sequence number, which grows with each roll, and a generation, which grows with each rewrite.
impl SegmentNumber {
    const SEQUENCE_BITS: u32 = 40;

    /// The number with these parts. Excess bits of the generation are dropped.
    pub fn new(sequence: u64, generation: u64) -> SegmentNumber {
        SegmentNumber(generation << Self::SEQUENCE_BITS | sequence)
    }

    /// The part that orders the segments of a log.
    pub fn sequence(self) -> u64 {
        self.0 & ((1 << Self::SEQUENCE_BITS) - 1)
    }

    /// 0 unless compaction has written the segment.
    pub fn generation(self) -> u64 {
        self.0 >> Self::SEQUENCE_BITS
    }

    /// The number of the segment that compaction writes in place of this one. After the last generation comes 1.
    pub fn rewritten(self) -> SegmentNumber {
        SegmentNumber::new(self.sequence(), self.generation() % (u64::MAX >> Self::SEQUENCE_BITS) + 1)
    }
}
