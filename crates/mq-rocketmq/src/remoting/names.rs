//! The names of topics. RocketMQ's have no dots, and mq's have no `%` and no `|`.
//!
//! | RocketMQ | mq |
//! |---|---|
//! | `NAMESPACE%TOPIC` | `NAMESPACE.TOPIC` |
//! | `%RETRY%GROUP`, `%DLQ%GROUP` | `retry.GROUP`, `dlq.GROUP` |
//! | a vertical bar | `.-.` |

use super::reply::{Answer, Code, refusal};
use mq_types::name::check_topic_name;
use std::borrow::Cow;

pub(super) const RETRY_PREFIX: &str = "%RETRY%";
pub(super) const DEAD_LETTERS_PREFIX: &str = "%DLQ%";
const BAR: &str = ".-.";

/// Whether this is a group's topic for retries or dead letters.
pub(super) fn is_of_group(named: &str) -> bool {
    named.starts_with(RETRY_PREFIX) || named.starts_with(DEAD_LETTERS_PREFIX)
}

/// mq's name for a topic that a client has named.
pub(super) fn topic(named: &str) -> Answer<Cow<'_, str>> {
    let name = if named.contains(['%', '|']) { Cow::Owned(respelled(named)?) } else { Cow::Borrowed(named) };
    check_topic_name(&name).map_err(|error| refusal(Code::SystemError, error.to_string()))?;
    Ok(name)
}

fn respelled(named: &str) -> Answer<String> {
    let spell = |rest: &str| rest.replace('%', ".").replace('|', BAR);
    let name = match (named.strip_prefix(RETRY_PREFIX), named.strip_prefix(DEAD_LETTERS_PREFIX)) {
        (Some(group), _) => format!("retry.{}", spell(group)),
        (_, Some(group)) => format!("dlq.{}", spell(group)),
        _ => spell(named),
    };
    // Two names must not share a topic.
    if !named.contains('.') && for_clients(&name) != named {
        return Err(refusal(
            Code::SystemError,
            "the namespaces \"retry\" and \"dlq\" are reserved, and so is \"%-%\" in a name",
        ));
    }
    Ok(name)
}

/// The name by which clients know a topic.
pub(super) fn for_clients(name: &str) -> String {
    let (prefix, rest) = match name.split_once('.') {
        Some(("retry", group)) => (RETRY_PREFIX, group),
        Some(("dlq", group)) => (DEAD_LETTERS_PREFIX, group),
        _ => ("", name),
    };
    format!("{prefix}{}", rest.replace(BAR, "|").replace('.', "%"))
}
