//! `mqctl version`.

use serde::Serialize;

use crate::output::Output;

#[derive(Serialize)]
struct Version {
    mqctl: &'static str,
}

/// Prints the version of this program, without asking a broker.
pub(super) fn run(output: Output) -> anyhow::Result<()> {
    let version = Version { mqctl: env!("CARGO_PKG_VERSION") };
    output.print(&version, |_| format!("mqctl {}", version.mqctl))
}
