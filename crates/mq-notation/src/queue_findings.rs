//! The findings that follow from a response of the gRPC API alone. `mqctl` applies these rules to brokers of any version,
//! and code inside a broker can apply them too.

use mq_proto::v1::{DescribeQueueResponse, HealthFinding, QueuePartition, Severity};
use mq_types::FindingCode;

/// Why a queue delivers nothing, and which records it has lost or given up.
pub fn of_queue(described: &DescribeQueueResponse) -> Vec<HealthFinding> {
    let topic = described.queue.as_ref().map_or("", |queue| &queue.topic);
    let paused = described.dead_letter_route.iter().filter(|route| !route.obstacle.is_empty());
    let paused = paused
        .map(|it| new_finding(Severity::Warning, FindingCode::DeadLettersPaused, topic, it.obstacle.clone()));
    paused.chain(described.partitions.iter().flat_map(|of| of_partition(topic, of))).collect()
}

fn of_partition(topic: &str, of: &QueuePartition) -> impl Iterator<Item = HealthFinding> {
    let subject = format!("{topic}/{}", of.partition);
    let finding = |severity, code, message, since| HealthFinding {
        since,
        ..new_finding(severity, code, &subject, message)
    };
    let unavailable = of.error.as_ref().map(|error| &error.message).map(|error| {
        finding(
            Severity::Error,
            FindingCode::QueueUnavailable,
            format!("{error}; mqctl explain partition {subject} shows the cause"),
            None,
        )
    });
    let waiting = Some(&of.obstacle).filter(|it| !it.is_empty()).map(|obstacle| {
        let message = match of.ready_count {
            0 => obstacle.clone(),
            count => format!("{} not delivered: {obstacle}", counted(count, "ready record")),
        };
        let severity =
            if obstacle.starts_with(FindingCode::AS_CONFIGURED) { Severity::Info } else { Severity::Warning };
        finding(severity, FindingCode::NotDelivered, message, of.oldest_appended_at)
    });
    let dead = (of.dead_count > 0).then(|| {
        let count = counted(of.dead_count, "dead letter");
        finding(
            Severity::Warning,
            FindingCode::DeadLetters,
            format!("{count}: see mqctl queue peek --state dead, then redrive or purge"),
            None,
        )
    });
    let trimmed = (of.trimmed_count > 0).then(|| {
        let count = counted(of.trimmed_count, "record");
        let message = format!(
            "the log has lost {count} that the queue had not settled, by a trim or by the topic's retention limits"
        );
        finding(Severity::Warning, FindingCode::TrimmedUnsettled, message, None)
    });
    let discarded = (of.discarded_count > 0)
        .then(|| finding(Severity::Warning, FindingCode::DiscardedRecords, discards_text(of), None));
    let invalid = (of.invalid_header_count > 0).then_some(of.last_invalid_header_offset).map(|offset| {
        let (count, partition) = (counted(of.invalid_header_count, "record"), of.partition);
        let message = format!(
            "{count} with a header that has no effect: mq-deliver-at takes ms since 1970, mq-ttl-ms and mq-priority \
             a whole number; the newest: mqctl consume {topic} -p {partition} -o {offset} -n 1 -f json"
        );
        finding(Severity::Warning, FindingCode::InvalidHeaders, message, None)
    });
    let conflict = of.wanted_filter.as_ref().map(|wanted| {
        let wanted =
            if wanted.is_empty() { "no filter".to_owned() } else { format!("the filter {wanted:?}") };
        let message =
            format!("a consumer with {wanted} receives nothing until those with a different filter have been gone for 10 s");
        finding(Severity::Warning, FindingCode::FilterConflict, message, None)
    });
    let committed = (of.committed_count > 0).then(|| {
        let count = counted(of.committed_count, "committed half message");
        let message = format!(
            "{count} not appended yet; if this persists, check whether the topic accepts such records"
        );
        finding(Severity::Warning, FindingCode::CommittedNotAppended, message, None)
    });
    [unavailable, waiting, dead, trimmed, discarded, invalid, conflict, committed].into_iter().flatten()
}

fn discards_text(of: &QueuePartition) -> String {
    let causes = of.discarded_by_cause.iter().map(|(cause, count)| {
        let meaning = match cause.as_str() {
            "rejected" | "delivery_limit" | "expired" | "maxlen" => " (the queue keeps no dead letters)",
            "no_route" => " (its dead-letter exchange is missing, or has no binding for them)",
            "cycle" => " (its dead-letter topic or exchange leads back to a queue that has already dead-lettered them)",
            "target_refused" => {
                " (a queue behind its dead-letter exchange was full, or they were too large for it)"
            }
            "refused" => " (the queue was full, and their publishers use no confirms)",
            _ => "",
        };
        format!("; {count} {cause}{meaning}")
    });
    format!("{} discarded{}", counted(of.discarded_count, "record"), String::from_iter(causes))
}

fn new_finding(severity: Severity, code: FindingCode, subject: &str, message: String) -> HealthFinding {
    let (code, subject) = (code.name().to_owned(), subject.to_owned());
    HealthFinding { code, subject, message, severity: severity.into(), since: None }
}

fn counted(count: i64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
