//! A coordinator's part in backups and restores.

use super::Leader;
use crate::api::Error;
use crate::fetch::RETRY_SOON_MS;
use crate::groups::command::{Fact, FirstSubscribed};
use crate::groups::{
    Action, End, HeldCommits, HoldCommits, Request, SavedGroup, SavedGroups, TransactionRequest,
};
use prost::Message;
use std::ops::Bound;

/// A page ends with the group that takes it beyond this size.
const PAGE_BYTES: usize = 1 << 20;

/// The newest hold on commits.
#[derive(Clone, Copy, Default)]
pub(super) struct CommitHold {
    backup: u64,
    /// On the monotonic clock; 0: released.
    until_ms: u64,
    /// Whether a commit has gone ahead before the release.
    is_broken: bool,
}

impl Leader {
    pub(super) fn hold_commits(&mut self, HoldCommits { backup, hold_ms }: HoldCommits) -> HeldCommits {
        if backup > self.commit_hold.backup {
            self.commit_hold =
                CommitHold { backup, until_ms: self.monotonic_ms.saturating_add(hold_ms), is_broken: false };
        }
        let endings = self.draft.transactions.by_id.keys().filter_map(|id| self.ending(id));
        HeldCommits { endings: endings.filter(|ending| ending.marker.is_commit).collect(), term: self.term.0 }
    }

    /// Whether a request must wait. Otherwise the caller must have it judged at once.
    pub(in crate::groups) fn holds_back(&mut self, request: &Request) -> bool {
        let Request::Transaction(TransactionRequest {
            action: Some(Action::End(End { is_commit: true, .. })),
            ..
        }) = request
        else {
            return false;
        };
        let hold = &mut self.commit_hold;
        hold.is_broken |=
            (1..=self.monotonic_ms).contains(&hold.until_ms) && !mq_types::planted!("lapsed_hold_counts");
        self.monotonic_ms < hold.until_ms
    }

    /// Ends a hold, and returns the term in which no commit has passed it.
    pub(super) fn release_commits(&mut self, backup: u64) -> Result<u64, Error> {
        let hold = Some(&mut self.commit_hold).filter(|hold| hold.backup == backup && !hold.is_broken);
        let problem = "the coordinator's leader has changed, or transactions could wait no longer".to_owned();
        hold.ok_or(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS })?.until_ms = 0;
        Ok(self.term.0)
    }

    pub(super) fn save_groups(&self, after: &str) -> SavedGroups {
        let later = self.draft.groups.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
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
    pub(super) fn load_group(&mut self, name: &str, mut saved: SavedGroup) -> Result<(), Error> {
        self.check_partitions(saved.offsets.iter().map(|offset| offset.partition))?;
        let group = self.draft.groups.get(name);
        saved
            .offsets
            .retain(|offset| group.is_none_or(|group| group.places.position(offset.partition).is_none()));
        self.admit_offsets(name, &saved.offsets, false)?;
        if group.is_none() {
            self.record_change(name, |info| info.set_kind(saved.kind()));
        }
        // Partitions without an offset count as new to the group, which reads them from their start.
        for key in saved.subscribed {
            self.record(name, Fact::Subscribed(FirstSubscribed { key, next_quorum: 0 }));
        }
        if !saved.offsets.is_empty() {
            self.record_offsets(name, Fact::Committed, String::new(), saved.offsets);
        }
        Ok(())
    }
}
