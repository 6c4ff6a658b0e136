//! `mqctl version`.

use mq_types::Levels;
use serde::Serialize;

use crate::{cli::VERSION, output::Output};

#[derive(Serialize)]
struct Version {
    mqctl: &'static str,
    level: u32,
}

/// Prints the version of this program, without asking a broker.
pub(super) fn run(output: Output) -> anyhow::Result<()> {
    let version = Version { mqctl: env!("CARGO_PKG_VERSION"), level: Levels::SUPPORTED.newest.0 };
    output.print(&version, |_| format!("mqctl {}", *VERSION))
}
