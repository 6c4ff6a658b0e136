//! Reads the settings among the environment variables.

use super::key::RawValue;
use super::message::{did_you_mean, shown};
use super::table::KEYS;
use super::{Setting, Source, suggest};
use std::ffi::OsString;

/// The prefix of the variables that override the file. `MQ_BROKERS` belongs to mqctl.
pub(crate) const PREFIX: &str = "MQ__";
/// The prefix of the variables that the file overrides. An image sets these. Unlike flags or a file in its entrypoint,
/// they still hold when a user replaces the command.
pub(super) const DEFAULT_PREFIX: &str = "MQ_DEFAULT__";

/// The name of a key's variable: `MQ__GRPC__LISTEN` for `grpc.listen`.
pub(crate) fn variable(prefix: &str, key: &str) -> String {
    format!("{prefix}{}", key.replace('.', "__").to_uppercase())
}

/// Collects the variables with one of our prefixes. A lookalike may belong to another program, so it gets only a warning.
pub(super) fn read(
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    problems: &mut Vec<String>,
    warnings: &mut Vec<String>,
) -> Vec<Setting> {
    let mut settings = Vec::new();
    for (name, value) in environment {
        let name = name.to_string_lossy().into_owned();
        let Some(prefix) = [PREFIX, DEFAULT_PREFIX].into_iter().find(|prefix| name.starts_with(prefix))
        else {
            let suggestion =
                variables(PREFIX).chain(variables(DEFAULT_PREFIX)).find(|ours| is_lookalike(&name, ours));
            warnings.extend(suggestion.map(|ours| {
                format!("the environment variable {name} is not read; if it is meant for mqd, write {ours}")
            }));
            continue;
        };
        let Some(key) = KEYS.iter().map(|key| key.name).find(|key| variable(prefix, key) == name) else {
            let near = suggest::nearest(&name, variables(prefix));
            problems.push(format!("unknown environment variable {}{}", shown(&name), did_you_mean(&near)));
            continue;
        };
        match value.into_string() {
            Ok(value) => {
                let source =
                    if prefix == PREFIX { Source::Environment(name) } else { Source::ImageDefault(name) };
                settings.push(Setting { key: key.to_owned(), raw: RawValue::Untyped(value), source });
            }
            Err(_) => problems.push(format!("the environment variable {name} is not UTF-8 text")),
        }
    }
    settings
}

/// The variables of all keys.
fn variables(prefix: &str) -> impl Iterator<Item = String> {
    KEYS.iter().map(move |key| variable(prefix, key.name))
}

/// Whether two names differ only in underscores and case, like `MQ_GRPC_LISTEN` and `MQ__GRPC__LISTEN`.
fn is_lookalike(name: &str, ours: &str) -> bool {
    let letters = |text: &str| text.replace('_', "").to_uppercase();
    letters(name) == letters(ours)
}
