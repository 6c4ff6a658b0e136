//! Writes the files with which MirrorMaker 2 copies back to Kafka what was produced to mq after the cutover.
//!
//! MirrorMaker has no setting for its start, but resumes after the offsets that it finds in its offsets topic. The mirror's
//! checkpoints say where the copied history ends, so they become the first records of that topic.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use anyhow::{Context, bail, ensure};
use mq_client::{Client, v1};
use serde_json::json;

use super::{GROUP, checkpoint::Checkpoint, source::connect};
use crate::{
    cli::mirror::{Bootstrap, Mirror},
    json::mirror::Rollback,
    kafka::Topic,
    session::Session,
};

/// The settings that are the same in every rollback.
const SETTINGS: &str = include_str!("rollback.properties");

/// The offset in mq after the copied history, by topic and partition.
type Cutover = BTreeMap<String, BTreeMap<i32, i64>>;

/// Changes nothing in either cluster.
pub(crate) async fn write_rollback(
    session: &Session,
    args: &Mirror,
    directory: &Path,
    mq: &Bootstrap,
) -> anyhow::Result<Rollback> {
    let source = connect(session, args).await?;
    let cutover = find_cutover(&session.client, &source.cluster_id(), &args.topics).await?;
    let topics = BTreeSet::from_iter(cutover.keys().chain(&args.topics).cloned());
    ensure!(!topics.is_empty(), "mq has no topic that was mirrored from this Kafka cluster");

    for Topic { name, .. } in source.topics(&args.topics).iter().filter(|topic| topics.contains(&topic.name))
    {
        ensure!(
            cutover.contains_key(name),
            "Kafka has the topic {name:?}, but the group {GROUP} does not say how much of it was mirrored, so its history could be repeated"
        );
    }

    // These would silently stay behind, or arrive under another name.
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
        included_topics: topics.into_iter().collect(),
        other_topics: others.into_iter().collect(),
    })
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
            cutover.entry(topic).or_default().insert(partition, checkpoint.position.mq_offset);
        }
    }
    Ok(cutover)
}

/// One line for each partition: Kafka Connect's key, a tab, and the last offset that must not be copied.
fn offset_records(cutover: &Cutover) -> String {
    let mut lines = String::new();
    for (topic, ends) in cutover {
        for (partition, end) in ends.iter().filter(|(_, end)| **end > 0) {
            // Connect compares keys as bytes, so the order of the members matters.
            let key =
                json!(["MirrorSourceConnector", {"cluster": "mq", "partition": partition, "topic": topic}]);
            lines += &format!("{key}\t{}\n", json!({"offset": end - 1}));
        }
    }
    lines
}
