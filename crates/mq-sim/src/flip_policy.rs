//! Chooses the bits to flip, so that every entry keeps a good copy.
//!
//! In most runs one replica of a quorum at a time is corrupt, anywhere. Other runs damage all replicas at once, within
//! these rules:
//!
//! - One replica at most is *at risk*: the next start may call it lost, or cost it its producers and queues. All its
//!   entries count as corrupt.
//! - An entry is corrupt in two replicas at most. No move leaves fewer than three, so a good copy stays.
//! - While another replica is corrupt, bits flip only in entries that all replicas have.

use crate::bit_flips::Corruption;
use crate::broker::{Broker, broker_id, broker_index};
use crate::context::SimContext;
use crate::event_queue::BrokerIndex;
use crate::random::Random;
use crate::redundancy::{self, VOTERS_TO_SURVIVE_LOSS};
use crate::sometimes;
use crate::stored_files::Frame;
use mq_model::image::Assignment;
use mq_types::persist::ReplicaHealth;
use mq_types::{QuorumId, ReplicaId};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The other replicas of a quorum, as one replica's faults depend on them.
pub(crate) struct OtherCopies {
    corruptions: Vec<Corruption>,
    /// Every replica that is not at risk has the committed entries up to this index.
    everywhere: u64,
}

impl OtherCopies {
    /// The copies beside `own`. `None`: the quorum is too small to spare anything of `own`, or another replica is
    /// corrupt in a run that damages one at a time.
    pub(crate) fn of(
        brokers: &[Broker],
        (quorum, own): (QuorumId, ReplicaId),
        assignment: &Assignment,
        voters: &BTreeSet<ReplicaId>,
    ) -> Option<OtherCopies> {
        if voters.len() < VOTERS_TO_SURVIVE_LOSS && voters.contains(&own) {
            return None;
        }
        let others = || assignment.ids().filter(|replica| *replica != own);
        let corruptions: Vec<_> = others().map(|replica| corruption(brokers, quorum, replica)).collect();
        if corruptions.iter().all(Corruption::is_none) {
            return Some(OtherCopies { corruptions, everywhere: u64::MAX });
        }
        let stored_commit = |(replica, _): (ReplicaId, &Corruption)| {
            let disk = &brokers[broker_index(replica.broker())].disk;
            disk.bit_flips.stored_commit(disk.mem(), (quorum, replica))
        };
        let safe = others().zip(&corruptions).filter(|(_, corruption)| !corruption.risks_replica);
        let everywhere = safe.map(stored_commit).min()?;
        let has_all_voters = assignment.ids().all(|replica| voters.contains(&replica));
        (brokers[0].config.damages_all_replicas && has_all_voters)
            .then_some(OtherCopies { corruptions, everywhere })
    }

    /// Whether the quorum can do without the replica altogether.
    pub(crate) fn can_spare_replica(&self) -> bool {
        self.corruptions.iter().all(|other| {
            !other.risks_replica && other.entries.iter().all(|indexes| self.can_spare_entries(indexes))
        })
    }

    /// Whether the quorum can do without the replica's copy of these entries.
    fn can_spare_entries(&self, indexes: &RangeInclusive<u64>) -> bool {
        let overlaps = |corrupt: &RangeInclusive<u64>| {
            corrupt.start() <= indexes.end() && indexes.start() <= corrupt.end()
        };
        let lacks = |other: &&Corruption| other.risks_replica || other.entries.iter().any(overlaps);
        *indexes.end() <= self.everywhere && self.corruptions.iter().filter(lacks).count() <= 1
    }
}

/// What is corrupt in a replica. Without healing, no flip is ever made good.
pub(crate) fn corruption(brokers: &[Broker], quorum: QuorumId, replica: ReplicaId) -> Corruption {
    let broker = &brokers[broker_index(replica.broker())];
    let disk = &broker.disk;
    if disk.journal_damage.is_pending() || disk.bit_flips.may_lack_tail(disk.mem(), (quorum, replica)) {
        return Corruption { risks_replica: true, entries: Vec::new() };
    }
    // An install snapshot can bring an incomplete state to a replica without flips.
    let lacks_state = broker.config.heals() && !broker.has_complete_state(quorum);
    if !broker.disk.bit_flips.has(quorum, replica) && !lacks_state {
        return Corruption::default();
    }
    let view = broker.process.as_ref().and_then(|process| process.views.get(&quorum));
    let works = view.is_some_and(|view| {
        view.replica == replica && matches!(view.health, ReplicaHealth::Sound | ReplicaHealth::Damaged)
    });
    match broker.config.heals() && works && !lacks_state {
        true => broker.disk.bit_flips.corruption(broker.disk.mem(), (quorum, replica)),
        false => Corruption { risks_replica: true, entries: Vec::new() },
    }
}

/// Flips bits in a state log of the broker, or in one of its replicas and perhaps in the other replicas of that
/// quorum, or plans damage to its journal. False: no bit may flip now.
pub(crate) fn flip_bits(
    broker: BrokerIndex,
    brokers: &mut [Broker],
    random: &mut Random,
    context: &mut SimContext,
) -> bool {
    let Ok(image) = redundancy::settled_image(brokers, &context.history) else { return false };
    let mem = brokers[broker].disk.mem().clone();
    let has_journal = brokers[broker].disk.journal_damage.copy_journals(&mem);
    if has_journal && random.one_in(3) && redundancy::can_lose_disk(broker, brokers, &context.history) {
        brokers[broker].disk.journal_damage.is_planned = true;
        context.disk_loss.disk_lost();
        context.step(&[104, broker as u64], || format!("b{}: a journal is damaged", broker + 1));
        return true;
    }
    if brokers[broker].config.damages_only_journals {
        return false;
    }
    if random.one_in(8) {
        let has_flipped = brokers[broker].disk.bit_flips.flip_state(&mem, random);
        if has_flipped {
            sometimes!("a bit of a state log flipped");
            context.step(&[103, broker as u64], || format!("b{}: a bit of a state log flips", broker + 1));
        }
        return has_flipped;
    }
    let here: Vec<_> = redundancy::quorums(&image)
        .filter_map(|(quorum, assignment, voters)| {
            Some((quorum, assignment.on(broker_id(broker))?.replica, assignment, voters))
        })
        .collect();
    if here.is_empty() {
        return false;
    }
    let (quorum, own, assignment, voters) = random.pick(&here);
    let hits_all = brokers[broker].config.damages_all_replicas && !random.one_in(4);
    let others = assignment.ids().filter(|replica| hits_all && replica != own);
    let mut flipped_count = 0;
    for replica in [*own].into_iter().chain(others) {
        if let Some(copies) = OtherCopies::of(brokers, (*quorum, replica), assignment, voters) {
            let holder = &mut brokers[broker_index(replica.broker())];
            flipped_count += usize::from(flip_replica(holder, (*quorum, replica), &copies, random, context));
        }
    }
    if flipped_count == assignment.replicas.len() {
        sometimes!("bits flipped in all replicas of a quorum");
    }
    flipped_count > 0
}

fn flip_replica(
    broker: &mut Broker,
    of: (QuorumId, ReplicaId),
    copies: &OtherCopies,
    random: &mut Random,
    context: &mut SimContext,
) -> bool {
    let (mem, flips) = (broker.disk.mem().clone(), &mut broker.disk.bit_flips);
    let may_risk = copies.can_spare_replica();
    let may_flip = |frame: &Frame, risks_replica: bool| match risks_replica {
        true => may_risk,
        false => copies.can_spare_entries(&frame.indexes),
    };
    let what = if may_risk && random.one_in(5) && flips.flip_snapshot(&mem, of, random) {
        "snapshot"
    } else if flips.flip_frames(&mem, of, may_flip, random) {
        "log"
    } else {
        return false;
    };
    let (index, (quorum, replica)) = (broker.index, of);
    context.disk_loss.bits_flipped(quorum);
    context.step(&[102, index as u64, quorum.0, replica.0], || {
        format!("b{}: bits flip in the {what} of q{quorum}: {:?}", index + 1, flips.corruption(&mem, of))
    });
    true
}
