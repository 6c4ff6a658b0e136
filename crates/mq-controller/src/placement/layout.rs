//! Plans moves of existing partitions: off drained brokers, up to their replication factor, and towards even loads.
//!
//! The steps change a draft of the cluster's layout. The moves are the difference between the draft and the image, so
//! a partition moves once, however many steps have changed it.

use super::bytes::Sizes;
use super::counts::{Movable, even_out_topics};
use super::goals::{self, Extent};
use super::loads::{LeaderView, Loads};
use super::racks::Racks;
use super::spread::{Role, Spread};
use crate::command::PlannedMove;
use mq_model::image::{Image, PartitionInfo, ReportedHealth, Topic};
use mq_types::{BrokerId, QuorumId, TopicId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A draft of where all partitions should be.
pub(crate) struct Layout<'a> {
    image: &'a Image,
    pub(crate) loads: Loads,
    /// The partitions that the steps may change, grouped by topic and in ascending order within it.
    pub(crate) drafts: Vec<Draft<'a>>,
}

/// Where one partition should be.
pub(crate) struct Draft<'a> {
    pub(crate) topic: &'a Topic,
    pub(crate) partition: &'a PartitionInfo,
    /// The brokers of the replicas, the preferred leader first.
    pub(crate) brokers: Vec<BrokerId>,
    /// The brokers that cannot get a replica of this partition yet.
    blocked: Vec<BrokerId>,
}

impl<'a> Draft<'a> {
    fn of(topic: &'a Topic, partition: &'a PartitionInfo) -> Draft<'a> {
        let assignment = &partition.assignment;
        Draft { topic, partition, brokers: assignment.brokers(), blocked: assignment.blocked_brokers() }
    }

    /// Whether the partition can have a leader to carry a move out.
    fn is_working(&self, view: &LeaderView) -> bool {
        let assignment = &self.partition.assignment;
        assignment.can_elect_leader() && assignment.has_majority_without(&view.silent)
    }

    /// Whether all replicas are sound and answer, and no move is under way.
    fn is_settled(&self, view: &LeaderView) -> bool {
        let assignment = &self.partition.assignment;
        self.is_working(view)
            && assignment.removing.is_empty()
            && assignment.replicas.iter().all(|info| info.health == ReportedHealth::Sound)
            && !self.brokers.iter().any(|broker| view.silent.contains(broker))
    }

    fn without(&self, broker: BrokerId) -> Vec<BrokerId> {
        self.brokers.iter().copied().filter(|other| *other != broker).collect()
    }

    fn replacing(&self, old: BrokerId, new: BrokerId) -> Vec<BrokerId> {
        self.brokers.iter().map(|broker| if *broker == old { new } else { *broker }).collect()
    }

    /// The best broker for one more replica beside those on `kept`.
    fn choose(&self, loads: &Loads, kept: &[BrokerId]) -> Option<BrokerId> {
        loads.choose(kept, &self.blocked, self.partition.quorum.0)
    }

    fn set(&mut self, brokers: Vec<BrokerId>, loads: &mut Loads) {
        loads.subtract(&self.brokers);
        loads.add(&brokers);
        self.brokers = brokers;
    }
}

impl<'a> Layout<'a> {
    /// The present layout, in which all partitions may be changed.
    pub(crate) fn of(image: &'a Image, view: &LeaderView) -> Layout<'a> {
        let drafts = image.partitions().map(|(topic, partition)| Draft::of(topic, partition));
        Layout { image, loads: Loads::of(image, view), drafts: drafts.collect() }
    }

    /// The present layout, in which only working partitions may be changed.
    pub(crate) fn of_working(image: &'a Image, view: &LeaderView) -> Layout<'a> {
        let mut layout = Layout::of(image, view);
        layout.drafts.retain(|draft| draft.is_working(view));
        layout
    }

    /// The present layout, in which only the working partitions of one topic may be changed.
    pub(super) fn of_topic(image: &'a Image, view: &LeaderView, topic: &'a Topic) -> Layout<'a> {
        let drafts = topic.partitions.iter().map(|partition| Draft::of(topic, partition));
        let drafts = drafts.filter(|draft| draft.is_working(view)).collect();
        Layout { image, loads: Loads::of(image, view), drafts }
    }

    /// Moves the replicas off the brokers that are being emptied. A replica with nowhere to go stays; but if its broker
    /// is leaving the cluster, it is dropped, unless it is the last one, or the last sound one.
    pub(crate) fn empty_drained_brokers(&mut self) {
        for &broker in self.image.drained.keys().filter(|broker| self.image.is_being_emptied(**broker)) {
            for draft in self.drafts.iter_mut().filter(|draft| draft.brokers.contains(&broker)) {
                let kept = draft.without(broker);
                if let Some(new) = draft.choose(&self.loads, &kept) {
                    draft.set(draft.replacing(broker, new), &mut self.loads);
                } else if self.image.leaving.contains(&broker)
                    && !kept.is_empty()
                    && !draft.partition.assignment.drops_last_sound(&kept)
                {
                    draft.set(kept, &mut self.loads);
                }
            }
        }
    }

    /// Adds replicas to partitions that have fewer than their replication factor, as far as brokers can take them.
    pub(crate) fn add_missing_replicas(&mut self) {
        for draft in &mut self.drafts {
            while draft.brokers.len() < draft.partition.replication_factor as usize
                && let Some(new) = draft.choose(&self.loads, &draft.brokers)
            {
                draft.set([&draft.brokers[..], &[new]].concat(), &mut self.loads);
            }
        }
    }

    /// Leaves all partitions alone from now on that no step has changed so far.
    pub(crate) fn keep_changed_only(&mut self) {
        self.drafts.retain(|draft| draft.brokers != draft.partition.assignment.brokers());
    }

    /// Spreads all partitions over the racks, and then pursues every goal. Bytes are left out if any size is unknown,
    /// because a broker that has not reported would appear empty.
    pub(crate) fn rebalance(&mut self, sizes_bytes: &BTreeMap<QuorumId, u64>, tolerance_bytes: u64) {
        self.spread_over_racks(|_| true);

        let size_of = |draft: &Draft<'_>| sizes_bytes.get(&draft.partition.quorum).copied();
        let known: Option<Vec<u64>> = self.drafts.iter().map(size_of).collect();
        let sizes = known.as_deref().map(|partitions_bytes| Sizes { partitions_bytes, tolerance_bytes });
        let mut spread = self.to_spread();
        goals::balance(&mut spread, Extent::Cluster, sizes);
        self.adopt(spread.placement());
    }

    /// Spreads the partitions that would not survive the loss of a rack, and could.
    pub(crate) fn thin_out_crowded_racks(&mut self) {
        let racks = Racks::of(self.image);
        self.spread_over_racks(|draft| racks.crowded(&draft.brokers).is_some());
    }

    fn spread_over_racks(&mut self, is_due: impl Fn(&Draft<'_>) -> bool) {
        let racks = BTreeSet::from_iter(self.loads.candidates().map(|(_, load)| load.rack));
        for draft in self.drafts.iter_mut().filter(|draft| is_due(draft)) {
            let mut fullest_first = draft.brokers.clone();
            fullest_first.sort_by_key(|broker| Reverse(self.loads.get(*broker).replicas));
            for old in fullest_first {
                let kept = draft.without(old);
                let beside_old = self.loads.in_rack(self.loads.get(old).rack, &kept);
                let is_better = |rack: usize| self.loads.in_rack(rack, &kept) < beside_old;
                // Choosing examines every broker, which is too slow to do for every replica.
                if beside_old > 0
                    && racks.iter().copied().any(is_better)
                    && let Some(new) = draft.choose(&self.loads, &kept)
                    && is_better(self.loads.get(new).rack)
                {
                    draft.set(draft.replacing(old, new), &mut self.loads);
                }
            }
        }
    }

    /// Evens out the topics of the drafts.
    pub(crate) fn balance(&mut self, extent: Extent) {
        let mut spread = self.to_spread();
        goals::balance(&mut spread, extent, None);
        self.adopt(spread.placement());
    }

    /// The topics with a replica on this broker that are settled and as even as they can be. An uneven topic may be an
    /// operator's choice, and could take many moves to even out.
    pub(crate) fn even_topics_on(mut self, broker: BrokerId, view: &LeaderView) -> BTreeSet<TopicId> {
        let on_broker = self.drafts.iter().filter(|draft| draft.brokers.contains(&broker));
        let mut topics = BTreeSet::from_iter(on_broker.map(|draft| draft.topic.id));
        self.drafts.retain(|draft| topics.contains(&draft.topic.id));

        let mut spread = self.to_spread();
        even_out_topics(&mut spread, Role::Replica, Movable::All);
        even_out_topics(&mut spread, Role::Leader, Movable::All);
        for (draft, brokers) in self.drafts.iter().zip(spread.placement()) {
            if brokers != draft.brokers || !draft.is_settled(view) {
                topics.remove(&draft.topic.id);
            }
        }
        topics
    }

    /// Evens out these topics, even if that moves replicas that could stay.
    pub(crate) fn even_out(&mut self, topics: &BTreeSet<TopicId>) {
        let others = Vec::from_iter(self.drafts.extract_if(.., |draft| !topics.contains(&draft.topic.id)));
        self.balance(Extent::Topics);
        self.drafts.extend(others);
    }

    /// Evens out the only topic of this layout together with its new partitions, and returns their brokers.
    pub(super) fn balance_added(&mut self, topic: &Topic, added: &[Vec<BrokerId>]) -> Vec<Vec<BrokerId>> {
        let mut spread = Spread::new(&self.loads);
        add_topic(&mut spread, topic, &self.drafts);
        // Uneven leaders may be an operator's choice, which adding partitions must not undo.
        let extent = if spread.has_even_leaders(0) { Extent::Leaders } else { Extent::Necessary };
        added.iter().for_each(|brokers| spread.add(brokers, &[], &[]));
        goals::balance(&mut spread, extent, None);

        let mut existing = spread.placement();
        let added = existing.split_off(self.drafts.len());
        self.adopt(existing);
        added
    }

    fn to_spread(&self) -> Spread {
        let mut spread = Spread::new(&self.loads);
        for drafts in self.drafts.chunk_by(|one, next| one.topic.id == next.topic.id) {
            add_topic(&mut spread, drafts[0].topic, drafts);
        }
        spread
    }

    fn adopt(&mut self, placement: Vec<Vec<BrokerId>>) {
        assert_eq!(placement.len(), self.drafts.len(), "each draft was balanced");
        for (draft, brokers) in self.drafts.iter_mut().zip(placement) {
            draft.set(brokers, &mut self.loads);
        }
    }

    /// The moves that lead from the image to this layout.
    pub(crate) fn into_moves(mut self) -> Vec<PlannedMove> {
        self.keep_changed_only();
        let planned = |Draft { topic, partition, brokers, .. }| PlannedMove {
            topic_id: topic.id,
            partition: partition.id.0,
            from: partition.assignment.brokers(),
            to: brokers,
        };
        self.drafts.into_iter().map(planned).collect()
    }
}

/// The topic's partitions that have no draft are fixed.
fn add_topic(spread: &mut Spread, topic: &Topic, drafts: &[Draft<'_>]) {
    spread.begin_topic();
    let mut drafts = drafts.iter().peekable();
    for partition in &topic.partitions {
        let assigned = partition.assignment.brokers();
        match drafts.next_if(|draft| draft.partition.id == partition.id) {
            Some(draft) => spread.add(&draft.brokers, &assigned, &draft.blocked),
            None => spread.add_fixed(&assigned),
        }
    }
}
