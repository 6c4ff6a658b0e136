//! What a mirror does not copy, in words for the operator.

use std::collections::BTreeSet;

use super::copier::TopicCopy;
use crate::{
    cli::mirror::Mirror,
    kafka::{Groups, Kafka},
};

/// How many names a line shows.
const NAMES_MAX_COUNT: usize = 10;

/// One line for each kind of thing that stays in Kafka.
pub(super) fn left_in_kafka(kafka: &Kafka, args: &Mirror, groups: &Groups) -> Vec<String> {
    let acls = if args.acls { "" } else { "ACLs (see --acls), " };
    let mut lines =
        vec![format!("{acls}users, quotas, the configs of brokers, and the state of producers and queues")];
    if kafka.is_secured() {
        lines.push("topics and groups that this login may not describe, which Kafka hides".to_owned());
    }
    let internal = kafka.internal_topics();
    lines.extend(named("the internal topics", internal.iter().filter(|name| !args.topics.contains(name))));
    lines.extend(named("the progress of the share groups", groups.share_groups.keys()));
    lines.extend(denied_groups(groups));
    lines
}

pub(super) fn denied_groups(groups: &Groups) -> Option<String> {
    named("the offsets, which this login may not describe, of the groups", &groups.denied)
}

/// One line for each kind of thing that these copies lack.
pub(super) fn left_by_copies(topics: &[TopicCopy]) -> impl Iterator<Item = String> {
    let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
    let groups = partitions().flat_map(|partition| &partition.groups_without_metadata);
    let untrimmed = partitions().filter(|one| one.target.is_untrimmed).map(|one| &one.topic.name);
    let lines = [
        named("the metadata in the commits of the groups", groups),
        named("the log start offsets, for lack of the permission to delete records in", untrimmed),
    ];
    lines.into_iter().flatten()
}

pub(super) fn named<'a>(what: &str, names: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let names = BTreeSet::from_iter(names);
    let mut shown =
        Vec::from_iter(names.iter().take(NAMES_MAX_COUNT).map(|name| name.escape_debug().to_string()));
    if names.len() > shown.len() {
        shown.push(format!("and {} more", names.len() - shown.len()));
    }
    (!names.is_empty()).then(|| format!("{what} {}", shown.join(", ")))
}
