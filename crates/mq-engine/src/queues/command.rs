//! Commands: the changes of queues that a leader writes into its partition's log. All those of one turn are one entry.

use super::Death;
use mq_types::Offset;
use prost::Oneof;
use std::collections::BTreeMap;
use std::ops::Range;

/// What a command does. Each command changes only records in the states that it expects, so a stale one does nothing.
/// Only `Restart` touches settled records.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Oneof)]
pub(super) enum Change {
    /// The queue begins at this offset, unless it exists.
    #[prost(uint64, tag = "3")]
    Open(u64),
    /// The queue begins again at this offset.
    #[prost(uint64, tag = "4")]
    Restart(u64),
    /// Records below this offset may be delivered.
    #[prost(uint64, tag = "5")]
    RaiseDeliveryBound(u64),
    /// Stores the priority, plus 1, that a scan has read from the records' headers.
    #[prost(uint32, tag = "6")]
    SetPriority(u32),
    /// Ready records are parked, or stay ready, after a delivery or without one.
    #[prost(message, tag = "7")]
    Defer(Deferral),
    /// Parked records that are due by this time become ready.
    #[prost(int64, tag = "8")]
    Wake(i64),
    /// Records that are ready or parked become dead.
    #[prost(message, tag = "9")]
    DeadLetter(Death),
    /// Dead records become ready.
    #[prost(message, tag = "10")]
    Redrive(()),
    /// Half messages are committed: they stay parked until they are settled. A purge in the same entry must find them so.
    #[prost(message, tag = "17")]
    Commit(()),
    /// Records that are ready or parked are settled; with `true`, those that are dead.
    #[prost(bool, tag = "11")]
    Purge(bool),
    /// Records are settled.
    #[prost(message, tag = "12")]
    Settle(()),
    /// The queue ends.
    #[prost(message, tag = "13")]
    Close(()),
    /// The next entry is a batch with copies of the records, if it has the same term. For all queues.
    #[prost(message, tag = "14")]
    Copy(()),
    /// The queue has had a subscriber, so it may end with its last one.
    #[prost(message, tag = "15")]
    Subscribe(()),
    /// Records are settled in all queues, also in those that begin later.
    #[prost(message, tag = "16")]
    Recall(()),
}

messages! {
    /// Why and for how long records are put back.
    #[derive(Copy, PartialOrd, Ord)]
    pub(super) struct Deferral {
        /// In ms since the Unix epoch; `None`: they are ready at once.
        pub(super) due_ms: Option<i64> = 1,
        /// The hash of their key if they are parked in a queue with key order, and otherwise 0.
        #[prost(fixed64, tag = "2")]
        pub(super) key: u64,
        pub(super) was_delivered: bool = 3,
        pub(super) has_failed: bool = 4,
        /// Whether their count of returns rises.
        pub(super) counts_return: bool = 5,
    }

    /// One change of one queue.
    pub(super) struct QueueCommand {
        pub(super) queue: u64 = 1,
        /// Ascending runs of offsets, each as its distance from the end of the one before, and its length.
        runs: Vec<u64> = 2,
        #[prost(oneof = "Change", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17")]
        pub(super) change: Option<Change>,
    }

    /// The commands of one control entry.
    pub struct QueueCommands {
        pub(super) commands: Vec<QueueCommand> = 1,
    }
}

impl QueueCommand {
    /// The offsets that the command names.
    pub(super) fn runs(&self) -> impl Iterator<Item = Range<Offset>> + '_ {
        self.runs.as_chunks().0.iter().scan(0_u64, |end, [distance, length]| {
            let start = end.saturating_add(*distance);
            *end = start.saturating_add(*length);
            Some(Offset(start)..Offset(*end))
        })
    }
}

impl QueueCommands {
    /// Whether this version knows all the commands.
    pub(crate) fn are_known(&self) -> bool {
        self.commands.iter().all(|command| command.change.is_some())
    }
}

/// Collects the commands of a turn. Those with the same change become one.
#[derive(Default)]
pub(super) struct CommandsBuilder(BTreeMap<(u64, Change), Vec<Range<Offset>>>);

impl CommandsBuilder {
    /// Proposes a change that names no records.
    pub(super) fn add_for_queue(&mut self, queue: u64, change: Change) {
        self.add(queue, change, Range::default());
    }

    /// Proposes a change of records.
    pub(super) fn add(&mut self, queue: u64, change: Change, offsets: Range<Offset>) {
        let runs = self.0.entry((queue, change)).or_default();
        match runs.last_mut() {
            _ if offsets.is_empty() => {}
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => runs.push(offsets),
        }
    }

    /// The commands; `None` if there are none.
    pub(super) fn finish(self) -> Option<QueueCommands> {
        let commands = Vec::from_iter(self.0.into_iter().map(|((queue, change), mut ranges)| {
            ranges.sort_unstable_by_key(|range| range.start);
            let (mut runs, mut end) = (Vec::new(), Offset(0));
            for range in ranges {
                match runs.last_mut() {
                    Some(length) if range.start <= end => *length += range.end.max(end) - end,
                    _ => runs.extend([range.start - end, range.end - range.start]),
                }
                end = end.max(range.end);
            }
            QueueCommand { queue, runs, change: Some(change) }
        }));
        (!commands.is_empty()).then_some(QueueCommands { commands })
    }
}
