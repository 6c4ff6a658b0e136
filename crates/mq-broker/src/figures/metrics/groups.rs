//! The metrics of the groups whose coordinators this broker leads. Lag needs the other brokers, so it is measured in
//! the background, and a scrape never waits.

use super::ranking::{AGE_STEP_MS, BACKLOG_STEP_RECORDS, worst_first};
use super::{counters, gauges};
use crate::coordination::classic_members::decode_members;
use crate::coordination::group_lag::{GroupStatus, Lag, PartitionLag};
use crate::diagnosis::survey::Surveyor;
use arc_swap::ArcSwap;
use mq_auth::Session;
use mq_model::groups::{self, GroupPage};
use mq_model::image::Image;
use mq_node::Node;
use mq_types::QuorumId;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The lag of this many partitions is kept at most, over all groups.
const PARTITIONS_MAX_COUNT: usize = 100_000;
/// Groups are measured in batches of about this many partitions, so that the omitted ones are never all in memory.
const BATCH_PARTITIONS_COUNT: usize = 10_000;

/// The last measurement. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct GroupMetrics(Arc<ArcSwap<Measurement>>);

#[derive(Default)]
struct Measurement {
    groups: Vec<GroupStatus>,
    omitted_count: u64,
    /// The coordinators of which `groups` has every group.
    complete: BTreeSet<QuorumId>,
    /// False before the first measurement, and while a coordinator on this broker has no leader to measure its groups.
    are_coordinators_led: bool,
}

/// A gauge's name, its help text, and its value for a group's partitions of one topic; `None`: unknown.
type TopicGauge = (&'static str, &'static str, fn(&[PartitionLag]) -> Option<f64>);

const TOPIC_GAUGES: [TopicGauge; 3] = [
    (
        "group_lag_records",
        "Consumer lag: offsets that the group has not committed. Absent while unknown.",
        |lags| Some(Lag::of(lags).records? as f64),
    ),
    (
        "group_lag_seconds",
        "The age of the topic's oldest record that the group has not committed. Absent while unknown.",
        |lags| Some(Lag::of(lags).ms? as f64 / 1_000.0),
    ),
    (
        "group_partitions_out_of_range",
        "Partitions of the topic in which the group's offset lies outside the log.",
        |lags| Some(lags.iter().filter(|lag| lag.is_out_of_range()).count() as f64),
    ),
];

impl GroupMetrics {
    /// Each measured group with its lag.
    pub(crate) fn lags(&self) -> Vec<(String, Lag)> {
        self.0.load().groups.iter().map(|it| (it.group.name.clone(), Lag::of(&it.partitions))).collect()
    }

    /// True if the lag of some group is unknown, so that the sum of [`GroupMetrics::lags`] is not the whole.
    pub(crate) fn has_unknown_lag(&self) -> bool {
        let measurement = self.0.load();
        let mut partitions = measurement.groups.iter().flat_map(|group| &group.partitions);
        !measurement.are_coordinators_led || partitions.any(|lag| lag.lag_ms.is_none())
    }

    /// Tells of a group that was measured earlier whether it is known to be deleted by now.
    pub(crate) fn deleted(&self, image: Arc<Image>) -> impl Fn(&str) -> bool + use<> {
        let measurement = self.0.load_full();
        let present = BTreeSet::from_iter(measurement.groups.iter().map(|it| it.group.name.clone()));
        move |group| {
            let is_listed =
                image.coordinator_of(group).is_some_and(|quorum| measurement.complete.contains(&quorum));
            is_listed && !present.contains(group)
        }
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder) -> fmt::Result {
        let Measurement { groups, omitted_count, .. } = &*self.0.load_full();
        let help = "Groups that have no metrics, because there are too many (groups.metrics_series_max).";
        encoder.encode_descriptor("groups_omitted", help, None, Gauge)?.encode_gauge(omitted_count)?;
        let labelled = || groups.iter().map(|it| ([("group", it.group.name.as_str())], &it.group));
        let members = labelled().map(|(labels, group)| (labels, group.member_count));
        gauges(encoder, "group_members", "Members of the group.", members)?;
        let help = "Rebalances that moved a partition; for a classic group, all rebalances.";
        let rebalances = labelled().map(|(labels, group)| (labels, group.rebalance_count));
        counters(encoder, "group_rebalances", help, rebalances)?;
        for (name, help, value) in TOPIC_GAUGES {
            let topics =
                groups.iter().flat_map(|it| it.by_topic().map(|lags| (it.group.name.as_str(), lags)));
            let series = topics.filter_map(|(group, lags)| {
                Some(([("group", group), ("topic", &lags[0].partition.topic.name)], value(lags)?))
            });
            gauges(encoder, name, help, series)?;
        }
        Ok(())
    }

    /// Measures the groups again and again. Never returns.
    pub(crate) async fn measure(self, surveyor: Arc<Surveyor>, interval: Duration) {
        let session = Session::anonymous(([127, 0, 0, 1], 0).into(), "metrics");
        loop {
            tokio::time::sleep(interval).await;
            let measurement = measure_led_groups(&surveyor, &session).await;
            self.0.store(Arc::new(measurement));
        }
    }
}

impl Measurement {
    /// Adds measured groups, and keeps the worst of all that fit into the limits.
    fn add(&mut self, measured: Vec<GroupStatus>, image: &Image, series_max: usize) {
        let mut candidates = std::mem::take(&mut self.groups);
        candidates.extend(measured);

        let mut series_left = series_max;
        let mut partitions_left = PARTITIONS_MAX_COUNT;
        for status in worst_first(candidates, problems) {
            let series_count = status.by_topic().count().max(1);
            if series_count > series_left || status.partitions.len() > partitions_left {
                self.omitted_count += 1;
                if let Some(coordinator) = image.coordinator_of(&status.group.name) {
                    self.complete.remove(&coordinator);
                }
                continue;
            }
            series_left -= series_count;
            partitions_left -= status.partitions.len();
            self.groups.push(status);
        }
    }
}

/// What the alerts on groups look at, and the backlog. A partition whose lag is unknown does not hide that of the others.
fn problems(status: &GroupStatus) -> [u64; 3] {
    let lags = || status.partitions.iter();
    [
        lags().filter(|lag| lag.is_out_of_range()).count() as u64,
        lags().filter_map(|lag| lag.lag_ms).max().map_or(0, i64::unsigned_abs) / AGE_STEP_MS,
        lags().filter_map(PartitionLag::lag_records).sum::<u64>() / BACKLOG_STEP_RECORDS,
    ]
}

/// Measures all groups of the coordinators that this broker leads.
async fn measure_led_groups(surveyor: &Surveyor, session: &Session) -> Measurement {
    let image = surveyor.node.images.current();
    let series_max = surveyor.node.limits.metrics_group_series_max;
    let mut found = Measurement { complete: image.coordinators().collect(), ..Measurement::default() };
    let mut own_replicas = image.coordinators().filter_map(|quorum| surveyor.node.views.view(quorum));
    found.are_coordinators_led = own_replicas.all(|view| view.leader.is_some());

    let mut batch = Vec::new();
    let mut batch_partitions_count = 0;
    for quorum in found.complete.clone() {
        let mut next = Some(String::new());
        while let Some(after) = next.take() {
            let Some(page) = led_page(&surveyor.node, quorum, after, series_max > 0).await else {
                found.complete.remove(&quorum);
                break;
            };
            if page.has_more {
                next = page.groups.last().map(|group| group.name.clone());
            }

            for mut group in page.groups {
                decode_members(&image, &mut group);
                let mut status = GroupStatus::new(&image, group);
                // Otherwise a measurement would keep a copy of all that the coordinators hold.
                (status.group.members, status.group.offsets) = Default::default();
                batch_partitions_count += status.partitions.len().max(1);
                batch.push(status);

                if batch_partitions_count >= BATCH_PARTITIONS_COUNT {
                    surveyor.measure_lag(session, &mut batch).await;
                    found.add(std::mem::take(&mut batch), &image, series_max);
                    batch_partitions_count = 0;
                }
            }
        }
    }

    surveyor.measure_lag(session, &mut batch).await;
    found.add(batch, &image, series_max);
    found
}

/// A page of a coordinator's groups; `None`: this broker does not lead it, or no longer.
async fn led_page(node: &Node, quorum: QuorumId, after: String, with_details: bool) -> Option<GroupPage> {
    let term = node.views.view(quorum).filter(|view| view.serving)?.term;
    let request = groups::Request::List(groups::List { after, with_details, ..Default::default() });
    match node.local.groups.call(quorum, String::new(), request, term).await {
        Ok(groups::Reply::Groups(page)) => Some(page),
        _ => None,
    }
}
