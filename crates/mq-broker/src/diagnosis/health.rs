//! The health check of one broker: the problems of its node, and those of its limits and queues.

use crate::broker::Parts;
use mq_node::health::{Finding, broker_subject, leaderless, of_broker, of_replicas};

/// The most findings that one health check returns. An operator with more problems begins with the first ones.
const FINDINGS_MAX: usize = 1_000;

/// Checks everything that this broker should serve.
pub(crate) fn check(parts: &Parts) -> Vec<Finding> {
    own_findings(parts).into_iter().chain(leaderless(&parts.node)).take(FINDINGS_MAX).collect()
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
    all.extend(of_replicas(&parts.node, &image));
    all.extend(parts.queues.paused_dead_letter_findings(&image));
    all.extend(crate::queueing::findings::of_led_queues(&parts.node, &image));
    all.extend(parts.transactions.guessed_aborts.findings());
    all.extend(parts.recent_cuts.finding(&image, std::time::Instant::now()));
    all.truncate(FINDINGS_MAX);
    all
}
