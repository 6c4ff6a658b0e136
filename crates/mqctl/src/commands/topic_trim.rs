//! `mqctl topic trim`: deletes the oldest records of a topic.

use mq_client::v1::DeleteRecordsRequest;

use super::consume::{at_offset, offsets};
use crate::{
    cli::TopicTrim,
    exit::{Exit, usage},
    json,
    offset_range::OffsetBound,
    session::Session,
    table::{Table, or_dash},
};

/// Deletes all records before a bound. The bound is looked up first, so that the confirmation shows offsets.
pub(super) async fn run(session: &Session, args: TopicTrim) -> anyhow::Result<Exit> {
    if args.to == OffsetBound::Start {
        return Err(usage("--to start would delete nothing"));
    }
    let topic = session.topic(&args.topic).await?;
    let partitions = match args.partitions.is_empty() {
        true => (0..topic.partition_count).collect(),
        false => args.partitions,
    };
    // An offset that a partition does not have is sent as it is, and the broker refuses it. Moving it to the nearest
    // one would let a typing mistake empty the partition.
    let offsets = offsets(session, &args.topic, &partitions, args.to).await?;
    let list: Vec<String> =
        partitions.iter().zip(&offsets).map(|(p, offset)| format!("{p}: {offset}")).collect();
    let question =
        format!("Delete the records of {} before these offsets ({})?", args.topic, list.join(", "));
    if !args.dry_run {
        session.confirm(&question, args.yes, "nothing was deleted")?;
    }
    let spec = |(&partition, &offset)| at_offset(&args.topic, &topic.topic_id, partition, offset);
    let specs = partitions.iter().zip(&offsets).map(spec);
    let request = DeleteRecordsRequest { partitions: specs.collect(), validate_only: args.dry_run };
    let responses = session.wait_for(session.client.delete_records(request)).await?;
    let trimmed: Vec<json::Trimmed> = partitions
        .iter()
        .zip(responses)
        .map(|(&partition, response)| json::Trimmed {
            topic: args.topic.clone(),
            partition,
            log_start_offset: json::known(response.log_start_offset),
            error: response.error.map(|error| error.message),
        })
        .collect();
    session.output.print(&trimmed, |_| {
        Table::of(&trimmed)
            .column("TOPIC", |one| &one.topic)
            .column("PARTITION", |one| one.partition)
            .column("LOG START", |one| or_dash(one.log_start_offset))
            .column("ERROR", |one| one.error.as_deref().unwrap_or_default())
            .text()
    })?;
    if args.dry_run {
        session.say("nothing was deleted: --dry-run");
    }
    Ok(if trimmed.iter().any(|one| one.error.is_some()) { Exit::Error } else { Exit::Ok })
}
