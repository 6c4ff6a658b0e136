//! Measures for how long a leader has served. Upper bounds on time use that clock, since a paused leader can do nothing.

use super::account::Moment;
use super::{QueueJudge, Scene};
use crate::event_queue::{BrokerIndex, Incarnation};
use mq_engine::Effect;
use mq_model::api::Reply;
use mq_model::queues::Token;
use std::collections::BTreeMap;

/// A longer time between two turns is a pause, in ms.
const TURN_GAP_MS_MAX: u64 = 150;

/// A leader of the queues, from its first summary or reply until it gives up its locks. Times are values of `served_ms`.
#[derive(Debug)]
pub(super) struct Tenure {
    pub(super) process: (BrokerIndex, Incarnation),
    /// By the leader's monotonic clock.
    last_turn_ms: u64,
    pub(super) served_ms: u64,
    /// When each session that it has heard of ends at the latest.
    pub(super) session_ends_ms: BTreeMap<u64, u64>,
    /// The locks of sessions that may be missing from the log, each with its queue.
    pub(super) uncommitted_locks: Vec<(usize, Token)>,
    /// When each job was first listed as ready since its last delivery, by queue and offset.
    pub(super) ready_since_ms: BTreeMap<(usize, u64), u64>,
    /// When a worker with room was last told that each queue is empty.
    pub(super) found_empty_at_ms: [u64; 2],
    /// When the newest pull that it has answered had arrived, by the simulation's clock.
    pub(super) pulls_confirmed_until_us: u64,
}

impl QueueJudge {
    pub(super) fn tenure_mut(&mut self, moment: Moment) -> Option<&mut Tenure> {
        self.tenures.get_mut(&moment.term?)
    }

    /// Begins, continues or ends the tenure of the engine that has had this turn.
    pub(super) fn follow_tenure(&mut self, scene: &Scene<'_>, effects: &[Effect], moment: Moment) {
        let mut summaries = effects.iter().filter_map(|effect| match effect {
            Effect::Queues { quorum, summaries } if Some(*quorum) == self.quorum => Some(summaries),
            _ => None,
        });
        let has_abandoned = summaries.clone().any(Vec::is_empty);
        let is_queue_reply = |effect: &Effect| matches!(effect, Effect::Reply { id, outcome: Ok(Reply::Queue(_)) } if self.pending.contains_key(&(scene.process, *id)));
        let has_run = summaries.next().is_some() || effects.iter().any(is_queue_reply);
        let Some(term) = moment.term.filter(|_| !has_abandoned) else {
            return self.tenures.retain(|_, tenure| tenure.process != scene.process);
        };

        let now_ms = scene.now.monotonic_ms;
        if let Some(tenure) = self.tenures.get_mut(&term) {
            let gap_ms = now_ms - std::mem::replace(&mut tenure.last_turn_ms, now_ms);
            tenure.served_ms += if gap_ms <= TURN_GAP_MS_MAX { gap_ms } else { 0 };
        } else if has_run {
            let tenure = Tenure {
                process: scene.process,
                last_turn_ms: now_ms,
                served_ms: 0,
                session_ends_ms: BTreeMap::new(),
                uncommitted_locks: Vec::new(),
                ready_since_ms: BTreeMap::new(),
                found_empty_at_ms: [0; 2],
                pulls_confirmed_until_us: 0,
            };
            self.tenures.insert(term, tenure);
        }
    }
}
