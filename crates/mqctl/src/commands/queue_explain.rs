//! `mqctl explain queue`: why nothing is delivered, who holds what, and which records pin the log.

use mq_client::v1::{ErrorReason, ExplainHeldBackRequest, PeekRequest, QueuedRecord};
use mq_types::{FindingCode, printable::printable};

use super::{
    cluster::findings_text,
    queue::{consumers_text, find, records_text},
};
use crate::{
    cli::queue::OneQueue,
    exit::Exit,
    json::{
        Finding, Health,
        queue::{Description, Explanation, Partition, Queued},
    },
    output::counted,
    session::Session,
};

pub(super) async fn run(session: &Session, args: OneQueue) -> anyhow::Result<Exit> {
    let found = find(session, &args).await?;
    let (topic, group) = (&found.summary.topic, &found.summary.group);
    let obstacle = found.dead_letter_route.as_ref().and_then(|route| route.obstacle.clone());
    let mut all = Vec::from_iter(obstacle.map(|message| Finding {
        severity: "warning",
        code: FindingCode::DeadLettersPaused.name().to_owned(),
        subject: topic.clone(),
        message,
        since_ms: None,
    }));
    all.extend(found.partitions.iter().flat_map(|of| findings(topic, of)));
    // Brokers of older versions do not know this call.
    let request = ExplainHeldBackRequest { topic: topic.clone(), ..Default::default() };
    let held_back = session.wait_for(session.client.explain_held_back(request)).await.unwrap_or_default();
    all.extend(held_back.into_iter().map(Finding::from));
    all.sort_by_key(|finding| finding.severity != "error");
    let healthy = found.summary.unavailable_partition_count == 0
        && all.iter().all(|finding| finding.severity != "error");
    let health = Health { healthy, findings: all };
    let oldest = oldest_records(session, &found).await?;
    let oldest_records =
        oldest.iter().map(|(partition, record)| Queued::new(topic, *partition, record)).collect();
    let explained = Explanation { health, partitions: &found.partitions, oldest_records };
    session.output.print(&explained, |wide| {
        let mut parts = vec![match explained.health.findings.as_slice() {
            [] => format!("nothing is in the way of the queue of {} on {topic}", printable(group)),
            findings => findings_text(findings),
        }];
        parts.extend(consumers_text(&found.partitions));
        if !explained.oldest_records.is_empty() {
            let table = records_text(&explained.oldest_records, wide);
            parts.push(format!("The queue needs the log from these records on:\n{table}"));
        }
        parts.join("\n\n")
    })?;
    Ok(if explained.health.healthy { Exit::Ok } else { Exit::Unhealthy })
}

fn findings(topic: &str, of: &Partition) -> impl Iterator<Item = Finding> {
    let subject = format!("{topic}/{}", of.partition);
    let finding = |severity, code: FindingCode, message, since_ms| Finding {
        severity,
        code: code.name().to_owned(),
        subject: subject.clone(),
        message,
        since_ms,
    };
    let unavailable = of.error.as_ref().map(|error| {
        finding(
            "error",
            FindingCode::QueueUnavailable,
            format!("{error}; mqctl explain partition {subject} says why"),
            None,
        )
    });
    let waiting = of.obstacle.as_ref().map(|obstacle| {
        let message = format!("{} not delivered: {obstacle}", counted(of.counts.ready_count, "ready record"));
        finding("warning", FindingCode::NotDelivered, message, of.counts.oldest_appended_at_ms)
    });
    let dead = (of.counts.dead_count > 0).then(|| {
        let count = counted(of.counts.dead_count, "dead letter");
        finding(
            "warning",
            FindingCode::DeadLetters,
            format!("{count}: see mqctl queue peek --state dead, then redrive or purge"),
            None,
        )
    });
    let trimmed = (of.trimmed_count > 0).then(|| {
        let count = counted(of.trimmed_count, "record");
        let message = format!(
            "the log has lost {count} that the queue had not settled; cleanup.policy=acked keeps them"
        );
        finding("warning", FindingCode::TrimmedUnsettled, message, None)
    });
    let discarded = (of.discarded_count > 0)
        .then(|| finding("warning", FindingCode::DiscardedRecords, discards_text(of), None));
    let invalid = of.last_invalid_header_offset.map(|offset| {
        let (count, partition) = (counted(of.invalid_header_count, "record"), of.partition);
        let message = format!(
            "{count} with a header that has no effect: mq-deliver-at takes ms since 1970, mq-ttl-ms and mq-priority \
             a whole number; the newest: mqctl consume {topic} -p {partition} -o {offset} -n 1 -f json"
        );
        finding("warning", FindingCode::InvalidHeaders, message, None)
    });
    [unavailable, waiting, dead, trimmed, discarded, invalid].into_iter().flatten()
}

fn discards_text(of: &Partition) -> String {
    let causes = of.discarded_by_cause.iter().map(|(cause, count)| {
        let meaning = match cause.as_str() {
            "rejected" | "delivery_limit" | "expired" | "maxlen" => " (the queue keeps no dead letters)",
            "no_route" => " (its dead-letter exchange is missing, or has no binding for them)",
            "cycle" => " (its dead-letter topic or exchange leads back to a queue in which they have died)",
            "target_refused" => {
                " (a queue behind its dead-letter exchange was full, or they were too large for it)"
            }
            "refused" => " (the queue was full, and their publishers use no confirms)",
            _ => "",
        };
        format!("; {count} {cause}{meaning}")
    });
    format!(
        "{} discarded since its leader was elected{}",
        counted(of.discarded_count, "record"),
        String::from_iter(causes)
    )
}

/// The oldest record that is not settled in each partition; none if the user may not read them.
async fn oldest_records(session: &Session, found: &Description) -> anyhow::Result<Vec<(i32, QueuedRecord)>> {
    let mut oldest = Vec::new();
    for &Partition { partition, .. } in found.partitions.iter().filter(|of| of.counts.total() > 0) {
        let (topic, group) = (found.summary.topic.clone(), found.summary.group.clone());
        let request = PeekRequest { topic, group, partition, ..PeekRequest::default() };
        match session.wait_for(session.client.peek(request, 1)).await {
            Ok(records) => oldest.extend(records.into_iter().map(|record| (partition, record))),
            Err(error) if error.reason() == ErrorReason::Forbidden => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(oldest)
}
