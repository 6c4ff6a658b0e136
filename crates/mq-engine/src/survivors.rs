//! Decides from the replicas' own views whether a partition has lost its majority, and what is left of it.

use crate::{LogEnd, PartitionView};
use mq_model::controller::RecoverPartition;
use mq_model::image::{Image, PartitionInfo, ReplicaInfo, ReportedHealth};
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Offset, ReplicaId};
use std::collections::BTreeMap;

/// Why a partition needs no recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HasMajority {
    /// A voter knows a leader.
    #[error(
        "the partition has a leader, on broker {0}; if that broker has just stopped, try again in a few seconds"
    )]
    Leader(BrokerId),
    /// Enough voters answer to elect one.
    #[error("{answering} of the partition's {voters} voters answer, which is enough to elect a leader")]
    Voters {
        /// The voters that answer and are not lost.
        answering: usize,
        /// All voters.
        voters: usize,
    },
}

/// Why a replica is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GivenUp {
    /// Its broker does not answer.
    Silent,
    /// It is lost.
    Lost {
        /// The records before this offset can still be read from its files.
        high_watermark: Offset,
    },
    /// It works, and has no more than the survivor.
    Shorter,
}

/// What a recovery would make of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivors {
    /// The request to the controller.
    pub request: RecoverPartition,
    /// The end of the log that stays; 0 if none does.
    pub next_offset: Offset,
    /// Whether the survivor is itself lost.
    pub is_lost: bool,
    /// Whether the survivor takes records only after `mqctl log repair` has cut its log.
    pub needs_repair: bool,
    /// All other replicas.
    pub given_up: Vec<(ReplicaId, GivenUp)>,
}

/// The brokers that have answered, each with its view of the partition if it has one.
pub type Answers<'view> = BTreeMap<BrokerId, Option<&'view PartitionView>>;

impl Survivors {
    /// Chooses the replica with the longest log. The readable part of a lost replica counts too.
    ///
    /// # Errors
    /// The partition has a leader, or can elect one.
    pub fn choose(
        image: &Image,
        partition: &PartitionInfo,
        answers: &Answers<'_>,
    ) -> Result<Survivors, HasMajority> {
        let assignment = &partition.assignment;
        let listed = || assignment.replicas.iter().chain(&assignment.removing);
        let view_of =
            |id: ReplicaId| answers.get(&id.broker()).copied().flatten().filter(|view| view.replica == id);
        let fate = |info: &ReplicaInfo| {
            fate(image, info, answers.contains_key(&info.replica.broker()), view_of(info.replica))
        };
        let working = Vec::from_iter(listed().filter(|info| fate(info) == GivenUp::Shorter));
        let views = Vec::from_iter(working.iter().filter_map(|info| view_of(info.replica)));
        if let Some(leader) = views.iter().filter(|view| view.log_end.is_none()).find_map(|view| view.leader)
        {
            return Err(HasMajority::Leader(leader.broker()));
        }
        let best = longest(&views);
        let voters = match best {
            Some((view, _)) => Vec::from_iter(view.voters()),
            None => Vec::from_iter(assignment.ids()),
        };
        // A replica that was added empty has no vote until it has a log.
        let can_vote =
            |info: &ReplicaInfo| voters.contains(&info.replica) && (best.is_some() || !info.begins_empty);
        let answering = working.iter().filter(|info| can_vote(info)).count();
        if answering * 2 > voters.len() {
            return Err(HasMajority::Voters { answering, voters: voters.len() });
        }

        let is_candidate = |view: &&PartitionView| is_lost(view) && view.log_end.is_some();
        let lost = listed().filter_map(|info| view_of(info.replica)).filter(is_candidate);
        let best = least_loss(partition, &Vec::from_iter(views.iter().copied().chain(lost)));
        let survivor = best.map(|(view, _)| view.replica);
        let silent = assignment.ids().map(ReplicaId::broker).filter(|broker| !answers.contains_key(broker));
        let request = RecoverPartition {
            quorum: partition.quorum.0,
            replicas: assignment.ids().map(|id| id.0).collect(),
            survivor: survivor.map(|id| id.0),
            broker: 0,
            seen_term: answers.values().flatten().map(|view| view.term.0).max().unwrap_or_default(),
            cut_offset: best.map_or(0, |(view, _)| view.high_watermark.0),
            silent: silent.map(|broker| broker.0).collect(),
        };
        let given_up = listed().filter(|info| Some(info.replica) != survivor);
        Ok(Survivors {
            request,
            next_offset: best.map_or(Offset(0), |(_, end)| end.next_offset),
            is_lost: best.is_some_and(|(view, _)| is_lost(view)),
            needs_repair: best.is_some_and(|(view, _)| needs_repair(view)),
            given_up: given_up.map(|info| (info.replica, fate(info))).collect(),
        })
    }

    /// Gives up the survivor too, if no replica works: an operator may prefer an empty partition to a repair.
    pub fn give_up_if_all_lost(&mut self) {
        if !self.is_lost || self.given_up.iter().any(|(_, why)| *why == GivenUp::Shorter) {
            return;
        }
        let survivor = self.request.survivor.take().expect("a survivor is lost");
        self.given_up.push((ReplicaId(survivor), GivenUp::Lost { high_watermark: self.next_offset }));
        self.request.cut_offset = 0;
        self.next_offset = Offset(0);
        self.is_lost = false;
        self.needs_repair = false;
    }

    /// Whether a lost replica is given up that has more committed records than are kept.
    pub fn abandons_records(&self) -> bool {
        let has_more =
            |why| matches!(why, GivenUp::Lost { high_watermark } if high_watermark > self.next_offset);
        self.given_up.iter().any(|(_, why)| has_more(*why))
    }
}

/// Why a replica would be given up if it were not the survivor.
fn fate(image: &Image, info: &ReplicaInfo, has_answered: bool, view: Option<&PartitionView>) -> GivenUp {
    let directory = image.brokers.get(&info.replica.broker()).map(|broker| broker.directory);
    let is_lost = match view {
        Some(view) => is_lost(view),
        None => info.health == ReportedHealth::Lost,
    };
    if !has_answered {
        GivenUp::Silent
    } else if is_lost || info.accepted_directory.is_some_and(|accepted| Some(accepted) != directory) {
        GivenUp::Lost { high_watermark: view.map_or(Offset(0), |view| view.high_watermark) }
    } else {
        GivenUp::Shorter
    }
}

fn is_lost(view: &PartitionView) -> bool {
    matches!(view.health, ReplicaHealth::Lost(_))
}

/// A replica that has lost only its tail is still a Raft member, and takes over like a sound one.
fn needs_repair(view: &PartitionView) -> bool {
    is_lost(view) && view.members.is_empty()
}

/// The longest log. A repair costs a restart, so a replica that needs one must have more records than all others.
fn least_loss<'view>(
    partition: &PartitionInfo,
    views: &[&'view PartitionView],
) -> Option<(&'view PartitionView, LogEnd)> {
    let ready = longest(&Vec::from_iter(views.iter().copied().filter(|view| !needs_repair(view))));
    let (view, end) = longest(views)?;
    let has_more = if partition.quorum.is_coordinator() {
        ready.is_none_or(|(_, ready_end)| end > ready_end)
    } else {
        end.next_offset > ready.map_or(view.log_start, |(_, ready_end)| ready_end.next_offset)
    };
    if has_more { Some((view, end)) } else { ready }
}

/// Without a majority, the log with the newest term may lack records that another replica knows to be committed.
fn longest<'view>(views: &[&'view PartitionView]) -> Option<(&'view PartitionView, LogEnd)> {
    let committed = views.iter().map(|view| view.high_watermark).max()?;
    let with_log = views.iter().filter(|view| is_lost(view) || !view.members.is_empty());
    with_log
        .filter_map(|view| Some((*view, view.log_end?)))
        .max_by_key(|(view, end)| (end.next_offset >= committed, *end, view.health == ReplicaHealth::Sound))
}
