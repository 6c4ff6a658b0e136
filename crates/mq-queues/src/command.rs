//! Commands: the changes of queues that a leader writes into its partition's log. All those of one turn are one entry.

use mq_model::queues::{Change, Discards, QueueCommand, QueueCommands};
use mq_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

/// Collects the commands of a turn. Those with the same change become one.
#[derive(Default)]
pub(crate) struct CommandsBuilder(BTreeMap<(u64, Change), Vec<Range<Offset>>>);

impl CommandsBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Proposes a change that names no records.
    pub(crate) fn add_for_queue(&mut self, queue: u64, change: Change) {
        self.add(queue, change, Range::default());
    }

    /// Proposes to count discards. Equal counts are added up, since equal changes would become one.
    pub(crate) fn count_discards(&mut self, queue: u64, mut discards: Discards) {
        while self.0.remove(&(queue, Change::CountDiscards(discards))).is_some() {
            discards.count = discards.count.saturating_mul(2);
        }
        self.add_for_queue(queue, Change::CountDiscards(discards));
    }

    /// Proposes a change of records.
    pub(crate) fn add(&mut self, queue: u64, change: Change, offsets: Range<Offset>) {
        let runs = self.0.entry((queue, change)).or_default();
        match runs.last_mut() {
            _ if offsets.is_empty() => {}
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => runs.push(offsets),
        }
    }

    /// The commands; `None` if there are none.
    pub(crate) fn finish(self) -> Option<QueueCommands> {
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

/// The commands that announce a batch with copies of these records, by ascending offset.
pub fn announce_copies(originals: &[u64]) -> QueueCommands {
    let mut commands = CommandsBuilder::default();
    originals.iter().for_each(|offset| commands.add(0, Change::Copy(()), Offset(*offset).alone()));
    commands.finish().unwrap_or_default()
}
