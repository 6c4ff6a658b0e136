//! The committed offset of one group in one partition: a fetch returns the last accepted commit or a later one, never
//! a refused one, and no record is skipped unless a seek says so.

use super::name;
use crate::history::GroupPartition;
use crate::violation::{Check, Findings};
use mq_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

/// The commits and seeks of one partition.
#[derive(Debug)]
pub(super) struct Commits {
    partition: GroupPartition,
    /// The commits that were not refused, by their offset and the event at which they were sent. With each, the event
    /// that first showed its effect. A commit without one may still take effect at any time.
    possible: BTreeMap<(Offset, u32), Option<u32>>,
    /// From each of these events on: when the newest commit was sent that is known to have taken effect.
    newest: BTreeMap<u32, u32>,
    /// All records below this offset were delivered, or a seek may have passed them.
    covered: Offset,
}

impl Commits {
    pub(super) fn new(partition: GroupPartition) -> Commits {
        Commits { partition, possible: BTreeMap::new(), newest: BTreeMap::new(), covered: Offset(0) }
    }

    pub(super) fn send(&mut self, offset: Offset, is_seek: bool, event: u32) {
        self.possible.insert((offset, event), None);
        if is_seek {
            self.covered = self.covered.max(offset);
        }
    }

    pub(super) fn end(&mut self, offset: Offset, sent: u32, is_accepted: bool, findings: &mut Findings) {
        if is_accepted {
            self.took_effect(offset, sent, findings.event);
            self.check_covered(offset, findings);
        } else if let Some(Some(seen)) = self.possible.remove(&(offset, sent)) {
            self.report(
                &format!("the commit of offset {offset} is refused, but event {seen} has shown it"),
                findings,
            );
        }
    }

    pub(super) fn fetch(&mut self, offset: Option<Offset>, asked: u32, findings: &mut Findings) {
        let newest = self.newest.range(..asked).next_back().map(|(_, sent)| *sent);
        let Some(offset) = offset else {
            if let Some(sent) = newest {
                self.report(
                    &format!("no offset is fetched, but the commit of event {sent} took effect"),
                    findings,
                );
            }
            return;
        };
        let sources = self.possible.range((offset, 0)..=(offset, u32::MAX));
        if sources.clone().next().is_none() {
            return self.report(
                &format!("offset {offset} is fetched, but was never sent, or was refused"),
                findings,
            );
        }
        let newest = newest.unwrap_or(0);
        let mut current = sources.filter(|(_, seen)| seen.is_none_or(|seen| seen > newest));
        match (current.next(), current.next()) {
            (None, _) => {
                self.report(
                    &format!("offset {offset} is fetched, but the commit of event {newest} replaced it"),
                    findings,
                );
            }
            (Some((&(_, sent), _)), None) => self.took_effect(offset, sent, findings.event),
            (Some(_), Some(_)) => {}
        }
    }

    pub(super) fn deliver(&mut self, offsets: &Range<Offset>, findings: &mut Findings) {
        self.check_covered(offsets.start, findings);
        self.covered = self.covered.max(offsets.end);
    }

    fn check_covered(&self, next: Offset, findings: &mut Findings) {
        if next > self.covered {
            self.report(
                &format!("the group skips from offset {} to {next} without a seek", self.covered),
                findings,
            );
        }
    }

    fn took_effect(&mut self, offset: Offset, sent: u32, event: u32) {
        self.possible.entry((offset, sent)).or_default().get_or_insert(event);
        if self.newest.last_key_value().is_none_or(|(_, newest)| sent > *newest) {
            self.newest.insert(event, sent);
        }
    }

    fn report(&self, text: &str, findings: &mut Findings) {
        findings.add(Check::C11, format!("{text} ({})", name(self.partition)));
    }
}
