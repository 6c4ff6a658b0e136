//! `mqctl debug bundle`: writes all that the cluster says about itself into one file.

mod collector;
mod parts;

use std::{
    fs::OpenOptions,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, bail};
use jiff::Timestamp;
use mq_types::printable::printable_json;
use serde_json::json;

use self::collector::Collector;
use crate::{
    cli::Globals,
    exit::{Exit, usage},
    json::debug::Written,
    output::{Output, counted, print_message},
    session::Session,
    target::Target,
};

/// A call gets the time of the whole bundle divided by this. So the broker's own reason for a failure arrives in time,
/// also for a call that follows a slow list.
const CALL_TIME_DIVISOR: u32 = 3;
/// The longest `--timeout`.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3_600);
/// How many problems are printed for people. The file has all.
const PROBLEMS_SHOWN_MAX_COUNT: usize = 20;

/// Exits with 0 if the bundle has any part, however unwell the cluster is.
pub(super) async fn run(
    globals: &Globals,
    output: Output,
    file: Option<PathBuf>,
    timeout: Duration,
) -> anyhow::Result<Exit> {
    if timeout.is_zero() || timeout > TIMEOUT_MAX {
        return Err(usage("--timeout must be more than 0, and at most 24h"));
    }
    let now = Timestamp::now();
    let path = file.unwrap_or_else(|| format!("mq-bundle-{}.json", now.strftime("%Y%m%dT%H%M%SZ")).into());
    if path.exists() {
        bail!("{} exists; move it away, or name another with --file", path.display());
    }
    let mut target = Target::of(globals)?;
    target.options.request_timeout = target.options.request_timeout.min(timeout / CALL_TIME_DIVISOR);
    let session = Session::open_at(target, globals, output).await?;

    let collector = Collector::new(&session, timeout);
    let parts = parts::collect(&collector).await;
    let problems = collector.into_problems();
    let has_part = parts.values().any(|part| !part.is_null());
    let bundle = json!({
        "about": { "mqctl": env!("CARGO_PKG_VERSION"), "created_at": now.to_string(), "asked": session.given_endpoints },
        "parts": parts,
        "problems": problems,
    });
    create(&path, &printable_json(&format!("{bundle:#}\n")))
        .with_context(|| format!("could not write {}", path.display()))?;

    for problem in problems.iter().take(PROBLEMS_SHOWN_MAX_COUNT) {
        session.say(&format!("{}: {}", problem.part, problem.message));
    }
    let written = Written { file: path.display().to_string(), problems };
    session.output.print_json(&written)?;
    match written.problems.len() {
        _ if !has_part => print_message(&format!("mqctl: every call has failed; {} says how", written.file)),
        0 => session.say(&format!("wrote {}", written.file)),
        count => {
            session.say(&format!("wrote {}, which notes {}", written.file, counted(count as u64, "problem")));
        }
    }
    Ok(if has_part { Exit::Ok } else { Exit::Error })
}

/// Only the owner may read the file: it names users, rules and the addresses of clients.
fn create(path: &Path, text: &str) -> io::Result<()> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}
