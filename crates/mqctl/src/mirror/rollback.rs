//! Writes the files with which MirrorMaker 2 copies back to Kafka what was produced to mq after the cutover.
//!
//! MirrorMaker has no setting for its start, but resumes after the offsets that it finds in its offsets topic. The mirror's
//! checkpoints say where the copied history ends, so they become the first records of that topic.
//!
//! MirrorMaker may be unable to translate the offset of a group that lags. A group without an offset in Kafka would then
//! follow `auto.offset.reset` and could skip records, so it gets a safe offset first, which MirrorMaker can only advance.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use anyhow::{Context, bail, ensure};
use futures::future::try_join_all;
use mq_client::{Client, v1};
use serde_json::json;

use super::{GROUP, Position, checkpoint::Checkpoint, source::connect};
use crate::{
    cli::mirror::{Bootstrap, Mirror},
    json::mirror::Rollback,
    kafka::{Bound, Kafka, Selection, Topic},
    session::Session,
};

/// The settings that are the same in every rollback.
const SETTINGS: &str = include_str!("rollback.properties");

/// The position after the copied history, by topic and partition.
type Cutover = BTreeMap<String, BTreeMap<i32, Position>>;

/// The offsets that groups have in mq and lack in Kafka.
#[derive(Default)]
struct MissingOffsets {
    /// The input of `kafka-consumer-groups --reset-offsets --from-file`.
    csv: String,
    new_groups: BTreeSet<String>,
    /// Kafka accepts no offset for a partition that it does not have.
    pending_groups: BTreeSet<String>,
    /// Kafka may have offsets of these groups, which a reset would overwrite.
    unknown_groups: BTreeSet<String>,
}

/// Changes nothing in either cluster.
pub(crate) async fn write_rollback(
    session: &Session,
    args: &Mirror,
    directory: &Path,
    mq: &Bootstrap,
) -> anyhow::Result<Rollback> {
    let source = connect(session, args, Selection::Named(BTreeSet::new())).await?;
    let cutover = find_cutover(&session.client, &source.cluster_id(), &args.topics).await?;
    let topics = BTreeSet::from_iter(cutover.keys().chain(&args.topics).cloned());
    ensure!(!topics.is_empty(), "mq has no topic that was mirrored from this Kafka cluster");

    source.select(Selection::Named(topics.clone())).await?;
    for topic in &source.topics() {
        let name = &topic.name;
        ensure!(
            cutover.contains_key(name) || is_unused(&source, topic).await?,
            "Kafka has the topic {name:?}, but the group {GROUP} does not say how much of it was mirrored, so its history could be repeated"
        );
    }

    // Topics with these names would silently stay behind, or arrive under another name.
    let is_special = |name: &&String| {
        name.starts_with("__")
            || name.starts_with('.')
            || (name.starts_with("mm2") && name.ends_with(".internal"))
            || name.ends_with(".checkpoints.internal")
            || name.ends_with("heartbeats")
    };
    if let Some(name) = topics.iter().find(is_special) {
        bail!(
            "MirrorMaker 2 treats the topic {name:?} as an internal one; name the other topics, and copy this one by other means"
        );
    }

    let listed = session.client.list_topics(v1::ListTopicsRequest::default()).await?;
    let mut others = BTreeSet::from_iter(listed.into_iter().map(|topic| topic.name));
    for topic in &topics {
        ensure!(others.remove(topic), "mq shows no topic {topic:?}");
    }

    // The names are regular expressions there. Of the characters that Kafka allows, only the dot is special.
    let patterns = Vec::from_iter(topics.iter().map(|topic| topic.replace('.', "[.]"))).join(",");
    let [mq, kafka] = [mq, &args.from].map(|cluster| cluster.addresses().join(","));
    let config = format!(
        "{SETTINGS}\nmq.bootstrap.servers = {mq}\nkafka.bootstrap.servers = {kafka}\nmq->kafka.topics = {patterns}\n"
    );

    let missing = find_missing_offsets(&session.client, &source, &topics, &cutover).await?;

    let write = |name: &str, text: &str| {
        let path = directory.join(name);
        let written = fs::create_dir_all(directory).and_then(|()| fs::write(&path, text));
        written
            .map(|()| path.display().to_string())
            .with_context(|| format!("could not write {}", path.display()))
    };
    Ok(Rollback {
        config_file: write("mm2.properties", &config)?,
        offsets_file: write("offsets.tsv", &offset_records(&cutover))?,
        groups_file: write("groups.csv", &missing.csv)?,
        new_groups: missing.new_groups.into_iter().collect(),
        pending_groups: missing.pending_groups.into_iter().collect(),
        denied_groups: missing.unknown_groups.into_iter().collect(),
        included_topics: topics.into_iter().collect(),
        other_topics: others.into_iter().collect(),
    })
}

/// Whether nothing was ever produced to a topic, as when the operator has created it for the rollback.
async fn is_unused(kafka: &Kafka, topic: &Topic) -> anyhow::Result<bool> {
    let ends = (0..topic.partition_count).map(|index| kafka.offset(topic, index, Bound::HighWatermark));
    Ok(try_join_all(ends).await?.iter().all(|end| *end == 0))
}

/// Without names, covers all topics that were mirrored from this cluster.
async fn find_cutover(client: &Client, cluster_id: &str, names: &[String]) -> anyhow::Result<Cutover> {
    let request = v1::FetchOffsetsRequest { group: GROUP.to_owned(), ..Default::default() };
    let mut cutover = Cutover::new();
    for committed in client.fetch_offsets(request).await? {
        let v1::TopicPartition { topic, partition, .. } = committed.topic_partition.unwrap_or_default();
        if !names.is_empty() && !names.contains(&topic) {
            continue;
        }
        let checkpoint =
            Checkpoint::parse(&committed.metadata).with_context(|| format!("{topic}/{partition}"))?;
        // After an interrupted run, an announced batch may follow. Repeating it is safer than skipping a new record.
        if checkpoint.origin.starts_with(&format!("{cluster_id}/")) {
            cutover.entry(topic).or_default().insert(partition, checkpoint.position);
        }
    }
    Ok(cutover)
}

async fn find_missing_offsets(
    client: &Client,
    kafka: &Kafka,
    topics: &BTreeSet<String>,
    cutover: &Cutover,
) -> anyhow::Result<MissingOffsets> {
    let in_kafka = kafka.groups().await.context("could not read Kafka's groups")?;
    if let Some(error) = in_kafka.outage() {
        return Err(error.clone()).context("could not read all of Kafka's groups");
    }
    let partition_counts =
        BTreeMap::from_iter(kafka.topics().into_iter().map(|topic| (topic.name, topic.partition_count)));
    let listed = client.list_groups(v1::ListGroupsRequest::default()).await?;

    let mut missing = MissingOffsets::default();
    for group in listed.into_iter().map(|summary| summary.group).filter(|group| group != GROUP) {
        let request = v1::FetchOffsetsRequest { group: group.clone(), ..Default::default() };
        for committed in client.fetch_offsets(request).await? {
            let v1::TopicPartition { topic, partition, .. } = committed.topic_partition.unwrap_or_default();
            let commits = in_kafka.commits.get(&(topic.clone(), partition));
            if !topics.contains(&topic) || commits.is_some_and(|commits| commits.contains_key(&group)) {
                continue;
            }
            if in_kafka.is_unknown(&group) {
                missing.unknown_groups.insert(group.clone());
                continue;
            }
            if partition_counts.get(&topic).is_none_or(|count| partition >= *count) {
                missing.pending_groups.insert(group.clone());
                continue;
            }

            let end = cutover.get(&topic).and_then(|ends| ends.get(&partition));
            let offset = end.map_or(0, |end| safe_offset(*end, committed.next_offset));
            missing.csv += &format!("\"{}\",{topic},{partition},{offset}\n", group.replace('"', "\"\""));
            missing.new_groups.insert(group.clone());
        }
    }
    Ok(missing)
}

/// An offset in Kafka at or before the record that has `mq_offset` in mq. `end` is the end of the copied history.
fn safe_offset(end: Position, mq_offset: i64) -> i64 {
    let without_gaps = end.kafka_offset - (end.mq_offset - mq_offset).max(0);
    // Renumbering only lowers offsets.
    if without_gaps >= end.gapless_from { without_gaps } else { mq_offset }
}

/// One line for each partition: Kafka Connect's key, a tab, and the last offset that must not be copied.
fn offset_records(cutover: &Cutover) -> String {
    let mut lines = String::new();
    for (topic, ends) in cutover {
        for (partition, end) in ends.iter().filter(|(_, end)| end.mq_offset > 0) {
            // Connect compares keys as bytes, so the order of the members matters.
            let key =
                json!(["MirrorSourceConnector", {"cluster": "mq", "partition": partition, "topic": topic}]);
            lines += &format!("{key}\t{}\n", json!({"offset": end.mq_offset - 1}));
        }
    }
    lines
}
