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

use crate::cluster::{CALLS_COUNT_MAX, each};
use crate::{ArchiveError, Cluster};
use futures::future::{join_all, try_join};
use mq_engine::api::{self, Error};
use mq_engine::archive::{CutAt, Reply, Request};
use mq_engine::controller::{ArchiveAction, Image};
use mq_engine::groups::{Action, HeldCommits, HoldCommits, SavedGroup, SavedGroups};
use mq_types::{QuorumId, planted};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// For how long a commit waits at most, in ms. After every second failure that doubles, so that a cluster which needs longer
/// still gets its backups.
const HOLD_MS: u64 = 500;
const HOLD_DOUBLINGS_MAX: u32 = 3;

/// How often step 3 finds new partitions before the attempt is given up.
const IMAGES_COUNT_MAX: usize = 8;

pub(crate) struct Cut {
    pub(crate) image: Arc<Image>,
    pub(crate) groups: Vec<SavedGroup>,
    pub(crate) ends: BTreeMap<QuorumId, CutAt>,
}

/// The partitions whose records a backup has.
pub(crate) fn backed_up(image: &Image) -> Vec<QuorumId> {
    image
        .topics
        .values()
        .filter(|topic| image.is_backed_up(topic))
        .flat_map(|topic| &topic.partitions)
        .map(|it| it.quorum)
        .collect()
}

pub(crate) async fn find(
    cluster: &dyn Cluster,
    backup: u64,
    failures_count: u32,
) -> Result<Cut, ArchiveError> {
    let image = cluster.image();
    let steps = Steps { cluster, backup, coordinators: image.coordinators().collect() };
    steps.note(backed_up(&image)).await?;
    let began_ms = cluster.now().monotonic_ms;
    let held = steps.while_held(&image, HOLD_MS << (failures_count / 2).min(HOLD_DOUBLINGS_MAX)).await;
    let release = |quorum: QuorumId| async move {
        Ok((quorum, cluster.ask_coordinator(quorum, Action::Release(backup).on("")).await?))
    };
    let released = join_all(steps.coordinators.clone().into_iter().map(release)).await;
    let hold_ms = cluster.now().monotonic_ms - began_ms;
    let ((cut, terms), released) =
        (held?, released.into_iter().collect::<Result<BTreeMap<_, u64>, ArchiveError>>()?);
    let are_new =
        terms.is_empty() && cluster.change(ArchiveAction::Confirm(())).await?.coordinators_topic.is_some();
    if released != terms || are_new {
        return Err(ArchiveError::Unavailable("a coordinator has changed during the backup".to_owned()));
    }
    cluster.report(&mut |status| status.hold_ms = hold_ms);
    Ok(cut)
}

struct Steps<'a> {
    cluster: &'a dyn Cluster,
    backup: u64,
    coordinators: Vec<QuorumId>,
}

impl Steps<'_> {
    /// Steps 2 to 4. Also returns the terms of the coordinators.
    async fn while_held(
        &self,
        noted: &Image,
        hold_ms: u64,
    ) -> Result<(Cut, BTreeMap<QuorumId, u64>), ArchiveError> {
        let (terms, mut groups) = match planted!("groups_saved_before_commits_are_held") {
            true => try_join(self.hold(noted, hold_ms), self.save_groups()).await?,
            false => (self.hold(noted, hold_ms).await?, self.save_groups().await?),
        };
        let image = self.confirm_image(noted).await?;
        let ends = each(backed_up(&image), CALLS_COUNT_MAX, |quorum| async move {
            match self.cluster.ask(quorum, Request::Cut(self.backup)).await? {
                Some(Reply::Cut(end)) => Ok(Some((quorum, end))),
                Some(_) => {
                    Err(ArchiveError::Unavailable("a leader has changed during the backup".to_owned()))
                }
                None => Ok(None),
            }
        });
        let ends = ends.await?.into_iter().flatten().collect();
        if planted!("groups_saved_after_the_cut") {
            groups = self.save_groups().await?;
        }
        Ok((Cut { image, groups, ends }, terms))
    }

    async fn note(&self, quorums: Vec<QuorumId>) -> Result<(), ArchiveError> {
        each(quorums, CALLS_COUNT_MAX, |quorum| self.cluster.ask(quorum, Request::Note(self.backup)))
            .await
            .map(drop)
    }

    async fn hold(&self, image: &Image, hold_ms: u64) -> Result<BTreeMap<QuorumId, u64>, ArchiveError> {
        let (cluster, hold) = (self.cluster, HoldCommits { backup: self.backup, hold_ms });
        let terms = each(self.coordinators.clone(), CALLS_COUNT_MAX, |quorum| async move {
            let HeldCommits { term, endings } =
                cluster.ask_coordinator(quorum, Action::Hold(hold).on("")).await?;
            let mut markers = Vec::new();
            for ending in endings.into_iter().filter(|_| !planted!("cut_before_markers")) {
                let marker = ending.marker;
                markers.extend(
                    ending
                        .quorums
                        .into_iter()
                        .map(|quorum| api::Request::Mark { quorum: QuorumId(quorum), marker }),
                );
                for group in ending.groups {
                    let quorum = image.coordinator_of(&group).ok_or(Error::MISROUTED)?;
                    markers.push(api::Request::Group {
                        quorum,
                        charged_to: String::new(),
                        request: Action::Mark(marker).on(&group),
                    });
                }
            }
            let mark = |request: api::Request| async move {
                let quorum = request.quorum();
                cluster.call(request).await.map_err(|error| cluster.failed(quorum, error))
            };
            each(markers, CALLS_COUNT_MAX, mark).await?;
            Ok((quorum, term))
        });
        Ok(terms.await?.into_iter().collect())
    }

    async fn save_groups(&self) -> Result<Vec<SavedGroup>, ArchiveError> {
        let of_each = each(self.coordinators.clone(), CALLS_COUNT_MAX, |quorum| async move {
            let mut all = Vec::<SavedGroup>::new();
            loop {
                let request = Action::SaveGroups(()).on(all.last().map_or("", |last| &last.name));
                match self.cluster.ask_coordinator(quorum, request).await? {
                    SavedGroups { groups } if groups.is_empty() => return Ok(all),
                    page => all.extend(page.groups),
                }
            }
        });
        Ok(of_each.await?.concat())
    }

    /// An image that is newer than all positions, and so has every topic to which finished work was written.
    async fn confirm_image(&self, noted: &Image) -> Result<Arc<Image>, ArchiveError> {
        let mut noted = BTreeSet::from_iter(backed_up(noted));
        for _ in 0..IMAGES_COUNT_MAX {
            let image = self.cluster.change(ArchiveAction::Confirm(())).await?;
            let new = Vec::from_iter(backed_up(&image).into_iter().filter(|quorum| noted.insert(*quorum)));
            if new.is_empty() {
                return Ok(image);
            }
            self.note(new).await?;
        }
        Err(ArchiveError::Unavailable("topics are created faster than the backup can follow".to_owned()))
    }
}
