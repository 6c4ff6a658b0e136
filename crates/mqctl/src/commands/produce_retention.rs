//! Warns when a topic's retention would delete delayed records before they are due.

use std::time::Duration;

use mq_client::v1::{Config, ConfigScope, DescribeConfigsRequest};

use crate::session::Session;

/// Producing must not wait long for a mere warning.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Says nothing if the configs cannot be read, since a producer need not have that permission.
pub(super) async fn warn_if_deleted_before(session: &Session, topic: &str, due_in_ms: i64) {
    let request =
        DescribeConfigsRequest { scope: ConfigScope::Topic.into(), name: topic.to_owned(), keys: vec![] };
    let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, session.client.describe_configs(request));
    let Ok(Ok(configs)) = lookup.await else { return };

    if let Some(retention_ms) = retention_ms(&configs).filter(|&retention_ms| retention_ms < due_in_ms) {
        session.say(&format!(
            "warning: {topic} deletes records after {retention_ms} ms (retention.ms), before these are due; \
             to keep them, run: mqctl topic alter {topic} --set cleanup.policy=acked"
        ));
    }
}

/// `None` if records are not deleted by age.
fn retention_ms(configs: &[Config]) -> Option<i64> {
    let value_of = |key| configs.iter().find(|config| config.key == key).map(|config| config.value.as_str());
    let deletes = value_of("cleanup.policy")?.split(',').any(|policy| policy.trim() == "delete");

    value_of("retention.ms")?.parse().ok().filter(|&retention_ms| deletes && retention_ms >= 0)
}
