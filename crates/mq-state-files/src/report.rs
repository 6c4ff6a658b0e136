//! What the check of a file has found.

use mq_broker::BrokerSession;
use mq_broker::access::Mode;
use std::collections::BTreeMap;
use std::fmt::Display;

/// The check ends at so many problems.
const PROBLEMS_MAX_COUNT: usize = 100;
/// Further losses, notes or unlisted objects are only counted.
const REMARKS_MAX_COUNT: usize = 2_000;
const FIRST_USER: &str = "the first user turns enforcement on, so every client must then log in";
const NOT_ENFORCED: &str = "authentication and permissions take effect only after `mqctl auth enforce`";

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
    /// The changes that a state file requires. These lines have no place.
    pub changes: Vec<String>,
    /// The cluster's objects that the file lacks, and that are kept. These lines have no place.
    pub unlisted: Vec<String>,
    /// How many items of each section are imported, or exist already.
    pub counts: BTreeMap<&'static str, usize>,
    omitted_losses_count: usize,
    omitted_notes_count: usize,
    omitted_unlisted_count: usize,
}

impl Report {
    /// Adds a problem, unless the report is full.
    pub fn problem(&mut self, place: &dyn Display, text: &dyn Display) {
        if !self.is_full() {
            self.problems.push(format!("{place}: {text}"));
        }
    }

    /// Whether the rest of the file need not be checked.
    pub fn is_full(&self) -> bool {
        self.problems.len() >= PROBLEMS_MAX_COUNT
    }

    /// Adds a loss.
    pub fn loss(&mut self, place: &dyn Display, text: &dyn Display) {
        add(&mut self.losses, &mut self.omitted_losses_count, &format_args!("{place}: {text}"));
    }

    /// Adds a note.
    pub fn note(&mut self, place: &dyn Display, text: &dyn Display) {
        add(&mut self.notes, &mut self.omitted_notes_count, &format_args!("{place}: {text}"));
    }

    /// Says when the users and permissions of a file take effect, unless logins are enforced already.
    pub fn note_mode(&mut self, session: &BrokerSession) {
        if session.authority().mode() != Mode::Enforce {
            let has_users = !session.image().access.users.is_empty();
            self.note(&"users", &if has_users { NOT_ENFORCED } else { FIRST_USER });
        }
    }

    /// Adds an object that the file lacks.
    pub fn not_listed(&mut self, object: &dyn Display) {
        add(&mut self.unlisted, &mut self.omitted_unlisted_count, object);
    }

    /// Says where the lists are incomplete.
    pub fn close(&mut self) {
        if self.is_full() {
            self.problems.push(format!("the check has ended after {PROBLEMS_MAX_COUNT} problems"));
        }
        for (list, count) in [
            (&mut self.losses, self.omitted_losses_count),
            (&mut self.notes, self.omitted_notes_count),
            (&mut self.unlisted, self.omitted_unlisted_count),
        ] {
            if count > 0 {
                list.push(format!("and {count} more"));
            }
        }
    }
}

fn add(list: &mut Vec<String>, omitted_count: &mut usize, line: &dyn Display) {
    if list.len() < REMARKS_MAX_COUNT {
        list.push(line.to_string());
    } else {
        *omitted_count += 1;
    }
}
