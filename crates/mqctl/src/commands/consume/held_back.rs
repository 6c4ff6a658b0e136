//! Tells the user of `consume` about open transactions. Otherwise the records behind one would seem not to exist.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use mq_client::v1::{ExplainHeldBackRequest, HealthFinding};

use crate::session::Session;

/// How often a `consume` without an end looks for transactions.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The transactions at which a range ends early in these partitions; none if the broker cannot say.
pub(super) async fn ending_range(session: &Session, topic: &str, partitions: Vec<i32>) -> Vec<HealthFinding> {
    if partitions.is_empty() {
        return Vec::new();
    }
    let request = ExplainHeldBackRequest { topic: topic.to_owned(), partitions, include_short: true };
    session.wait_for(session.client.explain_held_back(request)).await.unwrap_or_default()
}

/// Names the first long transaction of each partition. Some producers have one after the other.
pub(super) async fn report(session: &Session, topics: &[String], partitions: &[i32]) -> Infallible {
    let mut reported = BTreeSet::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        for topic in topics {
            let request = ExplainHeldBackRequest {
                topic: topic.clone(),
                partitions: partitions.to_vec(),
                include_short: false,
            };
            for finding in session.client.explain_held_back(request).await.unwrap_or_default() {
                if reported.insert(finding.subject.clone()) {
                    say(session, &finding);
                }
            }
        }
    }
}

pub(super) fn say(session: &Session, finding: &HealthFinding) {
    session.say(&format!("{}: {}", finding.subject, finding.message));
}
