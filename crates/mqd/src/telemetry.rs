//! Sets up the log on stderr, as text or JSON, with a level that can be changed at run time. The audit log has its own
//! format and no level. Also ends the process after a panic.

use crate::config::{LogFormat, LogLevel};
use crate::printable_log::{PrintableFields, PrintableJson};
use mq_broker::auth::AUDIT_TARGET;
use parking_lot::Mutex;
use std::fs::File;
use std::io::{IsTerminal, Write};
use std::sync::Arc;
use tracing_subscriber::filter::{LevelFilter, Targets, filter_fn};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

/// Reads and changes the level of the running log.
#[derive(Clone)]
pub(crate) struct LogLevelHandle {
    filter: reload::Handle<Targets, Registry>,
    level: Arc<Mutex<LogLevel>>,
}

impl LogLevelHandle {
    /// The present level.
    pub(crate) fn level(&self) -> LogLevel {
        self.level.lock().clone()
    }

    /// Changes the level from now on.
    pub(crate) fn set(&self, level: LogLevel) {
        let mut current = self.level.lock();
        // This fails only if the log has ended already, and then the level does not matter.
        if self.filter.reload(targets(&level)).is_ok() {
            *current = level;
        }
    }
}

/// Starts the log; call once. Without a file, the audit log goes to stderr too. From now on a panic in any thread ends
/// the process.
pub(crate) fn start(level: &LogLevel, format: LogFormat, audit_file: Option<File>) -> LogLevelHandle {
    let (filter, handle) = reload::Layer::new(targets(level));
    let json_stderr = || PrintableJson(std::io::stderr());
    let lines = match format {
        LogFormat::Text => {
            let text = fmt::layer().with_ansi(colours(&std::io::stderr())).fmt_fields(PrintableFields);
            text.with_writer(std::io::stderr).boxed()
        }
        LogFormat::Json => fmt::layer().json().flatten_event(true).with_writer(json_stderr).boxed(),
    };
    let audit = match audit_file.map(Arc::new) {
        Some(file) => BoxMakeWriter::new(move || PrintableJson(Arc::clone(&file))),
        None => BoxMakeWriter::new(json_stderr),
    };
    let audit = fmt::layer().json().flatten_event(true).with_level(false).with_writer(audit);
    tracing_subscriber::registry()
        .with(filter)
        .with(lines.with_filter(filter_fn(|event| event.target() != AUDIT_TARGET)))
        .with(audit.with_filter(filter_fn(|event| event.target() == AUDIT_TARGET)))
        .init();
    abort_on_panic(format);
    LogLevelHandle { filter: handle, level: Arc::new(Mutex::new(level.clone())) }
}

/// No level turns the audit log off.
fn targets(level: &LogLevel) -> Targets {
    level.targets().with_target(AUDIT_TARGET, LevelFilter::INFO)
}

/// Whether to use colours: only on a terminal, and not if NO_COLOR is set (<https://no-color.org>).
pub(crate) fn colours(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Aborts the process on a panic, which means that an invariant is violated. Continuing without the panicked thread
/// could violate more. The data on disk allow a restart at any moment.
fn abort_on_panic(format: LogFormat) {
    std::panic::set_hook(Box::new(move |panic| {
        let message = panic.payload_as_str().unwrap_or("no message");
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        let thread = std::thread::current();
        let thread = thread.name().unwrap_or_default();
        let backtrace = std::backtrace::Backtrace::force_capture();
        let message = format!("this is a bug in mq, and the process ends: {message}");
        match format {
            LogFormat::Json => tracing::error!(place, thread, %backtrace, "{message}"),
            LogFormat::Text => {
                tracing::error!(place, thread, "{message}");
                // As a field, the backtrace would be one line.
                let _ = writeln!(std::io::stderr(), "{backtrace}");
            }
        }
        std::process::abort();
    }));
}
