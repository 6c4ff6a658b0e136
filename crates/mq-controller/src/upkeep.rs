//! The changes that the controller's leader makes without a request: it completes partitions that lack replicas, empties
//! drained brokers, gives new brokers their share, spreads quorums over racks, and keeps the votes of quorum 0 on brokers
//! that work.
//!
//! All of that follows from the image, so a new leader continues where the old one stopped.

use super::placement::{Extent, LeaderView};
use super::{ClusterCommand, Options, Racks};
use crate::placement::layout::Layout;
use mq_model::image::{Image, ReportedHealth};
use mq_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// The commands that are due. `absent` are the brokers that have been silent for longer than a restart takes.
pub(crate) fn due_commands(
    image: &Image,
    view: &LeaderView,
    absent: &BTreeSet<BrokerId>,
    options: &Options,
) -> Vec<ClusterCommand> {
    moves(image, view, options).into_iter().chain(swap_voter(image, view, absent)).collect()
}

fn moves(image: &Image, view: &LeaderView, options: &Options) -> Option<ClusterCommand> {
    let is_healthy = |broker: &BrokerId| view.obstacle(image, *broker).is_none();
    if options.rebalance_on_join && image.unbalanced.iter().any(is_healthy) {
        return Some(crate::plan::cluster::rebalance(image, view, options, &BTreeMap::new()));
    }
    let mut layout = Layout::of_working(image, view);
    layout.empty_drained_brokers();
    layout.add_missing_replicas();
    layout.thin_out_crowded_racks();
    layout.keep_changed_only();
    // Otherwise the first broker of a cluster would go on leading everything that it had when it was alone.
    layout.balance(Extent::Necessary);
    let moves = layout.into_moves();
    (!moves.is_empty()).then_some(ClusterCommand::Move { moves, balanced: Vec::new() })
}

fn swap_voter(image: &Image, view: &LeaderView, absent: &BTreeSet<BrokerId>) -> Option<ClusterCommand> {
    let racks = Racks::of(image);
    let voters = Vec::from_iter(image.controller_voters().iter().map(|replica| replica.broker()));
    let is_unfit = |broker: &BrokerId| absent.contains(broker) || image.drained.contains_key(broker);
    let crowded = racks.crowded(&voters);
    let in_crowded_rack = voters.iter().copied().rfind(|voter| Some(racks.rack_of(*voter)) == crowded);
    let voter = voters.iter().copied().find(is_unfit).or(in_crowded_rack)?;

    let kept = Vec::from_iter(voters.iter().copied().filter(|other| *other != voter));
    let sound =
        image.controller_assignment.replicas.iter().filter(|info| info.health == ReportedHealth::Sound);
    let learner = sound
        .map(|info| info.replica.broker())
        .filter(|broker| !voters.contains(broker) && view.obstacle(image, *broker).is_none())
        .min_by_key(|broker| racks.count_beside(*broker, &kept))?;

    let helps = is_unfit(&voter) || racks.count_beside(learner, &kept) < racks.count_beside(voter, &kept);
    helps.then_some(ClusterCommand::SwapVoter { voter, learner })
}
