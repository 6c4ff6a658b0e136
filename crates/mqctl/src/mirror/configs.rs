//! Chooses the configs with which the copy of a topic is created.
//!
//! The broker knows which keys and values it takes, whether it is newer or older than this program. So each candidate is
//! tried in a request that only validates.

use std::collections::BTreeMap;

use mq_client::{
    Client, ClientError,
    v1::{self, ErrorReason},
};

use crate::{json::mirror::Topic as Summary, kafka::Config};

pub(super) const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
const DELETE_RETENTION: &str = "delete.retention.ms";
/// The default of both Kafka and mq.
const DELETE_RETENTION_MS_DEFAULT: i64 = 86_400_000;
pub(super) const TIMESTAMP_TYPE: &str = "message.timestamp.type";
pub(super) const LOG_APPEND_TIME: &str = "LogAppendTime";
/// The configs that are copied even if their value is the cluster's, and are never left out. With its own defaults, mq
/// could delete records that Kafka keeps.
pub(super) const RETENTION_CONFIGS: [&str; 4] =
    [CLEANUP_POLICY, DELETE_RETENTION, "min.compaction.lag.ms", "retention.ms"];
/// The configs that judge the time of a record by the broker's clock. Old records would be refused.
const TIMESTAMP_BOUNDS: [&str; 3] = [
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
];
/// Kafka keeps up to a segment more than this says, which a group may have yet to read. mq would delete that at once.
pub(super) const RETENTION_BYTES: &str = "retention.bytes";
/// A value that mq takes for the sizes whose bounds differ from Kafka's. The search for the nearest one begins there.
const USUAL_SIZE_BYTES: i64 = 1 << 20;

/// The configs for a new topic. Those that are changed or left out are noted in its summary.
pub(super) async fn choose(
    client: &Client,
    configs: &[Config],
    summary: &mut Summary,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut taken = BTreeMap::new();
    for config @ Config { key, value, .. } in configs {
        if spoils_the_copy(config) {
            summary.configs_left_out.push(format!("{key}={value}"));
            continue;
        }
        if !is_copied(config) {
            continue;
        }

        let trial = Trial { client, topic: &summary.name, key, is_new: true };
        let chosen = match trial.translate(value).await? {
            Translation::Same(same) => same,
            Translation::Nearest(nearest) => {
                summary.configs_changed.push(format!("{key}={nearest} instead of {value}"));
                nearest
            }
            // Left in, so that the creation fails with the broker's reason.
            Translation::Unsupported if RETENTION_CONFIGS.contains(&key.as_str()) => value.clone(),
            Translation::Unsupported => {
                summary.configs_left_out.push(format!("{key}={value}"));
                continue;
            }
        };
        taken.insert(key.clone(), chosen);
    }
    Ok(taken)
}

/// Whether the copy gets this config instead of mq's default.
pub(super) fn is_copied(Config { key, is_own, .. }: &Config) -> bool {
    *is_own || RETENTION_CONFIGS.contains(&key.as_str()) || key == MAX_MESSAGE_BYTES
}

/// The request that sets one config of a topic in mq.
pub(super) fn alteration(
    topic: &str,
    key: &str,
    value: &str,
    validate_only: bool,
) -> v1::AlterConfigsRequest {
    v1::AlterConfigsRequest {
        scope: v1::ConfigScope::Topic.into(),
        name: topic.to_owned(),
        set: BTreeMap::from([(key.to_owned(), value.to_owned())]),
        validate_only,
        ..Default::default()
    }
}

/// The value that mq accepts for one of Kafka's.
pub(super) enum Translation {
    Same(String),
    Nearest(String),
    Unsupported,
}

/// Tries values for one key.
pub(super) struct Trial<'a> {
    pub(super) client: &'a Client,
    pub(super) topic: &'a str,
    pub(super) key: &'a str,
    /// Whether the topic has yet to be created in mq.
    pub(super) is_new: bool,
}

impl Trial<'_> {
    pub(super) async fn translate(&self, value: &str) -> Result<Translation, ClientError> {
        if let Some(same) = self.same(value).await? {
            return Ok(Translation::Same(same));
        }
        Ok(self.nearest(value).await?.map_or(Translation::Unsupported, Translation::Nearest))
    }

    /// A spelling of the value that the broker takes. Only its Kafka port translates those of Kafka.
    async fn same(&self, value: &str) -> Result<Option<String>, ClientError> {
        for spelling in [value.to_owned(), value.replace(' ', "").replace("uncompressed", "none")] {
            if self.accepts(&spelling).await? {
                return Ok(Some(spelling));
            }
        }
        Ok(None)
    }

    /// The nearest value with which mq deletes nothing that Kafka keeps.
    async fn nearest(&self, value: &str) -> Result<Option<String>, ClientError> {
        let nearest = match (self.key, value.trim().parse::<i64>()) {
            (MAX_MESSAGE_BYTES | "segment.bytes", Ok(refused)) => {
                self.nearest_size(refused).await?.to_string()
            }
            ("retention.ms", Ok(..0)) => "-1".to_owned(),
            (CLEANUP_POLICY, _) => {
                let policies =
                    Vec::from_iter(["compact", "delete"].into_iter().filter(|it| value.contains(it)));
                if policies.is_empty() { "none".to_owned() } else { policies.join(",") }
            }
            _ => return Ok(None),
        };
        Ok(self.accepts(&nearest).await?.then_some(nearest))
    }

    async fn nearest_size(&self, mut refused: i64) -> Result<i64, ClientError> {
        let mut accepted = USUAL_SIZE_BYTES;
        while accepted.abs_diff(refused) > 1 {
            let middle = accepted.midpoint(refused);
            match self.accepts(&middle.to_string()).await? {
                true => accepted = middle,
                false => refused = middle,
            }
        }
        Ok(accepted)
    }

    async fn accepts(&self, value: &str) -> Result<bool, ClientError> {
        let alteration = alteration(self.topic, self.key, value, true);
        let validated = if self.is_new {
            let request = v1::CreateTopicRequest {
                topic: alteration.name,
                partition_count: 1,
                replication_factor: 0,
                configs: alteration.set,
                validate_only: true,
            };
            self.client.create_topic(request).await.map(drop)
        } else {
            self.client.alter_configs(alteration).await.map(drop)
        };
        match validated {
            Err(error) if error.reason() == ErrorReason::InvalidRequest => Ok(false),
            validated => validated.map(|()| true),
        }
    }
}

/// For how long Kafka keeps tombstones, if it compacts the topic. Where it does not say, the copy's configs count.
pub(super) fn tombstone_retention_ms(configs: &[Config], in_mq: &BTreeMap<String, String>) -> Option<i64> {
    let value = |key: &str| {
        let in_kafka = configs.iter().find(|config| config.key == key).map(|config| &config.value);
        in_kafka.or_else(|| in_mq.get(key))
    };
    let retention_ms = value(DELETE_RETENTION).and_then(|value| value.trim().parse().ok());
    value(CLEANUP_POLICY)?.contains("compact").then_some(retention_ms.unwrap_or(DELETE_RETENTION_MS_DEFAULT))
}

/// Whether a config would change, refuse or delete records while they are copied, or could not be undone.
pub(super) fn spoils_the_copy(Config { key, value, is_own }: &Config) -> bool {
    match key.as_str() {
        TIMESTAMP_TYPE => value.trim() == LOG_APPEND_TIME,
        RETENTION_BYTES => value.trim() != "-1",
        // Tiering cannot be switched off again, so it is left to the operator.
        "remote.storage.enable" => value.trim().eq_ignore_ascii_case("true"),
        key => *is_own && TIMESTAMP_BOUNDS.contains(&key),
    }
}
