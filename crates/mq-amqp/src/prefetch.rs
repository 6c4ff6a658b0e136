//! Which consumers a `basic.qos` without `global` is for.
//!
//! In RabbitMQ it is for those that begin later, and programs set another prefetch before each consumer. In the
//! specification it is for running ones too, and Celery raises it for each task that waits for its time. To serve both,
//! a change reaches running consumers unless a new consumer follows it.

use std::time::Duration;
use tokio::time::Instant;

/// How long a change waits for the consumer that it may be meant for.
const CONSUMER_WAIT: Duration = Duration::from_millis(200);

/// The prefetch of a channel's consumers.
#[derive(Default)]
pub(crate) struct Prefetch {
    /// What the client has set last; 0: no limit.
    count: u16,
    scope: Scope,
}

/// Whether `count` holds for the running consumers.
#[derive(Clone, Copy, Default, PartialEq)]
enum Scope {
    /// No: each has its own prefetch.
    #[default]
    Later,
    /// From this time on, unless a consumer begins before.
    Due(Instant),
    /// Until a consumer begins, which shows that the client was only slow.
    Tentative,
    /// For good: the client has changed it again, without a consumer between.
    Running,
}

impl Prefetch {
    pub(crate) fn set(&mut self, count: u16, has_consumers: bool, now: Instant) {
        self.count = count;
        self.scope = match self.scope {
            _ if !has_consumers => Scope::Later,
            Scope::Later => Scope::Due(now + CONSUMER_WAIT),
            Scope::Due(at) => Scope::Due(at),
            Scope::Tentative | Scope::Running => Scope::Running,
        };
    }

    /// The prefetch of a consumer that begins now.
    pub(crate) fn of_new(&self) -> u16 {
        self.count
    }

    /// The prefetch of all running consumers; `None`: each has its own.
    pub(crate) fn of_all(&self) -> Option<u16> {
        matches!(self.scope, Scope::Tentative | Scope::Running).then_some(self.count)
    }

    /// The prefetch of a running consumer that has begun with `own`.
    pub(crate) fn of_running(&self, own: u16) -> u16 {
        self.of_all().unwrap_or(own)
    }

    /// A consumer begins. Returns the prefetch that the running ones have as their own from now on, if that changes.
    pub(crate) fn consumer_begins(&mut self) -> Option<u16> {
        (std::mem::take(&mut self.scope) == Scope::Running).then_some(self.count)
    }

    /// The client has declared or bound something, as it does before it consumes.
    pub(crate) fn postpone(&mut self, now: Instant) {
        if let Scope::Due(at) = &mut self.scope {
            *at = now + CONSUMER_WAIT;
        }
    }

    pub(crate) fn due_at(&self) -> Option<Instant> {
        if let Scope::Due(at) = self.scope { Some(at) } else { None }
    }

    /// Lets a change that is due reach the running consumers. Returns whether there was one.
    pub(crate) fn apply_due(&mut self, now: Instant) -> bool {
        let is_due = self.due_at().is_some_and(|at| at <= now);
        if is_due {
            self.scope = Scope::Tentative;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_a_consumer_follows_is_for_that_one_alone() {
        let (mut prefetch, begun) = (Prefetch::default(), Instant::now());
        prefetch.set(10, true, begun);
        prefetch.postpone(begun + CONSUMER_WAIT);
        assert!(!prefetch.apply_due(begun + CONSUMER_WAIT));
        assert_eq!((prefetch.of_running(1), prefetch.of_new()), (1, 10));
        assert_eq!(prefetch.consumer_begins(), None);
        assert!(!prefetch.apply_due(begun + 9 * CONSUMER_WAIT));

        // A slow client's running consumer gets its own prefetch back.
        prefetch.set(20, true, begun);
        assert!(prefetch.apply_due(begun + CONSUMER_WAIT));
        assert_eq!(prefetch.of_running(1), 20);
        assert_eq!((prefetch.consumer_begins(), prefetch.of_running(1)), (None, 1));
    }

    #[test]
    fn changes_without_a_consumer_are_for_the_running_ones() {
        let (mut prefetch, begun) = (Prefetch::default(), Instant::now());
        prefetch.set(9, true, begun);
        prefetch.set(10, true, begun + CONSUMER_WAIT / 2);
        assert!(prefetch.apply_due(begun + CONSUMER_WAIT));
        prefetch.set(11, true, begun + CONSUMER_WAIT);
        assert_eq!((prefetch.of_running(8), prefetch.consumer_begins()), (11, Some(11)));
    }
}
