//! Changes of consumer groups in words.

use super::arguments::{list, quoted};
use super::metadata::topic_name;
use mq_model::groups::{PartitionOffset, Request, TopicPartition};
use mq_model::image::Image;

/// What a request does to its group. `None`: the request only reads, or is the daily work of a member or a producer.
pub(crate) fn group_change(image: &Image, request: &Request) -> Option<String> {
    let partition = |it: &TopicPartition| format!("{}/{}", topic_name(image, it.topic()), it.partition());
    let offsets = |offsets: &[PartitionOffset]| {
        list(offsets.iter().map(|it| format!("{} at {}", partition(&it.partition), it.offset)))
    };
    Some(match request {
        _ if request.only_reads() => return None,
        Request::Seek(seek) => format!("seek group {} to {}", quoted(&seek.group), offsets(&seek.offsets)),
        Request::Undo(undo) => format!("undo the last seek of group {}", quoted(&undo.group)),
        // Kafka's tools reset offsets in this way.
        Request::Commit(commit) if commit.member.is_empty() => {
            format!(
                "commit for group {} without a member: {}",
                quoted(&commit.group),
                offsets(&commit.offsets)
            )
        }
        Request::RemoveMember(remove) => {
            format!("remove member {} of group {}", quoted(&remove.member), quoted(&remove.group))
        }
        // Kafka's tools remove a static member in this way.
        Request::ClassicLeave(leave) if leave.member.is_empty() => {
            format!("remove member {} of group {}", quoted(&leave.instance), quoted(&leave.group))
        }
        Request::Delete(delete) => format!("delete group {}", quoted(&delete.group)),
        Request::DeleteOffsets(delete) => {
            let partitions = list(delete.partitions.iter().map(partition));
            format!("delete the offsets of group {} in {partitions}", quoted(&delete.group))
        }
        Request::Commit(_)
        | Request::Heartbeat(_)
        | Request::Join(_)
        | Request::Sync(_)
        | Request::ClassicHeartbeat(_)
        | Request::ClassicLeave(_)
        | Request::Transaction(_)
        | Request::SelfAssigned(_)
        | Request::FetchOffsets(_)
        | Request::History(_)
        | Request::Describe(_)
        | Request::LowestPositions(_)
        | Request::List(_) => return None,
    })
}
