//! Compares a request to create a topic with the topic that already has the name.
//!
//! Programs create their topics at every start, and take TOPIC_EXISTS for success. If that error also covered a topic with
//! another retention or fewer replicas, they would run with settings that they have not asked for.

use mq_broker::BrokerSession;
use mq_broker::api::{Error, invalid};
use mq_broker::config::TopicConfig;
use mq_broker::image::Topic;
use mq_proto::v1;

/// How many differences an error lists.
const DIFFERENCES_SHOWN_MAX_COUNT: usize = 8;

/// Refuses a request that names settings which the existing topic does not have.
pub(super) fn check_settings(broker: &BrokerSession, request: &v1::CreateTopicRequest) -> Result<(), Error> {
    let Some((topic, may_describe)) = broker.configs().of_taken_name(&request.topic) else { return Ok(()) };
    TopicConfig::parse(&request.configs).map_err(|error| invalid("configs", error))?;

    let differences = differences(broker, &topic, request);
    let shown =
        differences.iter().take(DIFFERENCES_SHOWN_MAX_COUNT).map(|Difference { setting, found, wanted }| {
            if may_describe {
                format!("{setting} is {found}, not {wanted}")
            } else {
                format!("{setting} is not {wanted}")
            }
        });
    match Vec::from_iter(shown).join("; ") {
        shown if shown.is_empty() => Ok(()),
        shown => Err(invalid(
            "topic",
            format_args!(
                "{:?} exists with other settings: {shown}. Change the topic with mqctl, or leave these settings out",
                topic.name
            ),
        )),
    }
}

struct Difference<'a> {
    setting: &'a str,
    found: String,
    wanted: String,
}

fn differences<'a>(
    broker: &BrokerSession,
    topic: &Topic,
    request: &'a v1::CreateTopicRequest,
) -> Vec<Difference<'a>> {
    let mut all = Vec::new();
    let mut add = |setting, found: &dyn ToString, wanted: &dyn ToString| {
        all.push(Difference { setting, found: found.to_string(), wanted: wanted.to_string() });
    };

    // An operator may have added partitions since the program was written.
    if request.partition_count.unsigned_abs() as usize > topic.partitions.len() {
        add("the partition count", &topic.partitions.len(), &request.partition_count);
    }

    // Moving replicas changes the factor of partitions, but not that of their topic.
    let factor = request.replication_factor.unsigned_abs();
    let was_moved = topic.partitions.iter().all(|partition| partition.replication_factor == factor);
    if factor != 0 && factor != topic.replication_factor && !was_moved {
        add("the replication factor", &topic.replication_factor, &factor);
    }

    let in_force = broker.describe_configs(topic);
    for (key, wanted) in &request.configs {
        // Only a config that has no effect is missing when it is not set.
        let found = in_force.iter().find(|entry| entry.key == key).map(|entry| entry.value.as_str());
        if !found.map_or_else(|| TopicConfig::is_harmless(key, wanted), |found| is_same(found, wanted)) {
            add(key, &found.unwrap_or("not set"), wanted);
        }
    }
    all
}

/// Whether two valid values of a config mean the same.
fn is_same(one: &str, other: &str) -> bool {
    const SYNONYMS: [[&str; 2]; 2] =
        [["compact,delete", "delete,compact"], ["majority_fsync", "quorum_fsync"]];

    match (one.parse::<i64>(), other.parse::<i64>(), one.parse::<f64>(), other.parse::<f64>()) {
        (Ok(one), Ok(other), ..) => one == other,
        (.., Ok(one), Ok(other)) => one.total_cmp(&other).is_eq(),
        _ => one == other || SYNONYMS.iter().any(|words| words.contains(&one) && words.contains(&other)),
    }
}
