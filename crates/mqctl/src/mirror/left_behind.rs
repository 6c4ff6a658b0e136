//! What a mirror does not copy, in words for the operator.

use std::collections::BTreeSet;

use crate::{
    json::mirror::Topic,
    kafka::{Groups, Kafka},
};

/// How many names a line shows.
const NAMES_MAX_COUNT: usize = 10;

/// One line for each kind of thing that stays in Kafka while these topics are copied.
pub(crate) fn not_copied(kafka: &Kafka, topics: &[Topic], groups: &Groups) -> Vec<String> {
    let mut lines =
        vec!["ACLs, users, quotas, the configs of brokers, and the state of producers".to_owned()];
    if kafka.is_secured() {
        lines.push("topics and groups that this login may not describe, which Kafka hides".to_owned());
    }
    let is_copied = |name: &String| topics.iter().any(|topic| topic.name == *name);
    let internal = kafka.internal_topics();
    lines.extend(named("the internal topics", internal.iter().filter(|name| !is_copied(name))));
    lines.extend(named("the progress of the share groups", &groups.share_groups));
    let with_metadata = topics.iter().filter_map(|topic| groups.with_metadata.get(&topic.name)).flatten();
    lines.extend(named("the metadata in the commits of the groups", with_metadata));
    lines
}

fn named<'a>(what: &str, names: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let names = BTreeSet::from_iter(names);
    let mut shown =
        Vec::from_iter(names.iter().take(NAMES_MAX_COUNT).map(|name| name.escape_debug().to_string()));
    if names.len() > shown.len() {
        shown.push(format!("and {} more", names.len() - shown.len()));
    }
    (!names.is_empty()).then(|| format!("{what} {}", shown.join(", ")))
}
