//! The findings about whole replicas in this broker's `quarantine/`.

use super::{Finding, Severity, broker_subject};
use crate::node::Node;
use crate::shards::events::partition_name;
use mq_log::OsDisk;
use mq_log::quarantine::{KeptReplica, kept_replicas};
use mq_model::image::Image;
use mq_types::FindingCode;

/// One finding for each replica that is kept. The directory is listed every time, so that a finding ends as soon as the
/// operator has moved the files away; nearly always it does not even exist.
pub(super) fn findings(node: &Node, image: &Image) -> Vec<Finding> {
    let (broker, data_dir) = (node.meta.broker_id, node.local.corrupt_ranges.data_dir.as_path());
    let finding = |kept: KeptReplica| {
        let subject = partition_name(image, kept.quorum).unwrap_or_else(|| broker_subject(broker));
        let records = if kept.quorum.is_partition() { " --records" } else { "" };
        let message = format!(
            "an earlier replica on broker {broker} had diverged from its leader or was abandoned, and may hold data that \
             exists nowhere else. `mqctl log dump {}{records}` prints it; afterwards, move \
             that directory out of the data directory",
            data_dir.join(kept.path).display()
        );
        Finding::new(Severity::Warning, FindingCode::QuarantinedReplica, subject, message)
    };
    kept_replicas(&OsDisk::read_only(data_dir)).unwrap_or_default().into_iter().map(finding).collect()
}
