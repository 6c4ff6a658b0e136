//! Plans moves of existing partitions: off drained brokers, up to their replication factor, and towards even loads.
//!
//! The steps change a draft of the cluster's layout. The moves are the difference between the draft and the image, so
//! a partition moves once, however many steps have changed it.

use super::racks::Racks;
use super::{LeaderView, Load, Loads};
use crate::command::PlannedMove;
use mq_model::image::{Image, PartitionInfo, Topic};
use mq_types::BrokerId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A draft of where all partitions should be.
pub(crate) struct Layout<'a> {
    image: &'a Image,
    pub(crate) loads: Loads<'a>,
    /// The partitions that the steps may change.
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

impl Draft<'_> {
    fn without(&self, broker: BrokerId) -> Vec<BrokerId> {
        self.brokers.iter().copied().filter(|other| *other != broker).collect()
    }

    fn replacing(&self, old: BrokerId, new: BrokerId) -> Vec<BrokerId> {
        self.brokers.iter().map(|broker| if *broker == old { new } else { *broker }).collect()
    }

    /// The best broker for one more replica beside those on `kept`.
    fn choose(&self, loads: &Loads<'_>, kept: &[BrokerId]) -> Option<BrokerId> {
        loads.choose(kept, &self.blocked, self.partition.quorum.0)
    }

    fn set(&mut self, brokers: Vec<BrokerId>, loads: &mut Loads<'_>) {
        loads.subtract(&self.brokers);
        loads.add(&brokers);
        self.brokers = brokers;
    }
}

impl<'a> Layout<'a> {
    /// The present layout, in which all partitions may be changed.
    pub(crate) fn of(image: &'a Image, view: &LeaderView) -> Layout<'a> {
        let drafts = image.partitions().map(|(topic, partition)| {
            let assignment = &partition.assignment;
            Draft { topic, partition, brokers: assignment.brokers(), blocked: assignment.blocked_brokers() }
        });
        Layout { image, loads: Loads::of(image, view), drafts: drafts.collect() }
    }

    /// The present layout, in which only partitions are changed that can have a leader to carry the move out.
    pub(crate) fn of_working(image: &'a Image, view: &LeaderView) -> Layout<'a> {
        let mut layout = Layout::of(image, view);
        layout.drafts.retain(|draft| {
            let assignment = &draft.partition.assignment;
            assignment.can_elect_leader() && assignment.has_majority_without(&view.silent)
        });
        layout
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

    /// Spreads replicas over racks and healthy brokers, and then the preferred leaders.
    pub(crate) fn rebalance(&mut self) {
        self.spread_over_racks(|_| true);
        self.even_out(
            |load| load.replicas,
            |loads, draft, from, to| {
                if !draft.brokers.contains(&from)
                    || draft.brokers.contains(&to)
                    || draft.blocked.contains(&to)
                {
                    return None;
                }
                let kept = draft.without(from);
                (loads.in_rack_of(to, &kept) <= loads.in_rack_of(from, &kept))
                    .then(|| draft.replacing(from, to))
            },
        );
        self.spread_leaders();
    }

    /// Spreads the partitions that would not survive the loss of a rack, and could.
    pub(crate) fn thin_out_crowded_racks(&mut self) {
        let racks = Racks::of(self.image);
        self.spread_over_racks(|draft| racks.crowded(&draft.brokers).is_some());
    }

    fn spread_over_racks(&mut self, is_due: impl Fn(&Draft<'_>) -> bool) {
        for draft in self.drafts.iter_mut().filter(|draft| is_due(draft)) {
            let mut fullest_first = draft.brokers.clone();
            fullest_first.sort_by_key(|broker| Reverse(self.loads.get(*broker).replicas));
            for old in fullest_first {
                let kept = draft.without(old);
                if let Some(new) = draft.choose(&self.loads, &kept)
                    && self.loads.in_rack_of(new, &kept) < self.loads.in_rack_of(old, &kept)
                {
                    draft.set(draft.replacing(old, new), &mut self.loads);
                }
            }
        }
    }

    /// Changes preferred leaders, which copies no data.
    pub(crate) fn spread_leaders(&mut self) {
        self.even_out(
            |load| load.preferred_leaders,
            |_, draft, from, to| {
                let can_shift = draft.brokers[0] == from && draft.brokers.contains(&to);
                can_shift.then(|| [vec![to], draft.without(to)].concat())
            },
        );
    }

    /// Shifts load between healthy brokers, always over the widest gap that can be narrowed, so that few shifts are
    /// needed. `shift` gives a partition's brokers after one unit has gone from one broker to another, if it can.
    fn even_out(
        &mut self,
        count: fn(Load<'_>) -> usize,
        shift: fn(&Loads<'_>, &Draft<'_>, BrokerId, BrokerId) -> Option<Vec<BrokerId>>,
    ) {
        let (healthy, Layout { loads, drafts, .. }) = (self.loads.healthy(), self);
        // Each shift lowers the sum of the squares of the counts, so the passes end.
        let mut has_shifted = true;
        while std::mem::take(&mut has_shifted) {
            // In one pass, each pair of brokers looks at each partition once.
            let pairs = healthy.iter().flat_map(|from| healthy.iter().map(move |to| (*from, *to)));
            let mut unseen: BTreeMap<_, _> = pairs.map(|pair| (pair, 0..drafts.len())).collect();
            loop {
                let gap = |&(from, to): &_| count(loads.get(from)).saturating_sub(count(loads.get(to)));
                let open = unseen.iter_mut().filter(|(pair, rest)| rest.start < rest.end && gap(pair) >= 2);
                let Some((&(from, to), rest)) = open.max_by_key(|(pair, _)| gap(pair)) else { break };
                if let Some((at, brokers)) =
                    rest.find_map(|at| Some((at, shift(loads, &drafts[at], from, to)?)))
                {
                    drafts[at].set(brokers, loads);
                    has_shifted = true;
                }
            }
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
