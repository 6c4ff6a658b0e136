//! Applies commands to the image.
//!
//! A command must have the same result on every broker, whatever the broker's version and options. So the code here
//! checks only what keeps the image consistent. Whether clients may ask for a name, a config or a number is checked
//! once, by the leader, before it proposes the command (see `plan`).

mod acting_user;
pub(crate) mod allocation;
mod amqp_topics;
mod archive;
mod charges;
pub(crate) mod cluster;
mod policies;
pub(crate) mod queues;
mod recovery;
mod replicas;
pub(crate) mod restore;
pub(crate) mod schedules;
mod standby;
pub(crate) mod topics;

use super::{Command, Rejection};
use crate::command::ClusterCommand;
use acting_user::mark_acting_user_deleted;
use archive::change_archive;
use charges::store_charge;
use cluster::{
    advance_removals, allocate_producer_ids, begin_removal, configure_broker, create_cluster, drain_broker,
    join_broker, raise_level, register_broker, swap_voter, undrain_broker,
};
use mq_model::access::Change;
use mq_model::controller::Reply;
use mq_model::image::Image;
use mq_model::old_levels::{RABBITMQ_ACCESS, ROTATION};
use mq_types::Index;
use queues::change_queues;
use recovery::recover_partition;
use replicas::{
    accept_replica, announce_leader, members_removed, reassign_partition, replace_replica, replica_deleted,
    replica_healed, replica_health_changed, start_moves,
};
use schedules::change_schedule;
use topics::{
    add_partitions, alter_configs, create_coordinators, create_topic, delete_topic, purge_topic,
    restart_trash_grace, restore_topic,
};

/// Applies a command. A refused command changes nothing but the revision.
///
/// `index` and `at_ms` are the index and the append time of the command's log entry.
///
/// # Errors
/// Why the command was refused.
pub fn apply(image: &mut Image, command: &Command, index: Index, at_ms: i64) -> Result<Reply, Rejection> {
    assert!(index > image.revision, "commands are applied in order: {index} after {}", image.revision);
    let next_quorum_before = image.next_quorum;
    let applied = match command {
        _ if image.catalog.hand_over.is_some() && changes_what_backups_have(command) => {
            image.catalog.check_not_handed_over().map(|()| Reply::Done).map_err(Rejection::Archive)
        }
        Command::CreateCluster { cluster_id, first_replica, level } => {
            create_cluster(image, cluster_id, *first_replica, *level)
        }
        Command::JoinBroker { broker, info, replaces, .. } => join_broker(image, *broker, info, *replaces),
        Command::RegisterBroker { broker, info } => register_broker(image, *broker, info),
        Command::CreateTopic { topic_id, name, configs, replication_factor, placement } => {
            create_topic(image, *topic_id, name, configs, *replication_factor, placement)
        }
        Command::AlterTopicConfigs { topic_id, set, unset } => alter_configs(image, *topic_id, set, unset),
        Command::AddPartitions { topic_id, first_partition, placement } => {
            add_partitions(image, *topic_id, *first_partition, placement)
        }
        Command::DeleteTopic { topic_id } => delete_topic(image, *topic_id, at_ms),
        Command::RestoreTopic { topic_id } => restore_topic(image, *topic_id),
        Command::PurgeTopic { topic_id, in_trash_since_ms } => {
            purge_topic(image, *topic_id, *in_trash_since_ms)
        }
        Command::RestartTrashGrace { topic_id, in_trash_since_ms } => {
            restart_trash_grace(image, *topic_id, *in_trash_since_ms, at_ms)
        }
        Command::AcceptReplica { quorum, replica, directory } => {
            accept_replica(image, *quorum, *replica, *directory)
        }
        Command::ReplicaHealthChanged { quorum, replica, health } => {
            replica_health_changed(image, *quorum, *replica, *health)
        }
        Command::ReplicaHealed { quorum, replica } => replica_healed(image, *quorum, *replica),
        Command::ReplaceReplica { quorum, replica } => replace_replica(image, *quorum, *replica),
        Command::ReassignPartition { quorum, brokers } => reassign_partition(image, *quorum, brokers),
        Command::AnnounceLeader { quorum, term } => announce_leader(image, *quorum, *term),
        Command::MembersRemoved { quorum, replicas, revivals } => {
            members_removed(image, *quorum, replicas, *revivals)
        }
        Command::ReplicaDeleted { quorum, replica } => replica_deleted(image, *quorum, *replica),
        Command::Cluster(command) => change_cluster(image, command, at_ms),
        Command::Charged { user, command } => {
            apply(image, command, index, at_ms).inspect(|_| store_charge(image, user, command))
        }
    };
    image.revision = index;
    assert!(
        image.next_quorum >= next_quorum_before,
        "quorum ids are never reused: the counter went from {next_quorum_before} to {}",
        image.next_quorum
    );
    assert!(
        image.names.len() <= image.topics.len(),
        "{} names lead to {} topics",
        image.names.len(),
        image.topics.len()
    );
    applied
}

/// Whether the last backup of a hand-over would lack this change. New names of topics are refused where they are checked.
fn changes_what_backups_have(command: &Command) -> bool {
    use ClusterCommand::{ChangeAccess, ChangeQueues, ChangeSchedule, ConfigureBroker};
    matches!(
        command,
        Command::AlterTopicConfigs { .. }
            | Command::AddPartitions { .. }
            | Command::DeleteTopic { .. }
            | Command::PurgeTopic { in_trash_since_ms: None, .. }
            | Command::Cluster(ChangeAccess(_) | ChangeQueues(_) | ChangeSchedule(_) | ConfigureBroker(_))
    )
}

fn change_cluster(image: &mut Image, command: &ClusterCommand, at_ms: i64) -> Result<Reply, Rejection> {
    match command {
        ClusterCommand::Drain { broker, drain, moves } => {
            drain_broker(image, *broker, *drain)?;
            Ok(start_moves(image, moves))
        }
        ClusterCommand::Undrain { broker } => undrain_broker(image, *broker),
        ClusterCommand::Remove { broker, moves } => {
            begin_removal(image, *broker)?;
            advance_removals(image);
            Ok(start_moves(image, moves))
        }
        ClusterCommand::Move { moves, balanced } => {
            image.unbalanced.retain(|broker| !balanced.contains(broker));
            Ok(start_moves(image, moves))
        }
        ClusterCommand::CreateCoordinators { placement } => create_coordinators(image, placement),
        ClusterCommand::SwapVoter { voter, learner } => swap_voter(image, *voter, *learner),
        #[cfg(mq_next_level)]
        ClusterCommand::Greeting(broker) => {
            assert!(image.has(mq_model::NEXT_LEVEL), "broker {broker} has greeted at level {}", image.level);
            image.greetings.insert(*broker);
            Ok(Reply::Done)
        }
        ClusterCommand::AllocateProducerIds { count } => Ok(allocate_producer_ids(image, *count, at_ms)),
        ClusterCommand::RaiseLevel { level } => raise_level(image, *level),
        ClusterCommand::ChangeArchive(change) => change_archive(image, change, at_ms),
        ClusterCommand::ChangeQueues(change) => change_queues(image, change),
        ClusterCommand::ChangeSchedule(change) => change_schedule(image, change, at_ms),
        ClusterCommand::ConfigureBroker(change) => configure_broker(image, change),
        ClusterCommand::RecoverPartition(command) => recover_partition(image, command),
        ClusterCommand::RecordCuts(cuts) => {
            image.record_cuts(cuts, image.revision.next());
            Ok(Reply::Done)
        }
        ClusterCommand::ChangeAccess(change) => {
            let mut access = image.access.changed(change).map_err(Rejection::Access)?;
            if image.has(RABBITMQ_ACCESS) {
                access.keep_restrictions_of(&image.access);
            }
            if image.has(ROTATION) {
                change.note_password_change(&image.access, &mut access, at_ms);
            }
            image.access = access.into();
            if let Change::DeleteUser(name) = change {
                mark_acting_user_deleted(image, name);
                schedules::mark_user_deleted(image, name);
            }
            Ok(Reply::Done)
        }
    }
}
