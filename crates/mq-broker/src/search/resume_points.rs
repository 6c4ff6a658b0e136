//! Keeps the resume tokens of clients that do not send them back.
//!
//! Offsets alone do not say whether they date from before a truncation. So a broker remembers the ranges that its recent
//! searches have reported, and recognises them when a search resumes.

use crate::reader::CutsSeen;
use mq_auth::Session;
use mq_types::TopicId;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

/// How many responses are remembered, with 24 bytes each.
const POINTS_MAX_COUNT: usize = 16_384;

/// A hash of a client and the offsets at which its forward search continues.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ResumePoint(u64);

impl ResumePoint {
    /// `positions` has each partition with its next offset, ordered by partition.
    pub(super) fn new(
        client: &Session,
        topic: TopicId,
        positions: impl Iterator<Item = (i64, u64)>,
    ) -> ResumePoint {
        let mut hasher = DefaultHasher::new();
        // The port is left out, because a search often resumes on a new connection.
        (client.user(), client.address.ip(), topic.0).hash(&mut hasher);
        positions.for_each(|position| position.hash(&mut hasher));
        ResumePoint(hasher.finish())
    }
}

/// The points that this broker has reported, the newest first.
#[derive(Default)]
pub(crate) struct ResumePoints(Mutex<VecDeque<(ResumePoint, CutsSeen)>>);

impl ResumePoints {
    pub(super) fn remember(&self, point: ResumePoint, cuts_seen: CutsSeen) {
        let mut points = self.0.lock();
        points.truncate(POINTS_MAX_COUNT - 1);
        points.push_front((point, cuts_seen));
    }

    /// The newest report counts, or a client that has rewound could never pass the same offsets again.
    pub(super) fn recall(&self, point: ResumePoint) -> Option<CutsSeen> {
        self.0.lock().iter().find(|(known, _)| *known == point).map(|(_, cuts_seen)| *cuts_seen)
    }
}
