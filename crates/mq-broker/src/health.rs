//! The health check of one broker: the problems of its node, and those of its limits and queues.

pub(crate) use mq_node::health::*;

use crate::broker::Inner;

/// The most findings that one health check returns. An operator with more problems begins with the first ones.
const FINDINGS_MAX: usize = 1_000;

/// Checks everything that this broker should serve.
pub(crate) fn check(inner: &Inner) -> Vec<Finding> {
    own_findings(inner).into_iter().chain(leaderless(inner)).take(FINDINGS_MAX).collect()
}

/// The problems that only this broker can see.
pub(crate) fn own_findings(inner: &Inner) -> Vec<Finding> {
    let image = inner.images.current();
    let all = of_broker(inner).into_iter().chain(crate::shared_limits::findings(inner));
    let all = all.chain(of_replicas(inner, &image)).chain(inner.paused_dead_letter_findings(&image));
    all.take(FINDINGS_MAX).collect()
}
