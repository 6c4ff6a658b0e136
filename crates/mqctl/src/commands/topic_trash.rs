//! `mqctl topic trash`: lists, restores and purges deleted topics.

use anyhow::{anyhow, bail};
use mq_client::v1::{DeleteTopicRequest, ListTopicsRequest, RestoreTopicRequest, Topic};

use super::change::size;
use crate::{
    cli::TrashPurge,
    json,
    session::Session,
    table::{Table, or_dash},
};

/// `topic trash list`.
pub(super) async fn list(session: &Session) -> anyhow::Result<()> {
    let topics: Vec<json::TrashedTopic> = deleted(session).await?.into_iter().map(Into::into).collect();
    session.output.print(&topics, |_| {
        let to_the_second = |ms: i64| prost_types::Timestamp { seconds: ms.div_euclid(1000), nanos: 0 };
        Table::of(&topics)
            .column("TOPIC", |it| &it.topic.name)
            .column("ID", |it| &it.topic.topic_id)
            .column("PARTITIONS", |it| it.topic.partition_count)
            .column("RECORDS", |it| or_dash(it.record_count))
            .column("SIZE", |it| or_dash(it.size_bytes.map(size)))
            .column("DELETED", |it| to_the_second(it.topic.deleted_at_ms.unwrap_or(0)))
            .text()
    })
}

/// `topic trash restore`.
pub(super) async fn restore(session: &Session, name_or_id: &str) -> anyhow::Result<()> {
    let topic = find(session, name_or_id).await?;
    let restored = session
        .wait_for(session.client.restore_topic(RestoreTopicRequest { topic_id: topic.topic_id }))
        .await?;
    session.say(&format!("restored {}", restored.name));
    session.output.print_json(&json::Topic::from(restored))
}

/// `topic trash purge`: removes a deleted topic for good.
pub(super) async fn purge(session: &Session, args: TrashPurge) -> anyhow::Result<()> {
    let found = find(session, &args.topic).await?;
    let (name, id) = (&found.name, json::topic_id(&found.topic_id));
    if !args.dry_run {
        session.confirm(&format!("Remove {name} ({id}) permanently?"), args.yes, "nothing was removed")?;
    }
    let would = if args.dry_run { "would remove" } else { "removed" };
    let said = format!("{would} {name} ({id}) permanently");
    // Sent without the name: the broker would look it up among the topics that are not deleted.
    let request = DeleteTopicRequest {
        topic: String::new(),
        topic_id: found.topic_id.clone(),
        purge: true,
        validate_only: args.dry_run,
    };
    session.wait_for(session.client.delete_topic(request)).await?;
    session.say(&said);
    session.output.print_json(&json::Topic::from(found))
}

async fn deleted(session: &Session) -> anyhow::Result<Vec<Topic>> {
    Ok(session
        .wait_for(session.client.list_topics(ListTopicsRequest { deleted: true, ..Default::default() }))
        .await?)
}

/// Finds a deleted topic by its id, or by its name if only one has it.
async fn find(session: &Session, name_or_id: &str) -> anyhow::Result<Topic> {
    let is_it = |topic: &Topic| topic.name == name_or_id || json::topic_id(&topic.topic_id) == name_or_id;
    let mut found: Vec<Topic> = deleted(session).await?.into_iter().filter(is_it).collect();
    if found.len() > 1 {
        let ids: Vec<String> = found.iter().map(|topic| json::topic_id(&topic.topic_id)).collect();
        bail!(
            "{} topics in the trash were named {name_or_id}: say which by its id, {}",
            found.len(),
            ids.join(" or ")
        );
    }
    found
        .pop()
        .ok_or_else(|| anyhow!("{name_or_id} is not in the trash; mqctl topic trash list shows what is"))
}
