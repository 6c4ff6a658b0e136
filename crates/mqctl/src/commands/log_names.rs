//! Which partition each log in a data directory belongs to. The files carry only the ids of Raft groups.

use std::{collections::BTreeMap, path::Path};

use mq_controller::Controller;
use mq_log::{OsDisk, repair};
use mq_types::QuorumId;

pub(super) struct PartitionName {
    pub(super) topic: String,
    pub(super) partition: i32,
}

pub(super) type Names = BTreeMap<QuorumId, PartitionName>;

/// The names according to the broker's own copy of the metadata, as far as that can be read. Topics in the trash are left
/// out, because another topic may have their name by now.
pub(super) fn read(data_dir: &Path) -> Names {
    let controller = repair::preview(&OsDisk::read_only(data_dir), |quorum| quorum == QuorumId::CONTROLLER);
    let Some(image) = controller.unwrap_or_default().first().and_then(Controller::newest_image) else {
        return Names::new();
    };

    let mut names = Names::new();
    for topic in
        image.topics.values().chain(&image.coordinators_topic).filter(|it| it.deleted_at_ms.is_none())
    {
        for (partition, info) in (0..).zip(&topic.partitions) {
            names.insert(info.quorum, PartitionName { topic: topic.name.clone(), partition });
        }
    }
    names
}
