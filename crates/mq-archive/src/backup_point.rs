//! Finds a consistent end of all partitions. Each step ends everywhere before the next begins:
//!
//! 1. Partitions note their queues.
//! 2. Coordinators hold back commits, and the markers of those that are decided are written.
//! 3. Coordinators save their groups, and then the controller confirms its image. Partitions that are new in it take step 1.
//! 4. Partitions confirm their ends.
//! 5. Coordinators go on, and confirm that no commit has passed.
//!
//! So all positions are older than all ends: work may be repeated, and is never skipped. And no transaction is committed
//! between two of these moments, so each is wholly in or out, with its offsets.

use crate::backup::Roster;
use crate::cluster::{CALLS_COUNT_MAX, each};
use crate::error::cause_of;
use crate::{ArchiveError, Cluster};
use mq_model::api::{self, Error};
use mq_model::archive::CutAt;
use mq_model::controller::ArchiveAction;
use mq_model::groups::{Action, HeldCommits, HoldCommits, SavedGroup, SavedGroups};
use mq_model::image::{BackupId, Image};
use mq_types::{Backoff, QuorumId, Term, planted};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// For how long a commit waits at most, in ms. After every second failure that doubles, so that a cluster which needs longer
/// still gets its backups.
const HOLD_BACKOFF: Backoff = Backoff { first_ms: 500, max_ms: 4_000 };

/// How often step 3 finds new partitions before the attempt is given up.
const IMAGES_COUNT_MAX: usize = 8;

/// The moment that a backup shows.
pub(crate) struct BackupPoint {
    pub(crate) image: Arc<Image>,
    pub(crate) groups: Vec<SavedGroup>,
    pub(crate) ends: BTreeMap<QuorumId, CutAt>,
}

/// The term in which each coordinator has held or released its commits.
type Terms = BTreeMap<QuorumId, Term>;

/// The partitions whose records a backup has.
pub(crate) fn backed_up(image: &Image) -> Vec<QuorumId> {
    let topics = image.topics.values().filter(|topic| image.is_backed_up(topic));
    topics.flat_map(|topic| &topic.partitions).map(|partition| partition.quorum).collect()
}

/// The revision of the hand-over, if the attempt under way is at its last backup. Leaders with older metadata are fenced.
pub(crate) fn fenced_revision(image: &Image) -> Option<u64> {
    let hand_over = image.catalog.hand_over.as_ref()?;
    let is_last = !hand_over.backup_name.is_empty() && hand_over.backup_name == image.catalog.attempt.name;
    is_last.then_some(hand_over.revision)
}

pub(crate) async fn find(
    cluster: &dyn Cluster,
    roster: &Roster<'_>,
    backup: BackupId,
    failures_count: u32,
) -> Result<BackupPoint, ArchiveError> {
    let image = cluster.image();
    let steps = Steps { cluster, roster, backup, coordinators: image.coordinators().collect() };
    steps.note(backed_up(&image)).await?;

    let began_ms = cluster.now().monotonic_ms;
    let hold_ms_max = HOLD_BACKOFF.nth_ms(failures_count / 2);
    let held = steps.while_held(&image, hold_ms_max).await;
    let released = steps.release().await;
    let hold_ms = cluster.now().monotonic_ms - began_ms;

    let (point, mut held_terms) = held?;
    let released_terms = released?;
    held_terms.retain(|quorum, _| !roster.is_left_out(*quorum));
    if released_terms != held_terms || steps.are_coordinators_new().await? {
        return Err(ArchiveError::Overtaken { what: "a coordinator has changed during the backup" });
    }
    cluster.report(&mut |status| status.hold_ms = hold_ms);
    Ok(point)
}

struct Steps<'a> {
    cluster: &'a dyn Cluster,
    roster: &'a Roster<'a>,
    backup: BackupId,
    coordinators: Vec<QuorumId>,
}

impl Steps<'_> {
    async fn note(&self, quorums: Vec<QuorumId>) -> Result<(), ArchiveError> {
        self.roster.each(quorums, |quorum| self.cluster.leader(quorum).note(self.backup)).await.map(drop)
    }

    /// Steps 2 to 4.
    async fn while_held(&self, noted: &Image, hold_ms: u64) -> Result<(BackupPoint, Terms), ArchiveError> {
        let terms = self.hold_all(noted, hold_ms).await?;
        let groups = self.save_all_groups().await?;
        let image = self.confirm_image(noted).await?;

        let confirm = |quorum| self.cluster.leader(quorum).confirm_end(self.backup);
        let ends = self.roster.each(backed_up(&image), confirm).await?;
        let ends = ends.into_iter().filter_map(|(quorum, end)| Some((quorum, end?))).collect();
        Ok((BackupPoint { image, groups, ends }, terms))
    }

    async fn hold_all(&self, image: &Image, hold_ms: u64) -> Result<Terms, ArchiveError> {
        let terms =
            self.roster.each(self.coordinators.clone(), |quorum| self.hold(quorum, image, hold_ms)).await?;
        Ok(terms.into_iter().collect())
    }

    async fn hold(&self, coordinator: QuorumId, image: &Image, hold_ms: u64) -> Result<Term, ArchiveError> {
        let fenced_revision = fenced_revision(image).unwrap_or(0);
        let hold = Action::Hold(HoldCommits { backup: self.backup.number, hold_ms, fenced_revision });
        let HeldCommits { term, endings } = self.cluster.ask_coordinator(coordinator, hold.on("")).await?;
        if planted!("cut_before_markers") {
            return Ok(Term(term));
        }

        let mut markers = Vec::new();
        for ending in endings {
            let marker = ending.marker;
            for quorum in ending.quorums {
                markers.push(api::Request::Mark { quorum: QuorumId(quorum), marker });
            }
            for group in ending.groups {
                let quorum = image.coordinator_of(&group).ok_or(Error::MISROUTED)?;
                let request = Action::Mark(marker).on(&group);
                markers.push(api::Request::Group { quorum, charged_to: String::new(), request });
            }
        }
        markers.retain(|request| !self.roster.is_left_out(request.quorum()));
        each(markers, CALLS_COUNT_MAX, |request| self.mark(request)).await?;
        Ok(Term(term))
    }

    async fn mark(&self, request: api::Request) -> Result<(), ArchiveError> {
        let quorum = request.quorum();
        match self.cluster.call(request).await {
            Ok(_) => Ok(()),
            Err(error) => self.roster.fail(self.cluster.failed(quorum, cause_of(error))),
        }
    }

    async fn save_all_groups(&self) -> Result<Vec<SavedGroup>, ArchiveError> {
        let of_each = self.roster.each(self.coordinators.clone(), |quorum| self.save_groups(quorum)).await?;
        Ok(of_each.into_iter().flat_map(|(_, groups)| groups).collect())
    }

    async fn save_groups(&self, coordinator: QuorumId) -> Result<Vec<SavedGroup>, ArchiveError> {
        let mut all = Vec::<SavedGroup>::new();
        loop {
            let after = all.last().map_or("", |last| &last.name);
            let SavedGroups { groups } =
                self.cluster.ask_coordinator(coordinator, Action::SaveGroups(()).on(after)).await?;
            if groups.is_empty() {
                return Ok(all);
            }
            all.extend(groups);
        }
    }

    /// An image that is newer than all positions, and so has every topic to which finished work was written.
    async fn confirm_image(&self, noted: &Image) -> Result<Arc<Image>, ArchiveError> {
        let mut noted = BTreeSet::from_iter(backed_up(noted));
        for _ in 0..IMAGES_COUNT_MAX {
            let image = self.cluster.change(ArchiveAction::Confirm(())).await?;
            let mut new = backed_up(&image);
            new.retain(|quorum| noted.insert(*quorum));
            if new.is_empty() {
                return Ok(image);
            }
            self.note(new).await?;
        }
        Err(ArchiveError::Overtaken { what: "topics are created faster than the backup can follow" })
    }

    async fn release(&self) -> Result<Terms, ArchiveError> {
        let release =
            |quorum| self.cluster.ask_coordinator::<u64>(quorum, Action::Release(self.backup.number).on(""));
        let terms = self.roster.each(self.coordinators.clone(), release).await?;
        Ok(terms.into_iter().map(|(quorum, term)| (quorum, Term(term))).collect())
    }

    /// Coordinators that were created during the attempt have held back nothing.
    async fn are_coordinators_new(&self) -> Result<bool, ArchiveError> {
        if !self.coordinators.is_empty() {
            return Ok(false);
        }
        Ok(self.cluster.change(ArchiveAction::Confirm(())).await?.coordinators_topic.is_some())
    }
}
