//! Prints results: tables for people, JSON for scripts. Colours are used only on a terminal, and not if NO_COLOR is
//! set. Control and bidirectional characters are escaped, because results and messages quote what clients have sent.

use std::{
    env,
    future::pending,
    io::{self, IsTerminal, Write},
    os::fd::AsFd,
};

use anyhow::Context;

use indicatif::{ProgressBar, ProgressStyle};
use mq_types::printable::{printable, printable_except, printable_json};
use serde::Serialize;
use tokio::{io::Interest, net::unix::pipe};

pub use mqctl_args::OutputFormat;

/// The error when writing to stdout fails, as on a full disk. A closed pipe is not treated as an error.
pub(crate) const NOT_PRINTED: &str = "could not write to stdout";

/// Prints results to stdout in the chosen format.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    /// The chosen format.
    pub format: OutputFormat,
}

impl Output {
    /// Prints `value` as JSON, or else the text made by `for_people`, whose argument says whether to use the wide form.
    /// Line feeds are kept, so a client's text outside of a table must go through [`printable`].
    pub fn print<T: Serialize>(
        self,
        value: &T,
        for_people: impl FnOnce(bool) -> String,
    ) -> anyhow::Result<()> {
        if self.is_json() {
            return self.print_json(value);
        }
        let mut out = io::stdout().lock();
        let text = for_people(self.format == OutputFormat::Wide);
        let printed = writeln!(out, "{}", printable_with_colours(&text, colour_is_wanted()));
        printed.and_then(|()| out.flush()).context(NOT_PRINTED)
    }

    /// Prints `value` if JSON was asked for. For commands that report to people through messages.
    pub fn print_json<T: Serialize>(self, value: &T) -> anyhow::Result<()> {
        if self.is_json() {
            let json = serde_json::to_string_pretty(value).context(NOT_PRINTED)?;
            writeln!(io::stdout(), "{}", printable_json(&json)).context(NOT_PRINTED)?;
        }
        Ok(())
    }

    /// Whether JSON was asked for.
    pub fn is_json(self) -> bool {
        self.format == OutputFormat::Json
    }
}

/// Prints one line on stderr. A line feed in the message is escaped, or a client's text could forge a line. Errors are
/// ignored: where nobody reads stderr any more (`2>&1 | head`), `eprintln!` would panic and leave the work half done.
pub(crate) fn print_message(message: &str) {
    let _ = writeln!(io::stderr(), "{}", printable(message));
}

/// Escapes unprintable characters, but for line ends and, if `has_colours`, the sequences that colour a cell.
pub fn printable_with_colours(text: &str, has_colours: bool) -> String {
    let is_colour = |sequence: &str| {
        let code =
            sequence.strip_prefix('[').and_then(|rest| rest.split_once('m')).map_or("", |(code, _)| code);
        code == "39" || code.strip_prefix("38;5;").is_some_and(|number| number.parse::<u8>().is_ok())
    };
    let mut shown = String::with_capacity(text.len());
    for (i, part) in text.split('\x1b').enumerate() {
        if i > 0 {
            shown.push_str(if has_colours && is_colour(part) { "\x1b" } else { "\\u{1b}" });
        }
        shown.push_str(&printable_except(part, &['\n']));
    }
    shown
}

/// A line of progress on stderr. It is removed when this is dropped.
pub(crate) struct Spinner(ProgressBar);

impl Spinner {
    /// `None` if stderr is not a terminal.
    pub(crate) fn on_terminal() -> Option<Spinner> {
        let style = ProgressStyle::with_template("{spinner} {msg}");
        let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());
        io::stderr().is_terminal().then(|| Spinner(ProgressBar::new_spinner().with_style(style)))
    }

    /// Replaces the line.
    pub(crate) fn show(&self, line: &str) {
        self.0.set_message(printable(line).into_owned());
        self.0.tick();
    }

    /// Prints a message that stays.
    pub(crate) fn print_above(&self, message: &str) {
        self.0.suspend(|| print_message(message));
    }
}

impl Drop for Spinner {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

/// Returns when the reader of stdout has closed it, as `head` does once it has enough. A command that waits for records
/// would otherwise notice only at its next output. Never returns if stdout is a file.
pub(crate) async fn stdout_closed() {
    let closed = async {
        let stdout = io::stdout().as_fd().try_clone_to_owned()?;
        // Nothing is written through this sender. The checked constructor would make stdout non-blocking for every
        // process that shares it.
        pipe::Sender::from_owned_fd_unchecked(stdout)?.ready(Interest::ERROR).await
    };
    if closed.await.is_err() {
        pending::<()>().await;
    }
}

/// A cell for a fact that holds or does not.
pub(crate) fn yes_or_no(holds: bool) -> &'static str {
    if holds { "yes" } else { "no" }
}

/// A number with its noun: "1 record", "3 records".
pub(crate) fn counted(number: impl Into<i128>, word: &str) -> String {
    match number.into() {
        1 => format!("1 {word}"),
        many => format!("{many} {word}s"),
    }
}

/// Broker ids as one word: "1,2,3", or "-" for none.
pub(crate) fn joined(ids: impl IntoIterator<Item = i32>) -> String {
    let ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    if ids.is_empty() { "-".to_owned() } else { ids.join(",") }
}

pub(crate) fn colour_is_wanted() -> bool {
    io::stdout().is_terminal() && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}
