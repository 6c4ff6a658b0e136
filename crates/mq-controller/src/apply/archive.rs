//! Hands each change of the archive to the code that applies it.

use super::restore::{
    add_closed_queue, add_closed_topic, add_gaps, begin_restore, cancel_restore, finish_restore,
};
use super::standby;
use crate::rejection::Rejection;
use mq_model::controller::{ArchiveAction, ArchiveChange, Reply};
use mq_model::image::Image;
use std::sync::Arc;

pub(crate) fn change_archive(
    image: &mut Image,
    change: &ArchiveChange,
    at_ms: i64,
) -> Result<Reply, Rejection> {
    let Some(action) = &change.action else { return Ok(Reply::Done) };
    match action {
        ArchiveAction::Confirm(()) => {}
        ArchiveAction::BeginRestore(restore) if restore.standby.is_some() => {
            all_or_nothing(image, |image| standby::begin(image, restore, at_ms))?;
        }
        ArchiveAction::BeginRestore(restore) => begin_restore(image, restore)?,
        ArchiveAction::AddTopic(topic) => add_closed_topic(image, topic, at_ms)?,
        ArchiveAction::AddQueue(queue) => add_closed_queue(image, queue)?,
        ArchiveAction::FinishRestore(finish) if image.catalog.standby().is_some() => {
            all_or_nothing(image, |image| standby::open(image, finish.token, at_ms))?;
        }
        ArchiveAction::FinishRestore(finish) => finish_restore(image, finish, at_ms)?,
        ArchiveAction::CancelRestore(()) => cancel_restore(image)?,
        ArchiveAction::AddGaps(gaps) => add_gaps(image, gaps)?,
        ArchiveAction::Step(change) => standby::change_step(image, change, at_ms)?,
        ArchiveAction::Promote(promotion) => standby::want_promotion(image, *promotion)?,
        ArchiveAction::HandOver(name) => all_or_nothing(image, |image| {
            let revision = image.revision.next();
            Arc::make_mut(&mut image.catalog).begin_hand_over(name, revision).map_err(Rejection::Archive)
        })?,
        ArchiveAction::CancelHandOver(()) => {
            let catalog = Arc::make_mut(&mut image.catalog);
            catalog.cancel_hand_over();
            // A notice that has not been seen yet still counts.
            catalog.dismiss_promotions(0);
        }
        ArchiveAction::NoteSuccessor(notice) => {
            let revision = image.revision.next();
            Arc::make_mut(&mut image.catalog).note_successor(notice, revision);
        }
        ArchiveAction::Notified(notice) => Arc::make_mut(&mut image.catalog).note_notified(notice),
        ArchiveAction::FencePredecessor(()) => {
            Arc::make_mut(&mut image.catalog).fence_predecessor(at_ms).map_err(Rejection::Archive)?;
        }
        _ => Arc::make_mut(&mut image.catalog)
            .apply(action, &image.cluster_id, at_ms)
            .map_err(Rejection::Archive)?,
    }
    if let Some(standby) = image.catalog.standby() {
        standby.assert_invariants();
        assert!(image.names.is_empty(), "a standby has no live topic");
    }
    Ok(Reply::Done)
}

/// Applies a change that may be refused after some of its parts.
fn all_or_nothing(
    image: &mut Image,
    change: impl FnOnce(&mut Image) -> Result<(), Rejection>,
) -> Result<(), Rejection> {
    let mut changed = image.clone();
    change(&mut changed)?;
    *image = changed;
    Ok(())
}
