//! The health check of one broker: the problems of its node, and those of its limits and queues.

use crate::broker::Parts;
use mq_node::health::{Finding, broker_subject, leaderless, of_broker, of_replicas};
use std::collections::BTreeSet;

/// After this many findings, a health check returns only the first of each further code and severity.
const FINDINGS_MAX: usize = 1_000;

/// Checks everything that this broker should serve.
pub(crate) fn check(parts: &Parts) -> Vec<Finding> {
    let mut all = own_findings(parts);
    all.extend(leaderless(&parts.node));
    limited(all)
}

/// The problems that only this broker can see.
pub(crate) fn own_findings(parts: &Parts) -> Vec<Finding> {
    let image = parts.node.images.current();
    let mut all = of_broker(&parts.node);
    all.extend(crate::clients::shared_limits::findings(
        &parts.node,
        &parts.connections,
        &parts.watched_limits,
    ));
    let subject = broker_subject(parts.node.meta.broker_id);
    all.extend(parts.refused_clients.findings(&subject, std::time::Instant::now(), mq_node::wall_ms()));
    all.extend(parts.slow_clients.finding(&subject));
    all.extend(parts.startup_finding.get().cloned());
    all.extend(of_replicas(&parts.node, &image));
    all.extend(parts.queues.paused_dead_letter_findings(&image));
    all.extend(crate::queueing::findings::of_led_queues(&parts.node, &image));
    all.extend(crate::schedules::findings(&parts.node, &image, &parts.schedule_refusals));
    all.extend(parts.transactions.guessed_aborts.findings());
    all.extend(parts.recent_cuts.finding(&image, std::time::Instant::now()));
    limited(all)
}

/// Applies [`FINDINGS_MAX`]. No code is dropped entirely, because alerts match on the codes.
fn limited(findings: Vec<Finding>) -> Vec<Finding> {
    let mut kinds = BTreeSet::new();
    let mut kept = Vec::new();
    for finding in findings {
        if kinds.insert((finding.code.clone(), finding.severity)) || kept.len() < FINDINGS_MAX {
            kept.push(finding);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_node::health::Severity;
    use mq_types::FindingCode;

    #[test]
    fn many_findings_of_one_code_hide_no_other_code() {
        let many = |code| vec![Finding::new(Severity::Warning, code, "t/0", ""); FINDINGS_MAX + 5];
        let kept = limited([many(FindingCode::DamagedReplica), many(FindingCode::NotDelivered)].concat());
        assert_eq!(kept.len(), FINDINGS_MAX + 1);
        assert_eq!(kept[FINDINGS_MAX].code, "NOT_DELIVERED");
    }
}
