//! `mqctl explain queue`: why nothing is delivered, who holds what, and which records pin the log.

use mq_client::v1::{ErrorReason, PeekRequest, QueuedRecord};
use mq_types::printable::printable;

use super::{
    cluster::findings_text,
    queue::{consumers_text, find_described, records_text},
};
use crate::{
    cli::queue::OneQueue,
    exit::Exit,
    json::{
        Finding, Health,
        queue::{Description, Explanation, Partition, Queued},
    },
    session::Session,
};

pub(super) async fn run(session: &Session, args: OneQueue) -> anyhow::Result<Exit> {
    let found = Description::from(find_described(session, &args).await?);
    let (topic, group) = (&found.summary.topic, &found.summary.group);
    let findings = session.call(session.client.explain_queue(topic, group)).await?;
    let all = Vec::from_iter(findings.into_iter().map(Finding::from));
    let healthy = found.summary.unavailable_partition_count == 0
        && all.iter().all(|finding| finding.severity != "error");
    let health = Health { healthy, findings: all };
    let oldest = oldest_records(session, &found).await?;
    let oldest_records =
        oldest.iter().map(|(partition, record)| Queued::new(topic, *partition, record)).collect();
    let explained = Explanation { health, partitions: &found.partitions, oldest_records };
    session.output.print(&explained, |wide| {
        let mut parts = vec![match explained.health.findings.as_slice() {
            [] => format!("nothing is blocking the queue of {} on {topic}", printable(group)),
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
