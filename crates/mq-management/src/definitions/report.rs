//! What the check of a file has found.

use std::collections::BTreeMap;
use std::fmt::Display;

/// The check ends at so many problems.
const PROBLEMS_MAX_COUNT: usize = 100;
/// Further losses or notes are only counted.
const REMARKS_MAX_COUNT: usize = 2_000;

/// Each line begins with its place in the file.
#[derive(Debug, Default)]
pub struct Report {
    /// What is wrong with the file, or contradicts the cluster.
    pub problems: Vec<String>,
    /// Losses that the operator must accept first: definitions that mq cannot honour, or changes of a state file that can
    /// delete records.
    pub losses: Vec<String>,
    /// Remarks that need no action.
    pub notes: Vec<String>,
    /// The differences between a state file and the cluster.
    pub changes: Vec<String>,
    /// How many items of each section are imported, or exist already.
    pub counts: BTreeMap<&'static str, usize>,
    unlisted_losses_count: usize,
    unlisted_notes_count: usize,
}

impl Report {
    pub(super) fn problem(&mut self, place: &dyn Display, text: &dyn Display) {
        if !self.is_full() {
            self.problems.push(format!("{place}: {text}"));
        }
    }

    /// Whether the rest of the file need not be checked.
    pub(super) fn is_full(&self) -> bool {
        self.problems.len() >= PROBLEMS_MAX_COUNT
    }

    pub(super) fn loss(&mut self, place: &dyn Display, text: &dyn Display) {
        add(&mut self.losses, &mut self.unlisted_losses_count, place, text);
    }

    pub(super) fn note(&mut self, place: &dyn Display, text: &dyn Display) {
        add(&mut self.notes, &mut self.unlisted_notes_count, place, text);
    }

    /// Says where the lists are incomplete.
    pub(super) fn close(&mut self) {
        if self.is_full() {
            self.problems.push(format!("the check has ended after {PROBLEMS_MAX_COUNT} problems"));
        }
        for (list, count) in
            [(&mut self.losses, self.unlisted_losses_count), (&mut self.notes, self.unlisted_notes_count)]
        {
            if count > 0 {
                list.push(format!("and {count} more"));
            }
        }
    }
}

fn add(list: &mut Vec<String>, unlisted_count: &mut usize, place: &dyn Display, text: &dyn Display) {
    if list.len() < REMARKS_MAX_COUNT {
        list.push(format!("{place}: {text}"));
    } else {
        *unlisted_count += 1;
    }
}
