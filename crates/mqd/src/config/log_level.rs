//! The log's format, and its level: one for everything, and others for single modules.
//!
//! The log itself is set up in `telemetry`.

use std::str::FromStr;
use tracing_subscriber::filter::{LevelFilter, Targets};

/// The longest log level with its modules, in bytes.
const BYTES_MAX: usize = 1024;
const LEVELS: [(&str, LevelFilter); 6] = [
    ("off", LevelFilter::OFF),
    ("error", LevelFilter::ERROR),
    ("warn", LevelFilter::WARN),
    ("info", LevelFilter::INFO),
    ("debug", LevelFilter::DEBUG),
    ("trace", LevelFilter::TRACE),
];

/// The format of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// Lines for people.
    Text,
    /// One JSON object per line.
    Json,
}

/// A log level with exceptions for modules, such as `info,mq_raft=debug`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogLevel {
    text: String,
}

/// The text is not a log level.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("expected {}", LogLevel::EXPECTED)]
pub(crate) struct InvalidLogLevel;

impl LogLevel {
    /// Describes valid log levels, for messages.
    pub(crate) const EXPECTED: &str =
        "error, warn, info, debug, trace or off, and others by module, such as \"info,mq_raft=debug\"";

    /// The default level.
    pub(crate) fn info() -> LogLevel {
        LogLevel { text: "info".to_owned() }
    }

    /// The level in the form in which it was written.
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    /// The filter for the log. Modules that are not named have the general level; without one they are not logged.
    pub(crate) fn targets(&self) -> Targets {
        self.text.split(',').fold(Targets::new(), |targets, part| match part.split_once('=') {
            Some((module, level)) => {
                let level = known(level).expect("checked when parsed");
                // To an operator the node is a part of the broker.
                let of_node = module.strip_prefix("mq_broker").map(|rest| (format!("mq_node{rest}"), level));
                targets.with_target(module, level).with_targets(of_node)
            }
            None => targets.with_default(known(part).expect("checked when parsed")),
        })
    }
}

impl FromStr for LogLevel {
    type Err = InvalidLogLevel;

    /// Stricter than the parser of the `tracing` crate, which takes a mistyped level for the name of a module.
    fn from_str(text: &str) -> Result<LogLevel, InvalidLogLevel> {
        let good = |part: &str| match part.split_once('=') {
            Some((module, level)) => is_module(module) && known(level).is_some(),
            None => known(part).is_some(),
        };
        let text: String = text.split(',').map(str::trim).collect::<Vec<_>>().join(",");
        if text.len() <= BYTES_MAX && text.split(',').all(good) {
            Ok(LogLevel { text })
        } else {
            Err(InvalidLogLevel)
        }
    }
}

fn known(level: &str) -> Option<LevelFilter> {
    LEVELS.iter().find(|(name, _)| *name == level).map(|(_, filter)| *filter)
}

fn is_module(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_:".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_for_the_broker_holds_for_its_node() {
        let debug = LevelFilter::DEBUG.into_level().unwrap();
        let logs =
            |text: &str, module| text.parse::<LogLevel>().unwrap().targets().would_enable(module, &debug);
        assert!(logs("warn,mq_broker=debug", "mq_node::cuts"));
        assert!(logs("warn,mq_broker::peers=debug", "mq_node::peers::link"));
        assert!(!logs("warn,mq_broker::peers=debug", "mq_node::cuts"));
        assert!(!logs("mq_broker=debug,mq_node=warn", "mq_node::cuts"));
    }
}
