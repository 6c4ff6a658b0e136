//! A coordinator's part in backups and restores.

use super::draft::Draft;
use super::offsets::{admit_offsets, check_partitions, record_offsets};
use super::transactions::ending_of;
use mq_model::api::{Error, RETRY_SOON_MS};
use mq_model::groups::facts::{Fact, FirstSubscribed};
use mq_model::groups::{HeldCommits, HoldCommits, MemberAction, Request, SavedGroup, SavedGroups};
use prost::Message;
use std::ops::Bound;

/// A page ends with the group that takes it beyond this size.
const PAGE_BYTES: usize = 1 << 20;

/// The newest hold on commits.
#[derive(Clone, Copy, Default)]
pub(crate) struct CommitHold {
    backup: u64,
    /// On the monotonic clock; 0: released.
    until_ms: u64,
    /// Whether a commit has gone ahead before the release.
    is_broken: bool,
}

pub(crate) fn save_groups(draft: &Draft, after: &str) -> SavedGroups {
    let later = draft.state.groups.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
    let saved = later.map(|(name, group)| SavedGroup {
        name: name.clone(),
        kind: group.info.kind,
        offsets: group.places.by_partition.values().filter_map(|place| place.position.clone()).collect(),
        subscribed: group.first_subscribed.keys().cloned().collect(),
    });
    let mut page_bytes = 0;
    let page = saved.take_while(|group| {
        let has_room = page_bytes < PAGE_BYTES;
        page_bytes += group.encoded_len();
        has_room
    });
    SavedGroups { groups: page.collect() }
}

/// Gives a group the saved offsets of partitions for which it has none. So a late request changes nothing.
pub(crate) fn load_group(draft: &mut Draft, name: &str, mut saved: SavedGroup) -> Result<(), Error> {
    check_partitions(draft, saved.offsets.iter().map(|offset| offset.partition))?;
    let group = draft.state.groups.get(name);
    saved
        .offsets
        .retain(|offset| group.is_none_or(|group| group.places.position(offset.partition).is_none()));
    admit_offsets(draft, name, &saved.offsets, false)?;
    if group.is_none() {
        draft.record_change(name, |info| info.set_kind(saved.kind()));
    }
    // Partitions without an offset count as new to the group, which reads them from their start.
    for key in saved.subscribed {
        draft.record(name, Fact::Subscribed(FirstSubscribed { key, next_quorum: 0 }));
    }
    if !saved.offsets.is_empty() {
        record_offsets(draft, name, Fact::Committed, String::new(), saved.offsets);
    }
    Ok(())
}

/// After a hand-over, refuses the commits of transactions and offsets, which the last backup would lack.
pub(crate) fn check_hand_over(draft: &Draft, request: &Request) -> Result<(), Error> {
    let is_commit = match request {
        Request::Transaction(asked) => asked.is_commit(),
        Request::SelfAssigned(asked) => matches!(asked.member_action, Some(MemberAction::Commit(_))),
        Request::Commit(_)
        | Request::Seek(_)
        | Request::Undo(_)
        | Request::Delete(_)
        | Request::DeleteOffsets(_) => true,
        _ => false,
    };
    // Without an archive there is no hand-over, and a member can commit while this broker's metadata lags.
    if !is_commit || !draft.image.catalog.is_open() {
        return Ok(());
    }
    draft.check_image().and_then(|()| draft.image.catalog.check_not_handed_over())
}

impl CommitHold {
    pub(crate) fn begin(
        &mut self,
        draft: &Draft,
        HoldCommits { backup, hold_ms, .. }: HoldCommits,
    ) -> HeldCommits {
        if backup > self.backup {
            *self =
                CommitHold { backup, until_ms: draft.monotonic_ms.saturating_add(hold_ms), is_broken: false };
        }
        let endings = draft.state.transactions.by_id.keys().filter_map(|id| ending_of(draft, id));
        HeldCommits {
            endings: endings.filter(|ending| ending.marker.is_commit).collect(),
            term: draft.term.0,
        }
    }

    /// Whether a request must wait. Otherwise the caller must have it judged at once.
    pub(crate) fn holds_back(&mut self, request: &Request, now_ms: u64) -> bool {
        if !matches!(request, Request::Transaction(asked) if asked.is_commit()) {
            return false;
        }
        self.is_broken |= (1..=now_ms).contains(&self.until_ms) && !mq_types::planted!("lapsed_hold_counts");
        now_ms < self.until_ms
    }

    /// Ends the hold of this backup, unless a commit has passed it.
    pub(crate) fn release(&mut self, backup: u64) -> Result<(), Error> {
        if self.backup != backup || self.is_broken {
            let problem =
                "the coordinator's leader has changed, or transactions could wait no longer".to_owned();
            return Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
        }
        self.until_ms = 0;
        Ok(())
    }
}
