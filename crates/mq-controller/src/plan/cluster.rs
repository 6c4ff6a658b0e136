//! Plans an operator's requests that concern brokers or the whole cluster: drain, remove, rebalance, raise the level.

use crate::apply::cluster::{begin_removal, drain_broker};
use crate::placement::layout::{Draft, Layout};
use crate::placement::{Extent, LeaderView, Obstacle, place_replicas};
use crate::rejection::all_replicas_lost;
use crate::{ClusterCommand, Options};
use mq_model::api::{Error, invalid};
use mq_model::controller::RecoverPartition;
use mq_model::image::{Drain, Image};
use mq_types::{BrokerId, Level, QuorumId};
use std::collections::BTreeMap;

pub(super) fn drain(
    image: &Image,
    view: &LeaderView,
    broker: BrokerId,
    leaders_only: bool,
) -> Result<ClusterCommand, Error> {
    if leaders_only {
        return Ok(ClusterCommand::Drain { broker, drain: Drain::Leaders, moves: Vec::new() });
    }
    let mut after = image.clone();
    drain_broker(&mut after, broker, Drain::Replicas)?;
    let mut layout = Layout::of(&after, view);
    let even_topics = Layout::of(image, view).even_topics_on(broker, view);
    layout.drafts.retain(|draft| draft.brokers.contains(&broker) || even_topics.contains(&draft.topic.id));
    if let Some(lost) = name_partitions(&layout, |draft| draft.partition.assignment.is_lost()) {
        return Err(all_replicas_lost("broker_id", &lost));
    }
    layout.empty_drained_brokers();
    if let Some(stuck) = name_partitions(&layout, |draft| draft.brokers.contains(&broker)) {
        let obstacles = Layout::of(image, view).loads.obstacles();
        let problem = format!(
            "no other broker can take the replica that broker {broker} has of {stuck}{obstacles}; \
             add a broker, or drain only the leaders"
        );
        return Err(invalid("broker_id", problem));
    }
    layout.balance(Extent::Necessary);
    // The brokers with too few replicas of a topic may already have the drained partitions, so others may have to move.
    layout.even_out(&even_topics);
    Ok(ClusterCommand::Drain { broker, drain: Drain::Replicas, moves: layout.into_moves() })
}

/// The checks here keep an operator from beginning a removal that cannot end. Safety does not depend on them: a broker
/// stays until the leader of each of its quorums has reported that the quorum works without it.
pub(super) fn remove(image: &Image, view: &LeaderView, broker: BrokerId) -> Result<ClusterCommand, Error> {
    let refuse = |problem: String| Err(invalid("broker_id", problem));
    let mut after = image.clone();
    begin_removal(&mut after, broker)?;
    if !view.silent.contains(&broker) && !image.drained.contains_key(&broker) {
        return refuse(format!("broker {broker} is running and not drained; drain it or stop it first"));
    }
    let lacks_majority = |brokers: &[BrokerId]| {
        brokers.iter().filter(|broker| !view.silent.contains(broker)).count() * 2 <= brokers.len()
    };
    let mut layout = Layout::of(&after, view);
    layout.drafts.retain(|draft| draft.partition.assignment.involves(broker));
    layout.empty_drained_brokers();
    // Beside other replicas, the layout leaves only the last sound one on a leaving broker.
    let has_last_sound = |draft: &Draft<'_>| draft.brokers.len() > 1 && draft.brokers.contains(&broker);
    if let Some(stuck) = name_partitions(&layout, has_last_sound) {
        return refuse(format!(
            "broker {broker} has the only healthy copy of {stuck}; add a broker that can take it"
        ));
    }
    let has_only_copy = |draft: &Draft<'_>| {
        let is_alone = draft.partition.assignment.ids().all(|replica| replica.broker() == broker);
        draft.brokers.contains(&broker) || is_alone && view.silent.contains(&broker)
    };
    if let Some(stuck) = name_partitions(&layout, has_only_copy) {
        return refuse(format!(
            "broker {broker} has the only copy of {stuck}; drain the broker while it runs. It cannot be removed while a topic has its only copy there"
        ));
    }
    let loses_majority = |draft: &Draft<'_>| {
        !draft.partition.assignment.has_majority_without(&view.silent) || lacks_majority(&draft.brokers)
    };
    let staying: Vec<_> =
        image.brokers.keys().copied().filter(|other| !after.leaving.contains(other)).collect();
    // A silent broker is part of no majority now, so the controller loses nothing with it.
    let stops_controller = !view.silent.contains(&broker) && lacks_majority(&staying);
    let controller = stops_controller.then(|| "the controller".to_owned());
    if let Some(stuck) = controller.or_else(|| name_partitions(&layout, loses_majority)) {
        let obstacles = layout.loads.obstacles();
        return refuse(format!(
            "without broker {broker}, {stuck} would have no working majority{obstacles}; \
             start the brokers that are down first"
        ));
    }
    if let Some((learner, obstacle)) = unfit_next_voter(&after, view) {
        return refuse(format!(
            "without broker {broker}, the controller needs the vote of broker {learner}, which {obstacle}; \
             fix that, or remove broker {learner} first"
        ));
    }
    // Further moves would compete with the copies that restore the replication factor.
    layout.balance(Extent::Necessary);
    Ok(ClusterCommand::Remove { broker, moves: layout.into_moves() })
}

/// A learner of quorum 0 that has to take the vote of a leaving broker, and cannot catch up. The removal would wait for
/// it in the step that cannot be cancelled.
fn unfit_next_voter(image: &Image, view: &LeaderView) -> Option<(BrokerId, Obstacle)> {
    let mut after = image.clone();
    after.controller_assignment.replicas.retain(|info| !image.leaving.contains(&info.replica.broker()));
    let (present, next) = (image.controller_voters(), after.controller_voters());
    next.difference(&present)
        .filter_map(|replica| Some((replica.broker(), view.obstacle(image, replica.broker())?)))
        .find(|(_, obstacle)| matches!(obstacle, Obstacle::Silent | Obstacle::DiskFull))
}

pub(crate) fn rebalance(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    sizes_bytes: &BTreeMap<QuorumId, u64>,
) -> ClusterCommand {
    let mut layout = Layout::of_working(image, view);
    layout.empty_drained_brokers();
    layout.add_missing_replicas();
    layout.rebalance(sizes_bytes, options.rebalance_tolerance_bytes);
    ClusterCommand::Move { balanced: layout.loads.healthy(), moves: layout.into_moves() }
}

pub(super) fn raise_level(
    image: &Image,
    view: &LeaderView,
    level: Option<Level>,
) -> Result<ClusterCommand, Error> {
    let supported = image.brokers.values().map(|info| info.levels.newest).min();
    let level = level.or(supported).unwrap_or(image.level);
    if let Some(broker) = view.silent.first().filter(|_| level > image.level) {
        let problem = format!(
            "broker {broker} does not answer, and may return with an older version; start it or remove it"
        );
        return Err(invalid("level", problem));
    }
    Ok(ClusterCommand::RaiseLevel { level })
}

/// Names the first partition that has a problem, and counts the others; `None`: no partition has it.
fn name_partitions(layout: &Layout<'_>, has_problem: impl Fn(&Draft<'_>) -> bool) -> Option<String> {
    let mut found = layout.drafts.iter().filter(|draft| has_problem(draft));
    let Draft { topic, partition, .. } = found.next()?;
    let trash = if topic.deleted_at_ms.is_some() { " in the trash" } else { "" };
    let first = format!("partition {} of topic {:?}{trash}", partition.id, topic.name);
    Some(match found.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    })
}

/// Completes the request with what the controller's leader knows.
pub(super) fn plan_recovery(
    mut recovery: RecoverPartition,
    image: &Image,
    view: &LeaderView,
) -> Result<RecoverPartition, Error> {
    // One broken connection must not cost a partition its majority.
    if let Some(broker) = recovery.silent.iter().find(|broker| !view.silent.contains(&BrokerId(**broker))) {
        let problem = format!(
            "broker {broker} has not reported the state of its replica, but it answers the controller; wait until it has \
             started, or stop it"
        );
        return Err(invalid("topic_partition", problem));
    }
    if recovery.survivor.is_none() {
        recovery.broker = place_replicas(image, view, 1, 1)?[0][0].0;
    }
    Ok(recovery)
}
