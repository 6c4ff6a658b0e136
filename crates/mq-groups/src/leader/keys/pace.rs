//! Slows down the users whose idempotency keys would fill the table. No key is forgotten to make room.
//!
//! A table that took keys until it was full would then refuse all for most of a window, which is longer than clients try.
//! So a user may take a quarter of its share at any rate, and the rest only evenly over a window.

use crate::leader::draft::Draft;
use crate::state::keys::key_bytes;
use mq_model::api::{Error, RETRY_SOON_MS};
use mq_model::groups::keys::KeyedCall;
use mq_model::shares::{Warning, room};
use std::collections::BTreeMap;

/// How far a user may be ahead of its even rate, in microseconds.
const AHEAD_US_MAX: u64 = 1_000_000;
/// For how long after a refusal there is a warning, in ms.
const WARNING_MS: u64 = 60_000;
const ADVICE: &str = "send more records with each call, raise groups.idempotency_bytes_max, or shorten groups.idempotency_window";

#[derive(Default)]
pub(super) struct Pace {
    /// For each user who is ahead of its rate, until when, in microseconds.
    ahead_until_us: BTreeMap<String, u64>,
    refused_at_ms: Option<u64>,
}

impl Pace {
    /// Lets a new call add its key and those of its members, or says when to try again.
    pub(super) fn admit(
        &mut self,
        draft: &Draft,
        call: &KeyedCall,
        members: &[KeyedCall],
        will_be_packed: bool,
    ) -> Result<(), Error> {
        draft.check_may_grow()?;

        let user = &call.user;
        let now_ms = call.claimed_at_ms;
        let open_bytes = key_bytes(call) + members.iter().map(key_bytes).sum::<usize>();
        let held_bytes = draft.state.keys.held_by(user);
        let free_bytes = draft.options.key_bytes_max.saturating_sub(draft.state.keys.size_bytes());
        let room_bytes = if user.is_empty() { free_bytes } else { room(held_bytes, free_bytes) };
        if open_bytes > room_bytes {
            return Err(self.refuse(draft, AHEAD_US_MAX, now_ms));
        }

        let share_bytes = held_bytes + room_bytes;
        let burst_bytes = share_bytes / 4;
        if held_bytes < burst_bytes {
            return Ok(());
        }

        let now_us = now_ms * 1_000;
        let ahead_us = self.ahead_until_us.get(user).map_or(0, |until_us| until_us.saturating_sub(now_us));
        if ahead_us > AHEAD_US_MAX {
            return Err(self.refuse(draft, ahead_us - AHEAD_US_MAX, now_ms));
        }

        // The rate depends on the memory that the key takes for the rest of its window.
        let packed_bytes = will_be_packed.then(|| draft.state.keys.packed_bytes(call)).flatten();
        let window_us = draft.options.key_window_ms * 1_000;
        let cost_us =
            window_us * packed_bytes.unwrap_or(open_bytes) as u64 / (share_bytes - burst_bytes) as u64;
        self.ahead_until_us.insert(user.clone(), now_us + ahead_us + cost_us);
        Ok(())
    }

    fn refuse(&mut self, draft: &Draft, wait_us: u64, now_ms: u64) -> Error {
        self.refused_at_ms = Some(now_ms);
        let wait_ms = u32::try_from(wait_us / 1_000).unwrap_or(u32::MAX);
        let problem = format!("{}; {ADVICE}", usage(draft));
        Error::Overloaded { problem, retry_after_ms: wait_ms.max(RETRY_SOON_MS) }
    }

    /// Forgets the users who are no longer ahead.
    pub(super) fn forget_rested(&mut self, now_ms: u64) {
        self.ahead_until_us.retain(|_, until_us| *until_us > now_ms * 1_000);
    }

    pub(super) fn warning(&self, draft: &Draft, subject: String, now_ms: u64) -> Option<Warning> {
        let is_recent = now_ms < self.refused_at_ms? + WARNING_MS;
        is_recent.then(|| Warning::new(subject, &usage(draft), draft.state.keys.by_user(), ADVICE))
    }
}

fn usage(draft: &Draft) -> String {
    format!(
        "calls are throttled, because their idempotency keys take {} of a coordinator's {} bytes, each for {} s",
        draft.state.keys.size_bytes(),
        draft.options.key_bytes_max,
        draft.options.key_window_ms / 1_000
    )
}
