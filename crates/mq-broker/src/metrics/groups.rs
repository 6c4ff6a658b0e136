//! The metrics of the groups whose coordinators this broker leads. Lag needs the other brokers, so it is measured in
//! the background, and a scrape never waits.

use crate::classic_members::decode_members;
use crate::group_lag::{GroupStatus, PartitionLag};
use crate::survey::Surveyor;
use arc_swap::ArcSwap;
use mq_auth::Session;
use mq_engine::groups::{self, GroupPage};
use mq_node::Node;
use mq_types::QuorumId;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The lag of this many partitions is measured at most, over all groups.
const PARTITIONS_MAX_COUNT: usize = 100_000;

/// A collector of the last measurement. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupMetrics(Arc<ArcSwap<Measurement>>);

#[derive(Debug, Default)]
struct Measurement {
    groups: Vec<GroupStatus>,
    omitted_count: u64,
}

/// A gauge's name, its help text, and its value for a group's partitions of one topic; `None`: unknown.
type TopicGauge = (&'static str, &'static str, fn(&[PartitionLag]) -> Option<f64>);

const TOPIC_GAUGES: [TopicGauge; 3] = [
    (
        "group_lag_records",
        "Offsets of the topic that the group has not committed. Absent while unknown.",
        |lags| lags.iter().map(|lag| Some(lag.lag_records()? as f64)).sum(),
    ),
    (
        "group_lag_seconds",
        "The age of the topic's oldest record that the group has not committed. Absent while unknown.",
        |lags| Some(lags.iter().try_fold(0, |most, lag| Some(lag.lag_ms?.max(most)))? as f64 / 1_000.0),
    ),
    (
        "group_partitions_out_of_range",
        "Partitions of the topic in which the group's offset lies outside the log.",
        |lags| Some(lags.iter().filter(|lag| lag.is_out_of_range()).count() as f64),
    ),
];

fn by_topic(status: &GroupStatus) -> impl Iterator<Item = &[PartitionLag]> {
    status.partitions.chunk_by(|one, next| one.partition.topic.id == next.partition.topic.id)
}

impl Collector for GroupMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let Measurement { groups, omitted_count } = &*self.0.load_full();
        let help = "Groups that have no metrics, because there are too many (groups.metrics_series_max).";
        encoder.encode_descriptor("groups_omitted", help, None, Gauge)?.encode_gauge(omitted_count)?;
        let mut family = encoder.encode_descriptor("group_members", "Members of the group.", None, Gauge)?;
        for GroupStatus { group, .. } in groups {
            family.encode_family(&[("group", group.name.as_str())])?.encode_gauge(&group.member_count)?;
        }
        let help = "Rebalances of the group that have moved a partition; of a classic group, all.";
        let mut family = encoder.encode_descriptor("group_rebalances", help, None, Counter)?;
        for GroupStatus { group, .. } in groups {
            let labels = [("group", group.name.as_str())];
            family
                .encode_family(&labels)?
                .encode_counter::<NoLabelSet, _, u64>(&group.rebalance_count, None)?;
        }
        for (name, help, value) in TOPIC_GAUGES {
            let mut family = encoder.encode_descriptor(name, help, None, Gauge)?;
            for status in groups {
                for (lags, value) in by_topic(status).filter_map(|lags| Some((lags, value(lags)?))) {
                    let labels =
                        [("group", status.group.name.as_str()), ("topic", &lags[0].partition.topic.name)];
                    family.encode_family(&labels)?.encode_gauge(&value)?;
                }
            }
        }
        Ok(())
    }
}

/// Measures the groups whose coordinators this broker leads.
pub(crate) struct LagMeter {
    pub(crate) node: Arc<Node>,
    pub(crate) surveyor: Arc<Surveyor>,
    pub(crate) metrics: GroupMetrics,
}

impl LagMeter {
    /// Measures the groups again and again. Never returns.
    pub(crate) async fn update_group_metrics(self, interval: Duration) {
        let session = Session::anonymous(([127, 0, 0, 1], 0).into(), "metrics");
        loop {
            tokio::time::sleep(interval).await;
            let mut measurement = self.led_groups().await;
            self.surveyor.measure_lag(&session, &mut measurement.groups).await;
            self.metrics.0.store(Arc::new(measurement));
        }
    }

    /// The groups of the coordinators that this broker leads, as far as they fit into the limits.
    async fn led_groups(&self) -> Measurement {
        let (image, mut found) = (self.node.images.current(), Measurement::default());
        let (mut series_left, mut partitions_left) =
            (self.node.limits.metrics_group_series_max, PARTITIONS_MAX_COUNT);
        for quorum in Vec::from_iter(image.coordinators()) {
            let mut next = Some(String::new());
            while let Some(after) = next
                && let Some(page) = self.led_page(quorum, after, series_left > 0).await
            {
                next = page.groups.last().filter(|_| page.has_more).map(|group| group.name.clone());
                for mut group in page.groups {
                    decode_members(&image, &mut group);
                    let mut status = GroupStatus::new(&image, group);
                    // Otherwise a measurement would keep a copy of all that the coordinators hold.
                    (status.group.members, status.group.offsets) = Default::default();
                    let series_count = by_topic(&status).count().max(1);
                    if series_count > series_left || status.partitions.len() > partitions_left {
                        found.omitted_count += 1;
                        continue;
                    }
                    series_left -= series_count;
                    partitions_left -= status.partitions.len();
                    found.groups.push(status);
                }
            }
        }
        found
    }

    /// A page of a coordinator's groups; `None`: this broker does not lead it, or no longer.
    async fn led_page(&self, quorum: QuorumId, after: String, with_details: bool) -> Option<GroupPage> {
        let term = self.node.views.view(quorum).filter(|view| view.serving)?.term;
        let request = groups::Request::List(groups::List { after, with_details, ..Default::default() });
        match self.node.local.groups.call(quorum, String::new(), request, term).await {
            Ok(groups::Reply::Groups(page)) => Some(page),
            _ => None,
        }
    }
}
