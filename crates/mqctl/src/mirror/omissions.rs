//! Operators move their applications to mq when the mirror exits with 0. So whatever it has not copied, and would make mq
//! delete records or consumers skip them, fails the run until it is fixed or accepted with `--without`.

use std::collections::BTreeMap;

use clap::ValueEnum;

use super::{copier::TopicCopy, left_behind::named};
use crate::{
    cli::mirror::{Mirror, Omission},
    kafka::{Groups, SharePosition},
};

/// A line for each omission that the operator has not accepted.
pub(super) fn omissions(args: &Mirror, groups: &Groups, topics: &[TopicCopy]) -> Vec<String> {
    let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
    let renumbered = partitions().filter(|one| !one.target.keeps_offsets()).map(|one| &one.topic.name);
    // A renumbered copy never gets metadata, so that is no omission of its own.
    let without_metadata =
        partitions().filter(|one| one.target.keeps_offsets()).flat_map(|one| &one.groups_without_metadata);

    let mut found = Vec::new();
    let mut add = |omission, lines: Vec<String>| found.extend(lines.into_iter().map(|line| (omission, line)));
    let line =
        |names: Option<String>, remedy| Vec::from_iter(names.map(|names| format!("{names}; {remedy}")));
    add(Omission::Retention, topics.iter().filter_map(shorter_retention).collect());
    add(Omission::ShareGroups, share_backlogs(groups, topics));
    add(
        Omission::DeniedGroups,
        line(
            named("Kafka denies the offsets of the groups", &groups.denied),
            "if they read these topics, allow the Kafka user to describe them",
        ),
    );
    add(
        Omission::CommitMetadata,
        line(
            named("mq has no room for the commit metadata of the groups", without_metadata),
            "delete unused groups in Kafka",
        ),
    );
    add(
        Omission::OriginalOffsets,
        line(
            named("the records have other offsets in mq than in Kafka in", renumbered),
            "delete these topics in mq and mirror them again",
        ),
    );

    found.retain(|(omission, _)| !args.without.contains(omission));
    let with_flag = |(omission, line): (Omission, String)| {
        let value = omission.to_possible_value().expect("no value is hidden");
        format!("{line}, or add --without {}", value.get_name())
    };
    found.into_iter().map(with_flag).collect()
}

fn shorter_retention(topic: &TopicCopy) -> Option<String> {
    let name = &topic.source.name;
    let summary = &topic.summary;
    if let Some(error) = &summary.configs_error {
        return Some(format!("{name}: mq may delete records that Kafka keeps: {error}; remove the cause"));
    }
    if summary.configs_keeping_less.is_empty() {
        return None;
    }
    Some(format!(
        "{name}: mq would delete records that Kafka keeps: {}; set Kafka's values with mqctl topic alter",
        summary.configs_keeping_less.join("; ")
    ))
}

/// A share group starts at the end of the log in mq, and so skips whatever it has not settled in Kafka.
fn share_backlogs(groups: &Groups, topics: &[TopicCopy]) -> Vec<String> {
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let ends =
        BTreeMap::from_iter(partitions.map(|one| ((one.topic.name.as_str(), one.index), one.end_offset)));
    let backlog_count = |position: &SharePosition| {
        let end_offset = ends.get(&(position.topic.as_str(), position.partition))?;
        let count = position.lag.unwrap_or(end_offset - position.start_offset);
        (count > 0).then_some(count)
    };

    let mut lines = Vec::new();
    for (group, positions) in &groups.share_groups {
        let positions = match positions {
            Ok(positions) => positions,
            Err(error) => {
                lines
                    .push(format!("the share group {group:?} may have a backlog: {error}; remove the cause"));
                continue;
            }
        };
        for position @ SharePosition { topic, partition, start_offset, .. } in positions {
            lines.extend(backlog_count(position).map(|count| {
                format!(
                    "{topic}/{partition}: the share group {group:?} would skip its backlog of up to {count} records from \
                     offset {start_offset} on; let it finish in Kafka and run again"
                )
            }));
        }
    }
    lines
}
