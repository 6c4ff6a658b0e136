//! The clients that run into the same limit again and again. Most retry for ever and tell their programs nothing, so health
//! must say it.

use mq_auth::Session;
use mq_node::health::{Finding, Severity};
use mq_types::FindingCode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A client is reported when it has been refused so often, over so long a time. A burst that has passed is no problem.
const REFUSALS_MIN_COUNT: u64 = 5;
const REFUSED_FOR_MIN: Duration = Duration::from_secs(10);
/// A client that has not been refused for so long is forgotten.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// How many clients and limits are followed. Further ones wait until others are forgotten.
const FOLLOWED_MAX_COUNT: usize = 256;
const REPORTED_MAX_COUNT: usize = 10;
const WHY_BYTES_MAX: usize = 400;

/// The refusals of one broker, by the client and the kind of limit.
#[derive(Default)]
pub(crate) struct RefusedClients(Mutex<BTreeMap<(String, &'static str), Refusals>>);

struct Refusals {
    count: u64,
    first_at: Instant,
    last_at: Instant,
    /// The last refusal, which names the limit and its key.
    why: String,
}

impl RefusedClients {
    /// A client is a user at an address on a port, since it may connect anew for each attempt.
    pub(crate) fn note(&self, session: &Session, kind: &'static str, why: &str, now: Instant) {
        let client = format!("{} at {} ({})", session.user(), session.address.ip(), session.listener);
        let mut all = self.0.lock();
        if all.len() >= FOLLOWED_MAX_COUNT {
            all.retain(|_, refusals| refusals.is_recent(now));
        }
        let key = (client, kind);
        let earlier = all.remove(&key).filter(|refusals| refusals.is_recent(now));
        if all.len() < FOLLOWED_MAX_COUNT {
            let refusals = Refusals {
                count: earlier.as_ref().map_or(1, |earlier| earlier.count + 1),
                first_at: earlier.map_or(now, |earlier| earlier.first_at),
                last_at: now,
                why: why[..why.floor_char_boundary(WHY_BYTES_MAX)].to_owned(),
            };
            all.insert(key, refusals);
        }
    }

    /// Those that were refused most often.
    pub(crate) fn findings(&self, subject: &str, now: Instant, now_ms: i64) -> Vec<Finding> {
        let all = self.0.lock();
        let mut stuck = Vec::from_iter(all.iter().filter(|(_, refusals)| refusals.is_lasting(now)));
        stuck.sort_by_key(|(_, refusals)| std::cmp::Reverse(refusals.count));
        let finding = |((client, _), Refusals { count, first_at, why, .. }): (&(String, _), &Refusals)| {
            let message = format!("the client {client} has been refused {count} times: {why}");
            let since_ms = now_ms - now.saturating_duration_since(*first_at).as_millis() as i64;
            Finding::new(Severity::Warning, FindingCode::ClientRefused, subject, message)
                .since(Some(since_ms))
        };
        stuck.into_iter().take(REPORTED_MAX_COUNT).map(finding).collect()
    }
}

impl Refusals {
    fn is_recent(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.last_at) < KEPT_FOR
    }

    fn is_lasting(&self, now: Instant) -> bool {
        self.is_recent(now)
            && self.count >= REFUSALS_MIN_COUNT
            && self.last_at - self.first_at >= REFUSED_FOR_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_reported_while_its_refusals_last_on_whichever_connections() {
        let refused = RefusedClients::default();
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let refuse = |host: u8, seconds: u64| {
            let session = Session::anonymous(([10, 0, 0, host], seconds as u16).into(), "kafka");
            refused.note(&session, "size", "too large (limits.request_bytes_max)", at(seconds));
        };
        (0..100).for_each(|_| refuse(1, 0));
        [0, 3, 6, 9].into_iter().for_each(|seconds| refuse(2, seconds));
        assert_eq!(refused.findings("broker 1", at(12), 0), []);

        refuse(2, 12);
        let found = refused.findings("broker 1", at(12), 50_000);
        let message = "the client anonymous at 10.0.0.2 (kafka) has been refused 5 times: too large \
                       (limits.request_bytes_max)";
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| (&*it.message, it.since_ms))),
            [(message, Some(38_000))]
        );

        assert_eq!(refused.findings("broker 1", at(72), 0), []);
        refuse(2, 72);
        assert_eq!(refused.findings("broker 1", at(72), 0), []);
    }
}
