//! The audit log: failed logins, refusals and changes, each with who, from where, what, and the result.
//!
//! Every change gets a line. A refusal that repeats gets one a minute, with a count; otherwise a stranger could fill the
//! disk, and so could a busy producer that is only observed.

use crate::address::network_of;
use crate::lock;
use crate::session::Session;
use mq_engine::access::Mode;
use mq_engine::api::Error;
use mq_types::ErrorReason;
use std::collections::HashMap;
use std::fmt::Display;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The `tracing` target of audit lines.
pub const AUDIT_TARGET: &str = "audit";
const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// Different refusals that get a line in one minute: of all clients, and of one client with one verb, such as
/// "describe". So a client can hide neither others, nor its own attempts to delete behind harmless ones.
const LINES_MAX: usize = 10_000;
const CLIENT_LINES_MAX: usize = 200;
/// Longer texts are cut, since they quote what clients have sent; but not a change that may have been made.
const TEXT_BYTES_MAX: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Outcome {
    Refused,
    WouldBeRefused,
}

impl Outcome {
    /// What becomes of a call that is not allowed. `None`: it is carried out without a word.
    pub(crate) fn in_mode(mode: Mode) -> Option<Outcome> {
        match mode {
            Mode::Open => None,
            Mode::Observe => Some(Outcome::WouldBeRefused),
            Mode::Enforce => Some(Outcome::Refused),
        }
    }
}

#[derive(Default)]
pub(crate) struct Audit {
    minute: Mutex<Minute>,
    hasher: RandomState,
    /// By [`Outcome`].
    counts: [AtomicU64; 2],
}

/// The refusals of the present minute, by their hashes.
#[derive(Default)]
struct Minute {
    began_at: Option<Instant>,
    /// How often each refusal has come since its line.
    repeats: HashMap<u64, u64>,
    /// The same for the minute before.
    earlier_repeats: HashMap<u64, u64>,
    lines_by_client: HashMap<u64, usize>,
}

impl Minute {
    /// If a line is due: how many refusals it stands for, and whether it is the last one that `client` gets.
    fn count(&mut self, client: impl FnOnce() -> u64, refusal: u64) -> Option<(u64, bool)> {
        if self.began_at.is_none_or(|at| at.elapsed() >= REPEAT_AFTER) {
            let earlier_repeats = std::mem::take(&mut self.repeats);
            *self = Minute { began_at: Some(Instant::now()), earlier_repeats, ..Minute::default() };
        }
        if let Some(repeats) = self.repeats.get_mut(&refusal) {
            *repeats += 1;
            return None;
        }
        if self.repeats.len() >= LINES_MAX {
            return None;
        }
        let lines = self.lines_by_client.entry(client()).or_default();
        if *lines >= CLIENT_LINES_MAX {
            return None;
        }
        *lines += 1;
        self.repeats.insert(refusal, 0);
        Some((1 + self.earlier_repeats.remove(&refusal).unwrap_or(0), *lines == CLIENT_LINES_MAX))
    }
}

impl Audit {
    pub(crate) fn refusal(
        &self,
        session: &Session,
        action: impl Display + Hash,
        outcome: Outcome,
        why: &dyn Display,
    ) {
        self.counts[outcome as usize].fetch_add(1, Ordering::Relaxed);
        let client = self.hasher.hash_one((session.user(), network_of(session.ip())));
        let refusal = self.hasher.hash_one((client, &session.listener, &action, outcome));
        let with_verb = || self.hasher.hash_one((client, action.to_string().split(' ').next()));
        let Some((count, is_last)) = lock(&self.minute).count(with_verb, refusal) else { return };
        let result = if outcome == Outcome::Refused { "refused" } else { "would be refused" };
        write(session, &cut(&action), result, Some(&cut(why)), Some(count));
        if is_last {
            let why = format!("this client had {CLIENT_LINES_MAX} such refusals in a minute");
            write(session, "more of the same kind", "not logged", Some(&why), None);
        }
    }

    pub(crate) fn counts(&self) -> (u64, u64) {
        self.counts.each_ref().map(|count| count.load(Ordering::Relaxed)).into()
    }
}

/// A change that is under way. If this is dropped, the line says that the result is unknown: a client must not escape
/// the audit log by cancelling its call.
#[must_use = "the line is written when the change has ended"]
pub struct AuditedChange(Option<(Session, String)>);

impl AuditedChange {
    /// A change that gets no line.
    pub const NONE: AuditedChange = AuditedChange(None);

    /// A change that a client is about to make.
    pub fn begin(session: &Session, action: &impl Display) -> AuditedChange {
        AuditedChange(Some((session.clone(), action.to_string())))
    }

    /// Writes the line.
    pub fn end<T>(mut self, result: &Result<T, Error>) {
        let Some((session, action)) = self.0.take() else { return };
        match result {
            Ok(_) => write(&session, &action, "done", None, None),
            Err(error) if error.reason() == ErrorReason::OutcomeUnknown => {
                write(&session, &action, "unknown", Some(&cut(error)), None);
            }
            Err(error) => write(&session, &cut(&action), "failed", Some(&cut(error)), None),
        }
    }
}

impl Drop for AuditedChange {
    fn drop(&mut self) {
        if let Some((session, action)) = &self.0 {
            write(session, action, "unknown", Some("the call was cancelled"), None);
        }
    }
}

/// Audits what no client has asked for, such as a broker that joins.
pub fn audit_cluster_change(action: &str) {
    tracing::info!(target: AUDIT_TARGET, action, result = "done");
}

fn write(session: &Session, action: &str, result: &str, why: Option<&str>, count: Option<u64>) {
    let (user, method, listener) = (session.user(), session.method(), &*session.listener);
    tracing::info!(target: AUDIT_TARGET, user, method, address = %session.address, listener, action, result, why, count);
}

fn cut(text: &dyn Display) -> String {
    let mut text = text.to_string();
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}
