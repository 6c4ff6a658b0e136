//! The keys under `[audit]`: the audit log.

use crate::config::declare::section;

section! {
    [audit]
    /// The file that the audit log is appended to, as lines of JSON: failed logins, refusals and changes.
    /// Empty: stderr, whatever telemetry.level is.
    file: Text = String::new();
}
