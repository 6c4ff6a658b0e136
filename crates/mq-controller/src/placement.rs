//! Chooses brokers for replicas.
//!
//! The leader does this before it proposes a command, and the command carries the result. So brokers that apply the
//! command need not agree on which brokers answer.
//!
//! Each replica first gets a broker by racks and totals alone (`loads`), and `goals` then improves on that choice.

mod bytes;
mod counts;
mod goals;
pub(crate) mod layout;
mod leaders;
mod loads;
pub(crate) mod racks;
mod spread;

pub(crate) use goals::Extent;
pub use loads::LeaderView;
pub(crate) use loads::Obstacle;

use crate::command::PlannedMove;
use layout::Layout;
use loads::Loads;
use mq_model::api;
use mq_model::image::{Image, Topic};
use mq_types::mix::mix;
use mq_types::{BrokerId, QuorumId};
use spread::Spread;

/// Too few brokers can take the replicas of new partitions at the moment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("new partitions need {needed} of the brokers, and {available} can take replicas now{obstacles}")]
pub struct TooFewBrokers {
    needed: usize,
    available: usize,
    obstacles: String,
}

/// Chooses the brokers of each partition of a new topic, the preferred leader first. If fewer than
/// `replication_factor` brokers can take a replica, the others are added later (see `upkeep`).
///
/// # Errors
/// The partitions would begin without a majority of the replicas that the cluster has brokers for. Their records would
/// be acknowledged with fewer copies than those of older partitions.
pub fn place_replicas(
    image: &Image,
    view: &LeaderView,
    partition_count: u32,
    replication_factor: u32,
) -> Result<Vec<Vec<BrokerId>>, TooFewBrokers> {
    let mut loads = Loads::of(image, view);
    let placement = choose_brokers(image, &mut loads, partition_count, replication_factor)?;
    if placement.len() == 1 {
        return Ok(placement);
    }

    let mut spread = Spread::new(&loads);
    spread.begin_topic();
    placement.iter().for_each(|brokers| spread.add(brokers, &[], &[]));
    goals::balance(&mut spread, Extent::Necessary, None);
    Ok(spread.placement())
}

/// Like [`place_replicas`], for partitions that are added to a topic.
///
/// The brokers that lack a replica are not always those that lack a leader. So this also returns the changes of existing
/// partitions' preferred leaders that keep the topic even. No existing replica moves.
pub(crate) fn place_added_partitions(
    image: &Image,
    view: &LeaderView,
    topic: &Topic,
    added_count: u32,
) -> Result<(Vec<Vec<BrokerId>>, Vec<PlannedMove>), TooFewBrokers> {
    let mut layout = Layout::of_topic(image, view, topic);
    let added = choose_brokers(image, &mut layout.loads, added_count, topic.replication_factor)?;
    let placement = layout.balance_added(topic, &added);
    Ok((placement, layout.into_moves()))
}

/// The first choice for new partitions, which are then counted in `loads`.
fn choose_brokers(
    image: &Image,
    loads: &mut Loads,
    partition_count: u32,
    replication_factor: u32,
) -> Result<Vec<Vec<BrokerId>>, TooFewBrokers> {
    assert!(replication_factor > 0, "a partition has a replica");
    let staying = image.brokers.keys().filter(|broker| !image.is_being_emptied(**broker)).count();
    let needed = staying.min(replication_factor as usize) / 2 + 1;
    let available = loads.candidates().count();
    if available < needed {
        return Err(TooFewBrokers { needed, available, obstacles: loads.obstacles() });
    }
    let has_choice = available > replication_factor as usize;
    let place = |quorum| {
        // With one rotation for all replicas, each leader would always have the same followers, and only these could
        // inherit its partitions. That matters once there are more partitions than brokers.
        let is_varied = has_choice && quorum >= QuorumId::FIRST_PARTITION.0 + available as u64;
        let rotation = |at: usize| if at > 0 && is_varied { scramble(quorum, at) } else { quorum };
        let mut chosen = Vec::new();
        while chosen.len() < replication_factor as usize
            && let Some(broker) = loads.choose(&chosen, &[], rotation(chosen.len()))
        {
            chosen.push(broker);
        }
        chosen.sort_by_key(|broker| loads.get(*broker).preferred_leaders);
        loads.add(&chosen);
        chosen
    };
    Ok((image.next_quorum..).take(partition_count as usize).map(place).collect())
}

/// A number that has no pattern over consecutive quorums and positions.
fn scramble(quorum: u64, position: usize) -> u64 {
    mix(mix(quorum) ^ position as u64)
}

/// When a client should try again while too few brokers can take replicas, in ms.
const TOO_FEW_BROKERS_RETRY_MS: u32 = 500;

impl From<TooFewBrokers> for api::Error {
    fn from(error: TooFewBrokers) -> api::Error {
        api::Error::Overloaded { problem: error.to_string(), retry_after_ms: TOO_FEW_BROKERS_RETRY_MS }
    }
}
