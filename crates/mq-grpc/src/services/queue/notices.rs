//! The small events of a worker's stream that go ahead of its records: answers to heartbeats, and lost locks.

use mq_broker::LockOrigin;
use mq_broker::queues::{LossCause, LostLock};
use mq_proto::v1;
use mq_proto::v1::work_response::Event;

/// The events that wait to be sent.
#[derive(Default)]
pub(super) struct Notices {
    /// One answer covers all heartbeats so far.
    pub(super) owes_alive: bool,
    /// At most one event for each cause.
    lost: Vec<v1::WorkLost>,
}

impl Notices {
    pub(super) fn has_unsent(&self) -> bool {
        self.owes_alive || self.has_lost()
    }

    pub(super) fn has_lost(&self) -> bool {
        !self.lost.is_empty()
    }

    pub(super) fn add_lost(&mut self, origin: LockOrigin, lost: &[LostLock]) {
        let causes = [
            (LossCause::Other, v1::LossCause::Unspecified),
            (LossCause::TimedOut, v1::LossCause::TimedOut),
            (LossCause::Cancelled, v1::LossCause::Cancelled),
        ];
        for (own, cause) in causes {
            let tokens = Vec::from_iter(lost.iter().filter(|it| it.cause() == own).map(|it| it.token));
            if !tokens.is_empty() {
                let lock_tokens = origin.encode(tokens.into_iter()).collect();
                self.lost.push(v1::WorkLost { lock_tokens, cause: cause.into() });
            }
        }
    }

    pub(super) fn take_unsent(&mut self) -> Option<Event> {
        if std::mem::take(&mut self.owes_alive) {
            return Some(Event::Alive(v1::WorkAlive {}));
        }
        self.lost.pop().map(Event::Lost)
    }
}
