//! Commands: the changes of queues that a leader writes into its partition's log. All those of one turn are one entry.

pub use crate::store::queues::QueueCommands;
pub(super) use crate::store::queues::queue_command::Change;
pub(super) use crate::store::queues::{Deferral, QueueCommand};

use mq_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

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
