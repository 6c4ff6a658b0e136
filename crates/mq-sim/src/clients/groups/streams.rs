//! A member that joins on one numbered stream after another, while the joins of abandoned streams arrive late. None of
//! those may take the place of a later stream. The member reads nothing, and its session outlasts the run.

use super::{CallKind, group_name};
use crate::clients::{ClientIo, Clients};
use crate::random::Random;
use mq_checker::history::GroupId;
use mq_model::groups::{Heartbeat, Profile, Request, Subscription};

const GROUP: GroupId = GroupId(4);
const TIMEOUT_MS: u32 = 3_600_000;
/// In one of so many turns, a join is sent.
const JOIN_TURNS: u64 = 5;

#[derive(Debug)]
pub(in crate::clients) struct Streams {
    random: Random,
    last_number: u64,
    /// The highest number of a stream that has joined.
    joined_number: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StreamJoin {
    number: u64,
    /// [`Streams::joined_number`] when the join was sent.
    joined_number: u64,
}

impl Streams {
    pub(in crate::clients) fn new(seed: u64) -> Streams {
        Streams { random: Random::new(seed, "streams"), last_number: 0, joined_number: 0 }
    }

    /// A join was accepted.
    pub(super) fn joined(&mut self, StreamJoin { number, joined_number }: StreamJoin) -> Result<(), String> {
        self.joined_number = self.joined_number.max(number);
        match number < joined_number {
            true => Err(format!("streams: stream {number} has taken the place of stream {joined_number}")),
            false => Ok(()),
        }
    }
}

impl Clients {
    pub(super) fn run_streams(&mut self, io: &mut ClientIo<'_>) {
        let Some(all) = self.streams.as_mut().filter(|_| !self.is_draining) else { return };
        if !all.random.one_in(JOIN_TURNS) {
            return;
        }
        let number = all.random.between(all.last_number.saturating_sub(2).max(1)..=all.last_number + 1);
        all.last_number = all.last_number.max(number);
        let topics = vec!["absent".to_owned()];
        let heartbeat = Heartbeat {
            group: group_name(GROUP),
            member: "member".to_owned(),
            session: number,
            profile: Profile { session_timeout_ms: TIMEOUT_MS, session_number: number, ..Profile::default() },
            subscription: Some(Subscription { topics, ..Subscription::default() }),
            ..Heartbeat::default()
        };
        let kind = CallKind::Stream(StreamJoin { number, joined_number: all.joined_number });
        self.call_group(GROUP, kind, Request::Heartbeat(heartbeat), io);
    }
}
