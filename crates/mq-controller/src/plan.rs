//! Plans clients' requests: the leader checks everything that a client may get wrong, and turns the request into a
//! command before anything is proposed.
//!
//! Commands that are proposed but not applied yet are not visible here. If two of them conflict, the second is refused
//! when it is applied. The engine's driver counts their partitions against the limit of the cluster.

mod archive;
pub(crate) mod cluster;
mod configs;
pub mod hosts;
mod partition_count;
pub(crate) mod queues;
mod schedules;

use super::rejection::{fewer_partitions, not_in_trash};
use super::{ClusterCommand, Command, LeaderView, Options, PlannedMove, place_replicas, shares};
use crate::apply::allocation::check_registered;
use crate::apply::apply;
use crate::apply::topics::{COORDINATOR_REPLICAS_COUNT, check_name_free};
use crate::placement::place_added_partitions;
use crate::rejection::all_replicas_lost;
use archive::plan_archive_change;
use cluster::plan_recovery;
use configs::{check_broker_configs, check_configs, check_min_insync_replicas};
use mq_model::api::{self, invalid};
use mq_model::config::TopicConfig;
use mq_model::controller::{Reply, Request};
use mq_model::image::{Image, Topic};
use mq_types::name::check_topic_name;
use mq_types::{BrokerId, TopicId};
use partition_count::check_partition_count;
use queues::plan_queue_change;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many producer ids a broker gets at once.
const PRODUCER_IDS_PER_BLOCK_COUNT: u32 = 1_000;

/// The brokers of each new partition's replicas.
type Placement = Vec<Vec<BrokerId>>;

/// What the leader does with a request that is valid.
#[derive(Clone, Debug)]
pub enum Plan {
    /// Propose this command, and reply to the request when the command is applied.
    Propose(Command),
    /// Like [`Plan::Propose`], and propose these moves next. The command is valid without them.
    ProposeWithMoves(Command, Vec<PlannedMove>),
    /// Reply to the request at once: it asked only for a check, or there is nothing to change.
    Reply(Reply),
}

/// Plans a request. `now_wall_ms` is the time for the trial on a copy of the image. The command itself gets the time
/// of its log entry.
///
/// # Errors
/// Why the request is refused.
pub(crate) fn plan(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    now_wall_ms: i64,
    request: Request,
) -> Result<Plan, api::Error> {
    let validate_only = request.is_validate_only();
    let planned = plan_request(image, view, options, request)?;
    let (Plan::Propose(command) | Plan::ProposeWithMoves(command, _)) = &planned else { return Ok(planned) };
    // Apply the command to a copy of the image first, so that a command that would be refused is not even proposed.
    let reply = apply(&mut image.clone(), command, image.revision.next(), now_wall_ms)?;
    crate::queue_partitions::check(image, view, options, command)?;
    Ok(if validate_only { Plan::Reply(reply) } else { planned })
}

fn plan_request(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    request: Request,
) -> Result<Plan, api::Error> {
    let propose = |command| Plan::Propose(Command::Cluster(command));
    Ok(match request {
        Request::Charged { user, request } => plan_charged(image, view, options, &user, *request)?,
        Request::CreateTopic { .. } | Request::AddPartitions { .. } => {
            plan_partitions(image, view, options, request, None)?
        }
        Request::Placed { request, placement } => {
            plan_partitions(image, view, options, *request, Some(placement))?
        }
        Request::AlterTopicConfigs { name, topic_id, set, unset, .. } => {
            plan_alter_configs(image, options, &name, topic_id, set, unset)?
        }
        Request::DeleteTopic { name, topic_id, purge, .. } => {
            plan_delete_topic(image, &name, topic_id, purge)?
        }
        Request::ReassignPartition { topic, partition, brokers, .. } => {
            plan_reassign(image, view, &topic, partition, brokers)?
        }
        Request::RestoreTopic { topic_id } => plan_restore_topic(image, topic_id),
        Request::CreateCoordinators if image.coordinators_topic.is_some() => Plan::Reply(Reply::Done),
        Request::CreateCoordinators => {
            let placement = place_coordinators(image, view, options)?;
            propose(ClusterCommand::CreateCoordinators { placement })
        }
        Request::DrainBroker { broker, leaders_only, .. } => {
            propose(cluster::drain(image, view, broker, leaders_only)?)
        }
        Request::UndrainBroker { broker, .. } => propose(ClusterCommand::Undrain { broker }),
        Request::RemoveBroker { broker, .. } => propose(cluster::remove(image, view, broker)?),
        Request::Rebalance { sizes_bytes, .. } => {
            propose(cluster::rebalance(image, view, options, &sizes_bytes))
        }
        Request::ChangeAccess { change, .. } => {
            image.access.validate(&change, &options.access)?;
            propose(ClusterCommand::ChangeAccess(change))
        }
        Request::ChangeArchive { change, .. } => {
            propose(ClusterCommand::ChangeArchive(plan_archive_change(change, image, view, options)?))
        }
        Request::ChangeQueues(change) => {
            propose(ClusterCommand::ChangeQueues(plan_queue_change(change, image, view, options)?))
        }
        Request::ChangeSchedule { change, .. } if schedules::check_change(&change, image, options)? => {
            propose(ClusterCommand::ChangeSchedule(change))
        }
        Request::ChangeSchedule { .. } => Plan::Reply(Reply::Done),
        Request::ConfigureBroker { change, .. } => {
            check_broker_configs(&change, image, options)?;
            propose(ClusterCommand::ConfigureBroker(change))
        }
        Request::RecordCuts(cuts) => propose(ClusterCommand::RecordCuts(cuts)),
        Request::RecoverPartition { recovery, .. } => {
            propose(ClusterCommand::RecoverPartition(plan_recovery(recovery, image, view)?))
        }
        Request::AllocateProducerIds => {
            propose(ClusterCommand::AllocateProducerIds { count: PRODUCER_IDS_PER_BLOCK_COUNT })
        }
        Request::RaiseLevel { level, .. } => propose(cluster::raise_level(image, view, level)?),
    })
}

/// A promotion needs coordinators even if the standby's disks are full, and their few entries fit into the reserve.
fn place_coordinators(image: &Image, view: &LeaderView, options: &Options) -> Result<Placement, api::Error> {
    let place =
        |image: &Image| place_replicas(image, view, options.coordinators_count, COORDINATOR_REPLICAS_COUNT);
    match place(image) {
        Err(_) if image.catalog.standby().is_some() => {
            let mut roomy = image.clone();
            roomy.brokers.values_mut().for_each(|info| info.disk_full = false);
            Ok(place(&roomy)?)
        }
        placement => Ok(placement?),
    }
}

/// Plans a request that takes from a user's share.
fn plan_charged(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    user: &str,
    request: Request,
) -> Result<Plan, api::Error> {
    let charge = |command| shares::charge(image, view, options, user, command);
    Ok(match plan_request(image, view, options, request)? {
        Plan::Propose(command) => Plan::Propose(charge(command)?),
        Plan::ProposeWithMoves(command, moves) => Plan::ProposeWithMoves(charge(command)?, moves),
        reply @ Plan::Reply(_) => reply,
    })
}

/// Plans a request for new partitions, on the `chosen` brokers if there are any.
fn plan_partitions(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    request: Request,
    chosen: Option<Placement>,
) -> Result<Plan, api::Error> {
    match request {
        Request::CreateTopic { name, topic_id, partition_count, replication_factor, configs, .. } => {
            let (partition_count, replication_factor) = match &chosen {
                Some(chosen) => (chosen.len() as u32, chosen.first().map(|brokers| brokers.len() as u32)),
                None => (partition_count.unwrap_or(options.partitions_default_count), replication_factor),
            };
            check_new_name(image, &name)?;
            check_partition_count(image, options, partition_count, partition_count)?;
            if let Some(chosen) = &chosen {
                check_chosen(image, view, chosen, partition_count, replication_factor.unwrap_or(0))?;
            }
            let replication_factor = check_replication_factor(image, options, replication_factor)?;
            check_configs(image, options, "configs", &configs, partition_count as usize)?;
            check_min_insync_replicas("configs", &configs, replication_factor)?;
            let placement = chosen
                .map_or_else(|| place_replicas(image, view, partition_count, replication_factor), Ok)?;
            Ok(Plan::Propose(Command::CreateTopic { topic_id, name, configs, replication_factor, placement }))
        }
        Request::AddPartitions { name, topic_id, partition_count, .. } => {
            plan_add_partitions(image, view, options, &name, topic_id, partition_count, chosen)
        }
        _ => Err(invalid("brokers", "only new partitions can be placed")),
    }
}

fn check_new_name(image: &Image, name: &str) -> Result<(), api::Error> {
    check_topic_name(name).map_err(|error| invalid("topic", error))?;
    #[cfg(mq_next_level)]
    if name == "next-level" {
        image.require(mq_model::NEXT_LEVEL)?;
    }
    // Before the limits: a client that repeats its request must hear that the topic exists, not that there is no room.
    Ok(check_name_free(image, name)?)
}

/// Returns the replication factor of a new topic.
fn check_replication_factor(
    image: &Image,
    options: &Options,
    replication_factor: Option<u32>,
) -> Result<u32, api::Error> {
    if replication_factor == Some(0) {
        return Err(invalid("replication_factor", "the replication factor must be at least 1"));
    }
    let broker_count = image.brokers.len();
    if let Some(asked) = replication_factor.filter(|asked| *asked as usize > broker_count) {
        let problem = format_args!(
            "{asked} replicas need as many brokers, and the cluster has {broker_count}; \
             ask for at most {broker_count}, or add brokers"
        );
        return Err(invalid("replication_factor", problem));
    }
    Ok(replication_factor.unwrap_or(options.replication_factor_default))
}

/// Checks that a client has chosen `replica_count` brokers for each of `partition_count` new partitions.
fn check_chosen(
    image: &Image,
    view: &LeaderView,
    chosen: &[Vec<BrokerId>],
    partition_count: u32,
    replica_count: u32,
) -> Result<(), api::Error> {
    if chosen.len() != partition_count as usize {
        let problem = format_args!("{partition_count} partitions are new, and {} have brokers", chosen.len());
        return Err(invalid("brokers", problem));
    }
    for brokers in chosen {
        check_brokers(image, view, brokers, |_| false)?;
        if brokers.len() != replica_count as usize {
            let problem =
                format_args!("each partition needs {replica_count} replicas, not {}", brokers.len());
            return Err(invalid("brokers", problem));
        }
    }
    Ok(())
}

/// Checks the brokers that a client names for one partition. Those that have no replica of it yet must be able to take one.
fn check_brokers(
    image: &Image,
    view: &LeaderView,
    brokers: &[BrokerId],
    has_replica: impl Fn(BrokerId) -> bool,
) -> Result<(), api::Error> {
    if brokers.is_empty() {
        return Err(invalid("brokers", "none is named; name at least one broker"));
    }
    for (at, &broker) in brokers.iter().enumerate() {
        check_registered(image, broker)?;
        if brokers[..at].contains(&broker) {
            return Err(invalid("brokers", format_args!("broker {broker} is named twice")));
        }
        if let Some(obstacle) = view.obstacle(image, broker).filter(|_| !has_replica(broker)) {
            let problem =
                format_args!("broker {broker} {obstacle}, so it cannot take a replica; name another one");
            return Err(invalid("brokers", problem));
        }
    }
    Ok(())
}

fn plan_alter_configs(
    image: &Image,
    options: &Options,
    name: &str,
    topic_id: Option<TopicId>,
    set: BTreeMap<String, String>,
    unset: Vec<String>,
) -> Result<Plan, api::Error> {
    let topic = live_topic(image, "name", name, topic_id)?;
    check_configs(image, options, "set", &set, topic.partitions.len())?;
    let factors = topic.partitions.iter().map(|partition| partition.replication_factor);
    factors
        .chain([topic.replication_factor])
        .try_for_each(|count| check_min_insync_replicas("set", &set, count))?;
    for key in &unset {
        if set.contains_key(key) {
            return Err(invalid("unset", format_args!("{key} is also to be set; choose one")));
        }
        // A config that another version has set can be unset, although this version does not know it.
        if !topic.configs.contains_key(key) {
            TopicConfig::check_key(key).map_err(|error| invalid("unset", error))?;
        }
    }
    let changes = set.iter().any(|(key, value)| topic.configs.get(key) != Some(value))
        || unset.iter().any(|key| topic.configs.contains_key(key));
    Ok(if changes {
        Plan::Propose(Command::AlterTopicConfigs { topic_id: topic.id, set, unset })
    } else {
        Plan::Reply(Reply::Topic(Arc::clone(topic)))
    })
}

fn plan_add_partitions(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    name: &str,
    topic_id: Option<TopicId>,
    partition_count: u32,
    chosen: Option<Placement>,
) -> Result<Plan, api::Error> {
    let topic = live_topic(image, "topic", name, topic_id)?;
    let first_partition = topic.partitions.len() as u32;
    if partition_count < first_partition {
        return Err(fewer_partitions(name, first_partition, partition_count));
    }
    if partition_count == first_partition {
        return Ok(Plan::Reply(Reply::Topic(Arc::clone(topic))));
    }
    let added = partition_count - first_partition;
    check_partition_count(image, options, partition_count, added)?;
    if let Some(chosen) = &chosen {
        // With fewer than the topic's factor, upkeep would add brokers that the client has not chosen.
        let possible_count = topic.replication_factor.min(image.brokers.len() as u32);
        let replica_count = possible_count.max(topic.partitions[0].assignment.replicas.len() as u32);
        check_chosen(image, view, chosen, added, replica_count)?;
    }
    let (placement, moves) = match chosen {
        Some(chosen) => (chosen, Vec::new()),
        None => place_added_partitions(image, view, topic, added)?,
    };
    let command = Command::AddPartitions { topic_id: topic.id, first_partition, placement };
    Ok(if moves.is_empty() { Plan::Propose(command) } else { Plan::ProposeWithMoves(command, moves) })
}

fn plan_delete_topic(
    image: &Image,
    name: &str,
    topic_id: Option<TopicId>,
    purge: bool,
) -> Result<Plan, api::Error> {
    if !name.is_empty() {
        let topic_id = live_topic(image, "topic", name, topic_id)?.id;
        return Ok(Plan::Propose(if purge {
            Command::PurgeTopic { topic_id, in_trash_since_ms: None }
        } else {
            Command::DeleteTopic { topic_id }
        }));
    }
    let Some(topic_id) = topic_id else {
        return Err(invalid("topic", "is missing: give a topic's name, or the id of one in the trash"));
    };
    let unknown = || api::Error::UnknownTopic { topic: topic_id.to_string() };
    let topic = image.topics.get(&topic_id).ok_or_else(unknown)?;
    if topic.deleted_at_ms.is_none() {
        return Err(not_in_trash(&topic.name, topic_id));
    }
    Ok(if purge {
        Plan::Propose(Command::PurgeTopic { topic_id, in_trash_since_ms: topic.deleted_at_ms })
    } else {
        Plan::Reply(Reply::Deleted)
    })
}

fn plan_restore_topic(image: &Image, topic_id: TopicId) -> Plan {
    match image.topics.get(&topic_id) {
        Some(topic) if topic.deleted_at_ms.is_none() => Plan::Reply(Reply::Topic(Arc::clone(topic))),
        _ => Plan::Propose(Command::RestoreTopic { topic_id }),
    }
}

fn plan_reassign(
    image: &Image,
    view: &LeaderView,
    name: &str,
    partition: u32,
    brokers: Vec<BrokerId>,
) -> Result<Plan, api::Error> {
    let topic =
        image.topic_or_coordinators(name).map_or_else(|| live_topic(image, "topic", name, None), Ok)?;
    let unknown = || api::Error::UnknownPartition {
        topic: name.to_owned(),
        partition: i64::from(partition),
        partition_count: topic.partitions.len() as u32,
    };
    let found = topic.partitions.get(partition as usize).ok_or_else(unknown)?;
    check_brokers(image, view, &brokers, |broker| found.assignment.kept_on(broker).is_some())?;
    if brokers.len() != found.assignment.replicas.len() {
        check_min_insync_replicas("brokers", &topic.configs, brokers.len() as u32)?;
    }
    let named = format!("partition {partition} of topic {name:?}");
    if found.assignment.is_lost() {
        return Err(all_replicas_lost("partition", &named));
    }
    if found.assignment.drops_last_sound(&brokers) {
        let problem = format!(
            "{named} would keep only damaged or lost replicas; name a broker with a healthy one, or a new broker"
        );
        return Err(invalid("brokers", problem));
    }
    Ok(Plan::Propose(Command::ReassignPartition { quorum: found.quorum, brokers }))
}

/// The live topic of this name. If `topic_id` is given, the topic must have that id. `field` is the request's field
/// that holds the name, for errors.
fn live_topic<'a>(
    image: &'a Image,
    field: &'static str,
    name: &str,
    topic_id: Option<TopicId>,
) -> Result<&'a Arc<Topic>, api::Error> {
    check_topic_name(name).map_err(|error| invalid(field, error))?;
    let topic = image.topic(name).ok_or_else(|| api::Error::UnknownTopic { topic: name.to_owned() })?;
    match topic_id {
        Some(asked) if asked != topic.id => {
            Err(api::Error::TopicIdMismatch { topic: name.to_owned(), asked, found: topic.id })
        }
        _ => Ok(topic),
    }
}
