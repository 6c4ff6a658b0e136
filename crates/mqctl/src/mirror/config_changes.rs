//! Compares the configs of an existing copy with Kafka's, and copies changes on request.
//!
//! A difference may be a later change in Kafka or a decision of mq's operator, and the mirror cannot tell which. So it reports
//! every difference, and by default overwrites only a value with which mq would delete records that Kafka keeps. Even with
//! `--configs`, it never lets mq delete or reject more records: a team may well shorten the retention in Kafka because mq now
//! has the history.

use std::collections::BTreeMap;

use anyhow::Context;
use mq_client::{
    Client, ClientError,
    v1::{self, ErrorReason},
};

use super::configs::{
    CLEANUP_POLICY, MAX_MESSAGE_BYTES, RETENTION_BYTES, RETENTION_CONFIGS, Translation, Trial, alteration,
    is_copied, spoils_the_copy,
};
use crate::{json::mirror::Topic as Summary, kafka::Config};

/// The prefixes of the configs for tiered storage, which the operator sets in mq independently of Kafka.
const TIERING_PREFIXES: [&str; 2] = ["remote.", "local.retention."];
/// Stands for the value of a config that mq does not list for the topic.
const UNSET: &str = "not set";

/// What becomes of a change that is safe to copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnChange {
    Report,
    Preview,
    Copy,
}

/// The treatment of each kind of config change.
#[derive(Clone, Copy)]
pub(super) struct Policy {
    /// A change with which Kafka keeps records that mq would delete.
    pub(super) longer_retention: OnChange,
    pub(super) others: OnChange,
}

/// Replaces what the summary says about configs, except that `configs_updated` accumulates.
pub(super) async fn reconcile(
    client: &Client,
    configs: &[Config],
    policy: Policy,
    summary: &mut Summary,
) -> anyhow::Result<()> {
    let topic = summary.name.clone();
    let own = client.describe_topic(&topic).await?.configs;
    let scope = v1::ConfigScope::Topic.into();
    let request = v1::DescribeConfigsRequest { scope, name: topic.clone(), keys: Vec::new() };
    let described = client.describe_configs(request).await?;
    let mut in_mq = BTreeMap::from_iter(described.into_iter().map(|config| (config.key, config.value)));
    in_mq.extend(own.clone());

    summary.configs_changed.clear();
    summary.configs_left_out.clear();
    summary.configs_differing.clear();
    summary.configs_keeping_less.clear();
    for config @ Config { key, value, .. } in configs {
        let present = in_mq.get(key).map_or(UNSET, String::as_str);
        // An override that was deleted in Kafka is still set on the copy.
        let is_set_in_mq = own.contains_key(key) && !TIERING_PREFIXES.iter().any(|it| key.starts_with(it));
        let is_compared = is_copied(config) || is_set_in_mq || spoils_the_copy(config);
        if !is_compared || is_equivalent(present, value) {
            continue;
        }
        let Some(wanted) = wanted_value(client, &topic, config, present).await? else {
            summary.configs_left_out.push(format!("{key}={value}"));
            continue;
        };
        if is_equivalent(present, &wanted) {
            summary.configs_changed.push(format!("{key}={wanted} instead of {value}"));
            continue;
        }

        let keeps_less = key != MAX_MESSAGE_BYTES && may_lose_records(key, &wanted, present);
        let on_change = if keeps_less { policy.longer_retention } else { policy.others };
        let mut difference = format!("{key}={value} in Kafka, {present} in mq");
        if on_change != OnChange::Report && !may_lose_records(key, present, &wanted) {
            match client.alter_configs(alteration(&topic, key, &wanted, on_change == OnChange::Preview)).await
            {
                Ok(_) => {
                    summary.configs_updated.push(format!("{key}={wanted}"));
                    continue;
                }
                Err(error)
                    if matches!(error.reason(), ErrorReason::Forbidden | ErrorReason::InvalidRequest) =>
                {
                    difference = format!("{difference} ({error})");
                }
                Err(error) => return Err(error).with_context(|| format!("could not set {key}")),
            }
        }
        if keeps_less {
            summary.configs_keeping_less.push(difference.clone());
        }
        summary.configs_differing.push(difference);
    }
    Ok(())
}

/// The value that a new copy would get. `None`: it would go without the config.
async fn wanted_value(
    client: &Client,
    topic: &str,
    config: &Config,
    present: &str,
) -> Result<Option<String>, ClientError> {
    if spoils_the_copy(config) {
        return Ok(None);
    }
    let Config { key, value, .. } = config;
    match (Trial { client, topic, key, is_new: false }).translate(value).await {
        Ok(Translation::Same(wanted) | Translation::Nearest(wanted)) => Ok(Some(wanted)),
        Ok(Translation::Unsupported) => Ok(RETENTION_CONFIGS.contains(&key.as_str()).then(|| value.clone())),
        // Comparing must not require the permission to alter configs.
        Err(error) if error.reason() == ErrorReason::Forbidden => {
            Ok((present != UNSET).then(|| value.clone()))
        }
        Err(error) => Err(error),
    }
}

/// Whether two spellings mean the same value.
fn is_equivalent(one: &str, other: &str) -> bool {
    let canonical = |value: &str| {
        let value = value.replace(' ', "").to_lowercase().replace("uncompressed", "none");
        let mut items = Vec::from_iter(value.trim_end_matches(".0").split(',').map(str::to_owned));
        items.sort();
        items
    };
    canonical(one) == canonical(other)
}

/// Whether mq could delete or reject records with the wanted value that it keeps with the present one.
fn may_lose_records(key: &str, present: &str, wanted: &str) -> bool {
    if key == CLEANUP_POLICY {
        return wanted.split(',').map(str::trim).any(|policy| policy != "none" && !present.contains(policy));
    }
    let is_limit = RETENTION_CONFIGS.contains(&key) || [MAX_MESSAGE_BYTES, RETENTION_BYTES].contains(&key);
    // A negative limit means that there is none.
    let limit = |value: &str| value.trim().parse::<u64>().unwrap_or(u64::MAX);
    is_limit && limit(wanted) < limit(present)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stricter_value_may_lose_records() {
        for (key, lenient, strict) in [
            ("retention.ms", "-1", "9223372036854775807"),
            ("retention.ms", "1000", "999"),
            ("retention.bytes", "-1", "0"),
            ("delete.retention.ms", "10", "9"),
            ("min.compaction.lag.ms", "1", "0"),
            ("max.message.bytes", "2048", "1024"),
            ("cleanup.policy", "compact", "compact,delete"),
            ("cleanup.policy", "none", "delete"),
        ] {
            assert!(may_lose_records(key, lenient, strict), "{key}");
            assert!(!may_lose_records(key, strict, lenient), "{key}");
        }
        assert!(may_lose_records("cleanup.policy", "delete", "compact"));
        assert!(!may_lose_records("segment.ms", "10", "9"));
    }
}
