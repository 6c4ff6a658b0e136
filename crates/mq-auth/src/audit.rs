//! The audit log: failed logins, refusals and changes, each with who, from where, what, and the result.
//!
//! Every change gets a line. A refusal that repeats gets one a minute, with a count; otherwise a stranger could fill the
//! disk, and so could a busy producer that is only observed.

use crate::address::network_of;
use crate::authority::Authority;
use crate::session::Session;
use mq_model::access::Mode;
use mq_model::api::Error;
use mq_types::ErrorReason;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt::Display;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, RandomState};
use std::sync::Arc;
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
/// The bound for a change that may have been made. The largest valid one, of 1,000 rules, is shorter.
const CHANGE_BYTES_MAX: usize = 1 << 20;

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
    /// See [`AuditedChange::once_a_minute`]. Apart from the refusals, so that neither can crowd out the other.
    minute_of_changes: Arc<Mutex<Minute>>,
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
        let Some((count, is_last)) = self.minute.lock().count(with_verb, refusal) else { return };
        let result = if outcome == Outcome::Refused { "refused" } else { "would be refused" };
        write(session, &cut(&action), result, Some(&cut(why)), Some(count));
        if is_last {
            write_limit(session, "refusals");
        }
    }

    pub(crate) fn counts(&self) -> (u64, u64) {
        self.counts.each_ref().map(|count| count.load(Ordering::Relaxed)).into()
    }
}

/// A change that is under way. If this is dropped, the line says that the result is unknown: a client must not escape
/// the audit log by cancelling its call.
#[must_use = "the line is written when the change has ended"]
pub struct AuditedChange(Option<Pending>);

struct Pending {
    session: Session,
    action: String,
    repeats: Option<Repeats>,
}

/// Where the repetitions of a change are counted, and under which hashes.
struct Repeats {
    minute: Arc<Mutex<Minute>>,
    client: u64,
    change: u64,
}

impl AuditedChange {
    /// A change that gets no line.
    pub const NONE: AuditedChange = AuditedChange(None);

    /// A change that a client is about to make.
    pub fn begin(session: &Session, action: &impl Display) -> AuditedChange {
        let mut action = action.to_string();
        action.truncate(action.floor_char_boundary(CHANGE_BYTES_MAX));
        AuditedChange(Some(Pending { session: session.clone(), action, repeats: None }))
    }

    /// For a change that a program may make many times a second. Those of one connection to one object get one line a
    /// minute for each result, with a count.
    pub fn once_a_minute(mut self, authority: &Authority, object: &str) -> AuditedChange {
        if let Some(Pending { session, repeats, .. }) = &mut self.0 {
            let Audit { minute_of_changes, hasher, .. } = &authority.audit;
            let client = hasher.hash_one((session.user(), network_of(session.ip())));
            let change = hasher.hash_one((client, session.address, object));
            *repeats = Some(Repeats { minute: Arc::clone(minute_of_changes), client, change });
        }
        self
    }

    /// Writes the line.
    pub fn end<T>(mut self, result: &Result<T, Error>) {
        let Some(pending) = self.0.take() else { return };
        match result {
            Ok(_) => pending.write("done", None),
            Err(error) if error.reason() == ErrorReason::OutcomeUnknown => {
                pending.write("unknown", Some(&cut(error)));
            }
            Err(error) => {
                Pending { action: cut(&pending.action), ..pending }.write("failed", Some(&cut(error)));
            }
        }
    }
}

impl Drop for AuditedChange {
    fn drop(&mut self) {
        if let Some(pending) = &self.0 {
            pending.write("unknown", Some("the call was cancelled"));
        }
    }
}

impl Pending {
    fn write(&self, result: &str, why: Option<&str>) {
        let Some(Repeats { minute, client, change }) = &self.repeats else {
            return write(&self.session, &self.action, result, why, None);
        };
        let line = BuildHasherDefault::<DefaultHasher>::default().hash_one((change, result));
        let Some((count, is_last)) = minute.lock().count(|| *client, line) else { return };
        write(&self.session, &self.action, result, why, Some(count));
        if is_last {
            write_limit(&self.session, "changes");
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

fn write_limit(session: &Session, kind: &str) {
    let why = format!("this client had {CLIENT_LINES_MAX} such {kind} in a minute");
    write(session, "more of the same kind", "not logged", Some(&why), None);
}

fn cut(text: &dyn Display) -> String {
    let mut text = text.to_string();
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}
