//! Applies the commands that concern brokers or the whole cluster. The rules of `apply` hold here too.
//!
//! A broker is removed in three steps, since a quorum may need its vote to get rid of it. First its partition replicas
//! are moved. When no partition lists it any more, it needs no more metadata, and its replica of quorum 0 is removed.
//! When that is done too, the image forgets the broker, and bans its data directory.

use super::allocation::{allocate_replica, check_registered};
use super::queues::note_raised_ttls;
use crate::Rejection;
use mq_model::controller::Reply;
use mq_model::image::identifiers::first_producer_id;
use mq_model::image::{BrokerConfigs, BrokerInfo, Drain, Image, ReplicaInfo, ReportedHealth};
use mq_model::old_levels::TTL_HISTORY;
use mq_types::{BrokerId, DirectoryId, Level, ReplicaId};
use std::sync::Arc;

fn check_level(broker: BrokerId, info: &BrokerInfo, level: Level) -> Result<(), Rejection> {
    let levels = info.levels;
    levels.contains(level).then_some(()).ok_or(Rejection::LevelUnsupported { broker, levels, level })
}

/// No id is given out twice: the batches of one producer would be acknowledged as retries of the other's.
pub(crate) fn allocate_producer_ids(image: &mut Image, count: u32, at_ms: i64) -> Reply {
    let first = first_producer_id(image, at_ms);
    let ids = first..first.saturating_add(count.into());
    image.next_producer_id = ids.end;
    Reply::ProducerIds(ids)
}

pub(crate) fn create_cluster(
    image: &mut Image,
    cluster_id: &str,
    first_replica: Option<(ReplicaId, DirectoryId)>,
    level: Level,
) -> Result<Reply, Rejection> {
    if cluster_id.is_empty() {
        return Err(Rejection::NoClusterId);
    }
    if !image.cluster_id.is_empty() {
        return Err(Rejection::ClusterExists { cluster_id: image.cluster_id.clone() });
    }
    cluster_id.clone_into(&mut image.cluster_id);
    image.level = level;
    let first_replica = first_replica.map(|(replica, directory)| ReplicaInfo {
        replica,
        accepted_directory: Some(directory),
        begins_empty: false,
        health: ReportedHealth::Sound,
    });
    image.controller_assignment.replicas.extend(first_replica);
    Ok(Reply::Done)
}

/// A broker that asks again keeps its replica, since the first reply may have been lost. A broker with another
/// data directory gets a new replica: it no longer has what the old one acknowledged.
pub(crate) fn join_broker(
    image: &mut Image,
    broker: BrokerId,
    info: &BrokerInfo,
    replaces: Option<ReplicaId>,
) -> Result<Reply, Rejection> {
    let here = Some(info.directory);
    let own = image.controller_assignment.on(broker).copied();
    check_admitted(image, broker, info)?;
    if own.is_some_and(|own| own.accepted_directory != here && replaces != Some(own.replica)) {
        return Err(Rejection::IdTaken { broker });
    }
    register_broker(image, broker, info)?;
    if own.is_some_and(|own| own.accepted_directory == here && own.health != ReportedHealth::Lost) {
        return Ok(Reply::Done);
    }
    let new = ReplicaInfo { accepted_directory: here, begins_empty: true, ..allocate_replica(image, broker) };
    match own {
        Some(own) => image.controller_assignment.replace(own.replica, new),
        None => image.controller_assignment.replicas.push(new),
    }
    Ok(Reply::Done)
}

/// A broker may register again with other addresses and another data directory. Partition replicas are not
/// affected: each is bound to its directory when the controller accepts it.
pub(crate) fn register_broker(
    image: &mut Image,
    broker: BrokerId,
    info: &BrokerInfo,
) -> Result<Reply, Rejection> {
    check_admitted(image, broker, info)?;
    if image.brokers.insert(broker, info.clone()).is_none() && image.partitions().next().is_some() {
        image.unbalanced.insert(broker);
    }
    Ok(Reply::Done)
}

fn check_admitted(image: &Image, broker: BrokerId, info: &BrokerInfo) -> Result<(), Rejection> {
    if broker.0 == 0 {
        return Err(Rejection::BrokerIdZero);
    }
    if image.is_removed(info.directory) {
        return Err(Rejection::DirectoryRemoved { directory: info.directory });
    }
    // A new broker with the id of a leaving one has to wait, or it would be removed in its place.
    let is_successor = image.leaving.contains(&broker) && image.brokers[&broker].directory != info.directory;
    if is_successor || is_leaving_quorum_0(image, broker) {
        return Err(Rejection::BrokerLeaving { broker });
    }
    check_level(broker, info, image.level)
}

/// A drain of the leaders, as before each restart, does not cancel a drain of all replicas.
pub(crate) fn drain_broker(image: &mut Image, broker: BrokerId, drain: Drain) -> Result<(), Rejection> {
    check_registered(image, broker)?;
    let present = image.drained.entry(broker).or_insert(drain);
    *present = drain.max(*present);
    Ok(())
}

/// Also cancels a removal that has not reached quorum 0 yet.
pub(crate) fn undrain_broker(image: &mut Image, broker: BrokerId) -> Result<Reply, Rejection> {
    check_registered(image, broker)?;
    if is_leaving_quorum_0(image, broker) {
        return Err(Rejection::BrokerLeaving { broker });
    }
    image.leaving.remove(&broker);
    image.drained.remove(&broker);
    Ok(Reply::Done)
}

fn is_leaving_quorum_0(image: &Image, broker: BrokerId) -> bool {
    image.leaving.contains(&broker) && image.controller_assignment.on(broker).is_none()
}

pub(crate) fn begin_removal(image: &mut Image, broker: BrokerId) -> Result<(), Rejection> {
    check_registered(image, broker)?;
    if image.brokers.keys().all(|other| *other == broker || image.leaving.contains(other)) {
        return Err(Rejection::LastBroker { broker });
    }
    image.leaving.insert(broker);
    image.drained.insert(broker, Drain::Replicas);
    Ok(())
}

/// Takes the next steps for the brokers that are leaving. To be called whenever assignments have lost replicas.
pub(crate) fn advance_removals(image: &mut Image) {
    for broker in image.leaving.clone() {
        let is_needed = image.partitions().any(|(_, partition)| partition.assignment.involves(broker));
        if is_needed && !mq_types::planted!("broker_removed_too_early") {
            continue;
        }
        let controller = &mut image.controller_assignment;
        if controller.on(broker).is_some() {
            let others = controller.replicas.iter().filter(|info| info.replica.broker() != broker);
            controller.reassign(others.copied().collect());
        }
        if !controller.involves(broker) {
            forget_broker(image, broker);
        }
    }
}

/// `next_allocation` stays: a new broker with this id must not get the ids of old replicas.
fn forget_broker(image: &mut Image, broker: BrokerId) {
    image.removed_directories.extend(image.brokers.remove(&broker).map(|info| info.directory));
    image.leaving.remove(&broker);
    image.drained.remove(&broker);
    image.unbalanced.remove(&broker);
    Arc::make_mut(&mut image.broker_configs).remove(&Some(broker));
    image.replicas_to_delete.retain(|_, replicas| {
        replicas.retain(|replica| replica.broker() != broker);
        !replicas.is_empty()
    });
}

/// The first replicas of quorum 0 vote. The same command applied again changes nothing.
pub(crate) fn swap_voter(image: &mut Image, voter: BrokerId, learner: BrokerId) -> Result<Reply, Rejection> {
    let mut replicas = image.controller_assignment.replicas.clone();
    let position = |broker| {
        let at = replicas.iter().position(|info| info.replica.broker() == broker);
        at.ok_or(Rejection::UnknownBroker { broker })
    };
    let voter_at = position(voter)?;
    let learner_at = position(learner)?;
    if voter_at < learner_at {
        replicas.swap(voter_at, learner_at);
        image.controller_assignment.reassign(replicas);
    }
    Ok(Reply::Done)
}

pub(crate) fn raise_level(image: &mut Image, level: Level) -> Result<Reply, Rejection> {
    if level < image.level {
        return Err(Rejection::LevelLowered { present: image.level, level });
    }
    for (broker, info) in &image.brokers {
        check_level(*broker, info, level)?;
    }
    if !image.has(TTL_HISTORY) && level >= TTL_HISTORY.level {
        note_raised_ttls(image);
    }
    image.level = level;
    Ok(Reply::Level(level))
}

pub(crate) fn configure_broker(image: &mut Image, change: &BrokerConfigs) -> Result<Reply, Rejection> {
    let broker = change.broker.map(BrokerId);
    broker.map(|broker| check_registered(image, broker)).transpose()?;
    let all = Arc::make_mut(&mut image.broker_configs);
    change.apply_to(all.entry(broker).or_default());
    all.retain(|_, configs| !configs.is_empty());
    image.spread_topic_defaults();
    Ok(Reply::Done)
}
