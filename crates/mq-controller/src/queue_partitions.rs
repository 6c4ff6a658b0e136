//! The limit on queue partitions.
//!
//! A queue has state in every partition of its topic. The limits on partitions and on the queues of a topic do not bound
//! that memory, since their product is in the hundreds of millions. Only requests that multiply are checked: a restore is
//! never refused, and neither is an AMQP queue with its own topic, which counts against the limit on partitions.

use crate::command::{ClusterCommand, Command};
use crate::options::Options;
use crate::placement::LeaderView;
use mq_model::api::{Error, RETRY_SOON_MS, invalid};
use mq_model::controller::QueueAction;
use mq_model::image::{DeclaredQueue, Image};
use mq_types::TopicId;

/// How many queue partitions a command would add to existing topics.
pub fn added_queue_partitions(image: &Image, command: &Command) -> usize {
    let of_queue = |topic_id: &[u8], group: &str| {
        let topic = TopicId::from_slice(topic_id).and_then(|id| image.topics.get(&id));
        topic.filter(|topic| !topic.queues.contains_key(group)).map_or(0, |topic| topic.partitions.len())
    };
    match command {
        Command::Charged { command, .. } => added_queue_partitions(image, command),
        Command::AddPartitions { topic_id, placement, .. } => {
            image.topics.get(topic_id).map_or(0, |topic| topic.queues.len() * placement.len())
        }
        Command::Cluster(ClusterCommand::ChangeQueues(change)) => match &change.action {
            Some(QueueAction::Configure(configure)) => of_queue(&configure.topic_id, &change.name),
            Some(QueueAction::Declare(declare)) => of_queue(&declare.queue.topic_id, DeclaredQueue::GROUP),
            _ => 0,
        },
        _ => 0,
    }
}

/// Checks that the cluster may have the queue partitions that a command adds.
pub(crate) fn check(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    command: &Command,
) -> Result<(), Error> {
    let added = added_queue_partitions(image, command);
    if added == 0 {
        return Ok(());
    }

    let max = options.queue_partitions_max as usize;
    let present = image.topics.queue_partition_count();
    if present + added > max {
        let problem = format_args!(
            "{added} more queue partitions are too many: the cluster has {present} of at most {max}; delete unused \
             queues, or raise limits.queue_partitions_max, whose default follows limits.memory_bytes_max"
        );
        return Err(invalid("topic", problem));
    }

    // Requests that arrive together would all pass if only the image counted.
    let proposed: usize = view.queue_partitions.values().sum();
    if present + proposed + added > max {
        let problem = format!(
            "{proposed} other queue partitions are being created, and the cluster may have {max} \
             (limits.queue_partitions_max)"
        );
        return Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
    }
    Ok(())
}
