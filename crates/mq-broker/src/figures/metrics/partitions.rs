//! The gauges of partitions and of their replication. They are read from the views when the metrics are encoded.

use super::ranking::worst_first;
use super::{BrokerMetrics, Omitted, gauges};
use crate::diagnosis::survey;
use mq_engine::PartitionView;
use mq_model::image::{Image, PartitionInfo, Topic};
use mq_node::wall_ms;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, QuorumId};
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use std::collections::{BTreeMap, HashMap};
use std::fmt;

/// Logs are ranked by their size in these steps, so that logs of similar size do not keep replacing each other's series.
const SIZE_STEP_BYTES: u64 = 64 << 20;

/// This broker's replica of a partition.
struct LocalReplica<'a> {
    topic: &'a Topic,
    partition: &'a PartitionInfo,
    view: &'a PartitionView,
}

// A gauge's name, its help text, and its value in a view. The registry adds a period to the help texts of its own
// metrics, but not to these.
type PartitionGauge = (&'static str, &'static str, fn(&PartitionView) -> u64);

const PARTITION_GAUGES: [PartitionGauge; 4] = [
    ("partition_log_start", "The first offset that can still be read.", |view| view.log_start.0),
    ("partition_high_watermark", "The offset after the last committed record.", |view| view.high_watermark.0),
    (
        "partition_last_stable",
        "The last stable offset, where read_committed consumers stop: the oldest open transaction or the high watermark.",
        |view| view.last_stable.0,
    ),
    ("partition_size_bytes", "Bytes of the log on this broker.", |view| view.size_bytes),
];

pub(super) fn encode(metrics: &BrokerMetrics, encoder: &mut DescriptorEncoder) -> fmt::Result {
    let views: HashMap<_, _> = metrics.views.all().into_iter().collect();
    let image = metrics.images.current();
    // A topic in the trash and a new topic may have the same name, and two series must not have the same labels.
    let live = image.partitions().filter(|(topic, _)| image.is_maintained(topic));
    let replicas = Vec::from_iter(live.filter_map(|(topic, partition)| {
        Some(LocalReplica { topic, partition, view: views.get(&partition.quorum)? })
    }));
    encode_counts(encoder, &image, &replicas, views.get(&QuorumId::CONTROLLER))?;
    encode_follower_lag(encoder, views.values())?;

    // The logs of topics in the trash take space too.
    let size_bytes: u64 = views.values().map(|view| view.size_bytes).sum();
    let help = "Bytes of all logs on this broker.";
    encoder.encode_descriptor("logs_size_bytes", help, None, Gauge)?.encode_gauge(&size_bytes)?;

    let public = Vec::from_iter(replicas.iter().filter(|it| !image.is_exclusive(it.topic)));
    let omitted = Omitted {
        over_limit_count: public.len().saturating_sub(metrics.partitions_max),
        exclusive_count: replicas.len() - public.len(),
    };
    let help = "Partitions without metrics: beyond the limit (telemetry.partitions_max), or of exclusive AMQP queues.";
    omitted.encode(encoder, "partitions_omitted", help)?;

    let mut shown = worst_first(public, |LocalReplica { view, .. }| {
        [view.high_watermark.0.saturating_sub(view.last_stable.0), view.size_bytes / SIZE_STEP_BYTES]
    });
    shown.truncate(metrics.partitions_max);
    for (name, help, value) in PARTITION_GAUGES {
        let series = shown.iter().map(|LocalReplica { topic, partition, view }| {
            ([("topic", topic.name.clone()), ("partition", partition.id.0.to_string())], value(view))
        });
        gauges(encoder, name, help, series)?;
    }
    Ok(())
}

fn encode_counts(
    encoder: &mut DescriptorEncoder,
    image: &Image,
    replicas: &[LocalReplica<'_>],
    controller: Option<&PartitionView>,
) -> fmt::Result {
    let views = || replicas.iter().map(|replica| replica.view);
    let led = || replicas.iter().filter(|replica| replica.view.serving);
    let is_lost = |view: &PartitionView| matches!(view.health, ReplicaHealth::Lost(_));
    let is_under_replicated = |replica: &&LocalReplica<'_>| {
        let in_sync = replica.view.members.iter().filter(|member| {
            let own_view = (member.replica == replica.view.replica).then_some(replica.view);
            let is_damaged = survey::is_damaged(&replica.partition.assignment, member.replica, own_view);
            member.voter && member.in_sync && !is_damaged
        });
        in_sync.count() < survey::wanted_voters(image, replica.partition)
    };
    let counts = [
        (
            "controller_led",
            "1 while this broker leads the controller.",
            usize::from(controller.is_some_and(|view| view.serving)),
        ),
        ("partitions_led", "Partitions that this broker leads.", led().count()),
        (
            "partitions_leaderless",
            "Partitions whose replica on this broker knows no leader. Lost replicas do not count.",
            views().filter(|view| view.leader.is_none() && !is_lost(view)).count(),
        ),
        (
            "partitions_under_replicated",
            "Partitions that this broker leads and that have too few voters in sync.",
            led().filter(is_under_replicated).count(),
        ),
        (
            "partitions_held_back",
            "Partitions led by this broker in which an open transaction blocks consumers, however briefly.",
            led().filter(|replica| replica.view.last_stable < replica.view.high_watermark).count(),
        ),
        ("replicas", "Replicas of partitions on this broker.", replicas.len()),
        (
            "replicas_damaged",
            "Replicas on this broker with a corrupt range in their log.",
            views().chain(controller).filter(|view| view.health == ReplicaHealth::Damaged).count(),
        ),
        (
            "replicas_lost",
            "Replicas on this broker that have lost data, and never vote or acknowledge again.",
            views().chain(controller).filter(|view| is_lost(view)).count(),
        ),
    ];
    for (name, help, count) in counts {
        encoder.encode_descriptor(name, help, None, Gauge)?.encode_gauge(&(count as u64))?;
    }
    Ok(())
}

/// The lag of all followers on one peer.
#[derive(Default)]
struct Lag {
    entries: u64,
    longest_ms: i64,
}

/// Lag is reported by peer: a series for each follower would be too many, and the cause is nearly always the broker.
fn encode_follower_lag<'a>(
    encoder: &mut DescriptorEncoder,
    views: impl Iterator<Item = &'a PartitionView>,
) -> fmt::Result {
    let now_ms = wall_ms();
    let mut lags = BTreeMap::<BrokerId, Lag>::new();
    for view in views.filter(|view| view.serving) {
        for follower in view.members.iter().filter(|member| member.replica != view.replica) {
            let lag = lags.entry(follower.replica.broker()).or_default();
            lag.entries += follower.lag_entries;
            lag.longest_ms = lag.longest_ms.max(now_ms - follower.behind_since_ms.unwrap_or(now_ms));
        }
    }
    let help = "Committed entries that the peer has not acknowledged, in all quorums that this broker leads.";
    let entries = lags.iter().map(|(peer, lag)| ([("peer", peer.0)], lag.entries));
    gauges(encoder, "follower_lag_entries", help, entries)?;
    let help =
        "The longest time for which a follower on the peer has been out of sync; 0 if all are in sync.";
    let seconds = lags.iter().map(|(peer, lag)| ([("peer", peer.0)], lag.longest_ms as f64 / 1_000.0));
    gauges(encoder, "follower_out_of_sync_seconds", help, seconds)
}
