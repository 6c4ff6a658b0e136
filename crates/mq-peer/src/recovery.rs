//! Plans a new cluster from the brokers that are left when a majority is gone for good.
//!
//! The plan follows from the survivors' descriptions alone, so each of them computes the same one, without a network.
//! In each partition the best surviving replica becomes the only voter, and the others its learners. From there the
//! ordinary rules give the votes back, and add replicas when brokers join. The plan itself deletes no records.
//!
//! The best replica may be a lost one. Such a replica becomes the only member, so that `mqctl log repair` may cut it.

use crate::wire::{SurvivingReplica, Survivor};
use mq_controller::Controller;
use mq_model::image::identifiers::{producer_id_after, term_after_recovery};
use mq_model::image::{Assignment, Cut, Image, PartitionInfo, ReplicaInfo, ReportedHealth, Topic};
use mq_model::old_levels::{CUTS, UNIQUE_IDENTIFIERS};
use mq_types::persist::{Membership, RecoveredReplica, ReplicaHealth};
use mq_types::{BrokerId, DirectoryId, Index, Offset, QuorumId, ReplicaId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many producer ids a cluster skips below the level of [`UNIQUE_IDENTIFIERS`], where survivors of older versions must
/// compute the same plan. The surviving metadata may be too old to know all ids that were given out.
const SKIPPED_PRODUCER_IDS_COUNT: i64 = 1 << 40;
/// How far the new metadata's revision lies beyond the survivors' logs. A coordinator assigns nothing by metadata that
/// is older than what an earlier leader has seen, and the brokers that are gone may have had newer metadata.
const SKIPPED_REVISIONS: u64 = 1 << 32;

/// Why the survivors cannot become a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the variants are")]
pub enum PlanError {
    #[error("broker {0} is described twice; give one description of each survivor")]
    Twice(u32),
    #[error("brokers {0} and {1} belong to different clusters")]
    TwoClusters(u32, u32),
    #[error(
        "no survivor has the cluster's metadata; `mqctl log verify` says what is wrong with quorum 0, and `mqctl log dump DIR \
         --records` prints the records for a new cluster"
    )]
    NoMetadata,
}

/// What is left of a partition that has lost its majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The partition, as `topic/number`.
    pub partition: String,
    /// The partition's quorum. That of a coordinator holds groups, and has no offsets.
    pub quorum: QuorumId,
    /// Acknowledged records from this offset on may be gone. `None`: no copy is left, and the partition begins anew.
    pub next_offset: Option<Offset>,
}

/// The new cluster.
#[derive(Clone, Debug)]
pub struct RecoveryPlan {
    /// Its metadata, which replaces the log of quorum 0 up to the image's revision.
    pub image: Image,
    /// The members of each quorum that has survivors, and a term above all that they have seen.
    pub members: BTreeMap<QuorumId, (Term, Membership)>,
    /// The brokers that are given up.
    pub given_up: Vec<BrokerId>,
    /// The partitions that may lack records.
    pub losses: Vec<Loss>,
    /// The partitions that continue from a lost replica once it is repaired, each with the broker of that replica.
    pub to_repair: Vec<(String, BrokerId)>,
    /// The replicas that the new cluster does not use, and whose files may hold data that it lacks.
    pub to_quarantine: BTreeSet<ReplicaId>,
}

/// A replica, and the broker that holds it.
type Held<'a> = (&'a Survivor, &'a SurvivingReplica);

impl Survivor {
    /// Adds a replica that recovery has found on this broker.
    pub fn add(&mut self, found: &RecoveredReplica) {
        // Without the other voters, a coordinator that cannot read an entry after its snapshot is lost until a repair.
        let has_hole = found.producer_replay.has_corrupt_frame;
        let is_lost =
            matches!(found.health, ReplicaHealth::Lost(_)) || (found.quorum.is_coordinator() && has_hole);
        let lacks_snapshot = match found.quorum {
            QuorumId::CONTROLLER => found.snapshot.is_none() || has_hole,
            quorum => {
                quorum.is_coordinator()
                    && found.snapshot.as_ref().is_none_or(|snapshot| snapshot.index > found.last_index)
            }
        };
        if found.quorum == QuorumId::CONTROLLER && !is_lost && !lacks_snapshot {
            self.image =
                Controller::newest_image(found).map(|image| image.encode().into()).unwrap_or_default();
        }
        let voters = found.membership.voters.iter().filter(|_| found.membership.voters_outgoing.is_empty());
        let replica = SurvivingReplica {
            replica: found.replica.0,
            is_lost,
            lacks_snapshot,
            is_damaged: found.health == ReplicaHealth::Damaged,
            term: found.vote.term.0,
            commit: found.commit.0,
            last_index: found.last_index.0,
            next_offset: found.next_offset.0,
            terms: found.term_history.runs().iter().map(|run| (run.first_index.0, run.term.0)).collect(),
            voters: voters.map(|voter| voter.0).collect(),
        };
        self.replicas.insert(found.quorum.0, replica);
    }
}

impl RecoveryPlan {
    /// Plans the cluster of these brokers, in whatever order they are given. It gets the id `cluster_id`.
    ///
    /// # Errors
    /// The descriptions do not belong together, or lack the metadata.
    pub fn new(survivors: &[Survivor], cluster_id: String) -> Result<RecoveryPlan, PlanError> {
        let mut survivors = Vec::from_iter(survivors);
        survivors.sort_by_key(|survivor| survivor.broker);
        for pair in survivors.windows(2) {
            if pair[0].broker == pair[1].broker {
                return Err(PlanError::Twice(pair[0].broker));
            }
            if pair[0].cluster_id != pair[1].cluster_id {
                return Err(PlanError::TwoClusters(pair[0].broker, pair[1].broker));
            }
        }
        let copies = copies_of(&survivors, QuorumId::CONTROLLER);
        let image = best(&copies).and_then(|(survivor, _)| Image::decode(&survivor.image).ok());
        let image = image.filter(|image| !image.cluster_id.is_empty()).ok_or(PlanError::NoMetadata)?;
        let next_producer_id = if image.has(UNIQUE_IDENTIFIERS) {
            producer_id_after(&image, crc32fast::hash(cluster_id.as_bytes()).into())
        } else {
            image.next_producer_id.saturating_add(SKIPPED_PRODUCER_IDS_COUNT)
        };
        let image = Image { cluster_id, next_producer_id, ..image };
        let mut plan = RecoveryPlan {
            image,
            members: BTreeMap::new(),
            given_up: Vec::new(),
            losses: Vec::new(),
            to_repair: Vec::new(),
            to_quarantine: BTreeSet::new(),
        };
        plan.keep_brokers(&survivors);
        plan.assign_controller(&copies);
        let mut topics = Vec::from_iter(plan.image.topics.values().cloned());
        let mut coordinators = plan.image.coordinators_topic.take();
        for topic in topics.iter_mut().chain(&mut coordinators).map(Arc::make_mut) {
            for partition in &mut topic.partitions {
                let name = format!("{}/{}", topic.name, partition.id);
                let new = plan.assign_partition(&survivors, partition.quorum, name);
                let old = std::mem::replace(&mut partition.assignment, new);
                plan.raise_term(&survivors, partition, &old);
            }
        }
        (plan.image.topics, plan.image.coordinators_topic) = (topics.into_iter().collect(), coordinators);
        plan.give_up_unknown_coordinators(&survivors);
        plan.record_cuts(&survivors);
        // The store may have objects of topics and backups that this metadata has forgotten.
        Arc::make_mut(&mut plan.image.catalog).needs_claim = plan.image.catalog.is_open();
        assert_eq!(plan.image.check(), Ok(()), "the planned image is sound");
        Ok(plan)
    }

    fn keep_brokers(&mut self, survivors: &[&Survivor]) {
        let image = &mut self.image;
        let kept: BTreeSet<BrokerId> = survivors.iter().map(|survivor| BrokerId(survivor.broker)).collect();
        self.given_up = image.brokers.keys().copied().filter(|broker| !kept.contains(broker)).collect();
        image.brokers.retain(|broker, _| kept.contains(broker));
        (image.drained, image.leaving, image.unbalanced, image.removed_directories) = Default::default();
        image.replicas_to_delete.remove(&QuorumId::CONTROLLER);
        image.replicas_to_delete.retain(|_, replicas| {
            replicas.retain(|replica| kept.contains(&replica.broker()));
            !replicas.is_empty()
        });
        // A survivor may have replicas that the surviving metadata is too old to know. Their ids stay used.
        for (quorum, held) in survivors.iter().flat_map(|survivor| &survivor.replicas) {
            let replica = ReplicaId(held.replica);
            let next = image.next_allocation.entry(replica.broker()).or_insert(Image::FIRST_ALLOCATION);
            *next = (*next).max(replica.allocation() + 1);
            image.next_quorum = image.next_quorum.max(quorum + 1);
        }
    }

    /// All survivors get the same log, so all can vote. One whose replica is lost joins again by itself.
    fn assign_controller(&mut self, copies: &[Held<'_>]) {
        let replicas: Vec<ReplicaInfo> =
            copies.iter().filter(|(_, held)| !held.is_lost).map(accepted).collect();
        let conf_index = Index(
            copies.iter().map(|(_, held)| held.last_index).max().unwrap_or_default() + SKIPPED_REVISIONS,
        );
        let voters = replicas.iter().map(|info| info.replica).collect();
        let membership = Membership { conf_index, voters, ..Membership::default() };
        self.members.insert(QuorumId::CONTROLLER, (next_term(copies), membership));
        self.image.controller_assignment = Assignment { replicas, ..Assignment::default() };
        self.image.revision = conf_index;
    }

    fn assign_partition(
        &mut self,
        survivors: &[&Survivor],
        quorum: QuorumId,
        partition: String,
    ) -> Assignment {
        let mut copies = copies_of(survivors, quorum);
        self.image.replicas_to_delete.remove(&quorum);
        let Some((holder, best)) = longest(&copies) else {
            self.losses.push(Loss { partition, quorum, next_offset: None });
            self.to_quarantine.extend(ids(&copies));
            return self.begin_anew(BrokerId(survivors[quorum.0 as usize % survivors.len()].broker));
        };
        let term = next_term(&copies);

        if best.is_lost {
            self.to_repair.push((partition.clone(), BrokerId(holder.broker)));
        }
        if best.is_lost || !has_majority(best, &copies) {
            self.losses.push(Loss { partition, quorum, next_offset: Some(Offset(best.next_offset)) });
            // As a learner, a lost replica would be replaced, and the records beyond its damage deleted.
            let unused = copies
                .extract_if(.., |(_, held)| held.replica != best.replica && (held.is_lost || best.is_lost));
            self.to_quarantine.extend(unused.map(|(_, held)| ReplicaId(held.replica)));
        }

        copies.sort_by_key(|(_, held)| held.replica != best.replica);
        let (conf_index, voters, learners) = (Index(best.last_index), ids(&copies[..1]), ids(&copies[1..]));
        let membership = Membership { conf_index, voters, learners, ..Membership::default() };
        self.members.insert(quorum, (term, membership));
        Assignment { replicas: copies.iter().map(accepted).collect(), ..Assignment::default() }
    }

    /// The brokers that are gone may have led in later terms, and clients have those as leader epochs and fencing tokens.
    fn raise_term(&mut self, survivors: &[&Survivor], partition: &mut PartitionInfo, old: &Assignment) {
        if !self.image.has(UNIQUE_IDENTIFIERS) {
            return;
        }
        let seen = next_term(&copies_of(survivors, partition.quorum));
        let base_term = term_after_recovery(seen.max(old.known_term()));
        partition.assignment.base_term = base_term;
        partition.assignment.inherited_end = old.inherited_end;
        if let Some((term, _)) = self.members.get_mut(&partition.quorum) {
            *term = base_term;
        }
    }

    /// Coordinators that the surviving metadata is too old to know will be created again, with the same quorum ids. The
    /// old replicas would be in the way of the new ones.
    fn give_up_unknown_coordinators(&mut self, survivors: &[&Survivor]) {
        for (number, quorum) in QuorumId::COORDINATORS.map(QuorumId).enumerate() {
            let copies = copies_of(survivors, quorum);
            if !copies.is_empty() && self.image.assignment(quorum).is_none() {
                let partition = format!("{}/{number}", Topic::COORDINATORS_NAME);
                self.losses.push(Loss { partition, quorum, next_offset: None });
                self.to_quarantine.extend(ids(&copies));
            }
        }
    }

    /// Lets the coordinators move their groups back to where the logs end. Logs without a known loss count too: the
    /// survivors may be copies, of which that of a coordinator was taken last.
    fn record_cuts(&mut self, survivors: &[&Survivor]) {
        if self.moves_groups_back() {
            let end_of =
                |quorum| longest(&copies_of(survivors, quorum)).map_or(0, |(_, held)| held.next_offset);
            let quorums = self.image.partitions().map(|(_, partition)| partition.quorum);
            let cuts = Vec::from_iter(quorums.map(|quorum| Cut::new(quorum, Offset(end_of(quorum)))));
            self.image.record_cuts(&cuts, self.image.revision);
        }
    }

    /// Whether groups that have committed lost records go back by themselves. Otherwise an operator must seek them.
    pub fn moves_groups_back(&self) -> bool {
        self.image.has(CUTS)
    }

    fn begin_anew(&mut self, broker: BrokerId) -> Assignment {
        let next = self.image.next_allocation.entry(broker).or_insert(Image::FIRST_ALLOCATION);
        let (replica, health) = (ReplicaId::new(broker, *next), ReportedHealth::Sound);
        *next += 1;
        let replicas = vec![ReplicaInfo { replica, accepted_directory: None, begins_empty: false, health }];
        Assignment { replicas, ..Assignment::default() }
    }
}

fn ids(copies: &[Held<'_>]) -> Vec<ReplicaId> {
    copies.iter().map(|(_, held)| ReplicaId(held.replica)).collect()
}

fn copies_of<'a>(survivors: &[&'a Survivor], quorum: QuorumId) -> Vec<Held<'a>> {
    survivors.iter().filter_map(|survivor| Some((*survivor, survivor.replicas.get(&quorum.0)?))).collect()
}

/// Whether a majority of the voters that this replica knows survives, and has forgotten nothing.
fn has_majority(replica: &SurvivingReplica, copies: &[Held<'_>]) -> bool {
    let votes = copies.iter().filter(|(_, held)| !held.is_lost && replica.voters.contains(&held.replica));
    votes.count() * 2 > replica.voters.len()
}

/// The [`best`] replica, unless a lost one continues its log with records that may have been acknowledged.
fn longest<'a>(copies: &[Held<'a>]) -> Option<Held<'a>> {
    let (holder, elected) = best(copies)?;
    let end = |held: &SurvivingReplica| (term_at(held, held.last_index), held.last_index);
    let has_more = |(_, held): &Held<'_>| {
        let agrees =
            term_at(held, elected.commit).is_none_or(|term| Some(term) == term_at(elected, elected.commit));
        let is_longer = end(held) > end(elected) && held.next_offset > elected.next_offset;
        let may_be_acknowledged = held.commit > elected.last_index || !has_majority(elected, copies);
        held.is_lost && agrees && is_longer && may_be_acknowledged
    };
    best(&Vec::from_iter(copies.iter().copied().filter(has_more))).or(Some((holder, elected)))
}

/// The replica that would win an election among the survivors. A lost one counts only if there is no other, and stays
/// readable until it is repaired.
fn best<'a>(copies: &[Held<'a>]) -> Option<Held<'a>> {
    let candidates = copies
        .iter()
        .copied()
        .filter(|(_, held)| !held.lacks_snapshot && (held.is_lost || held.last_index > 0));
    let (_, surest) = candidates.clone().max_by_key(|(_, held)| (!held.is_lost, held.commit))?;
    // Without a majority, the log with the newest term may lack an entry that another survivor knows to be committed.
    let has_committed = |held: &SurvivingReplica| {
        let is_same = |term| Some(term) == term_at(surest, surest.commit);
        held.last_index >= surest.commit && term_at(held, surest.commit).is_none_or(is_same)
    };
    candidates.max_by_key(|(_, held)| {
        (
            !held.is_lost,
            has_committed(held),
            term_at(held, held.last_index),
            held.last_index,
            !held.is_damaged,
        )
    })
}

/// `None`: the entry is trimmed.
fn term_at(held: &SurvivingReplica, index: u64) -> Option<u64> {
    held.terms.range(..=index).next_back().map(|(_, term)| *term)
}

fn next_term(copies: &[Held<'_>]) -> Term {
    Term(copies.iter().map(|(_, held)| held.term).max().unwrap_or_default() + 1)
}

/// A broker reports again if its replica is damaged or lost.
fn accepted((survivor, held): &Held<'_>) -> ReplicaInfo {
    ReplicaInfo {
        replica: ReplicaId(held.replica),
        accepted_directory: DirectoryId::from_slice(&survivor.directory),
        begins_empty: true,
        health: ReportedHealth::Sound,
    }
}
