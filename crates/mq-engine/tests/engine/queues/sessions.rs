//! A session keeps its locks through every kind of interruption, for one lease.

use super::credit::{offsets, prefetch};
use super::{PLAIN, Queue};
use mq_engine::Input;
use mq_model::api::Error;
use mq_model::queues::{ConsumerId, LEASE_MS, Offsets, Operation, Pull, Pulled, Reply, Role, Token, Verdict};
use mq_queues::client::consumer::{Consumer, FeedId, session_named};
use mq_queues::client::credit::Credit;
use mq_types::BrokerId;

const HOLD_MS: u32 = 60_000;

/// One stream of the session, on broker 2.
struct Stream {
    consumer: Consumer<()>,
    feed: FeedId,
}

impl Stream {
    fn new(number: u32, held: &[Token]) -> Stream {
        let mut consumer = Consumer::new(Role::Subscriber, Credit::UNLIMITED);
        consumer.session = Some(session_named("the session", number));
        consumer.keeps_locks = true;
        let feed = consumer.add_feed(ConsumerId { number: number.into(), broker: 2 }, String::new(), false);
        consumer.adopt(feed, held);
        Stream { consumer, feed }
    }

    fn pull(&mut self, queue: &mut Queue, records: u64) -> Result<Vec<Token>, Error> {
        let pull = Credit { records, ..Credit::UNLIMITED }.pull(0, HOLD_MS);
        let pulled: Pulled =
            queue.call(Operation::Pull(self.consumer.sending(self.feed, &pull, false)))?.try_into()?;
        self.consumer.pulled(self.feed, &pulled, 0);
        if pulled.is_unknown {
            return self.pull(queue, records);
        }
        Ok(pulled.deliveries.iter().map(|delivery| delivery.token).collect())
    }

    fn detach(&mut self, queue: &mut Queue, is_broker_stopping: bool) {
        self.consumer.role = Role::Holder;
        self.consumer.is_detached = true;
        let last = self.consumer.sending(self.feed, &Pull::default(), is_broker_stopping);
        queue.call(Operation::Pull(last)).expect("it is the newest stream");
    }

    fn stay(&mut self, queue: &mut Queue, seconds: u64) {
        for _ in 0..seconds {
            self.pull(queue, 0).expect("it is the newest stream");
            queue.broker.pass(1_000);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Cut {
    Connection,
    BrokerStops,
    BrokerCrashes,
    BrokerHangs,
    LeaderRestarts,
    LeaderRestartsFromSnapshot,
}

const CUTS: [Cut; 6] = [
    Cut::Connection,
    Cut::BrokerStops,
    Cut::BrokerCrashes,
    Cut::BrokerHangs,
    Cut::LeaderRestarts,
    Cut::LeaderRestartsFromSnapshot,
];

/// A queue whose records 1 and 2 are held by a session that is near the end of its grace period.
fn interrupted(mut queue: Queue, cut: Cut) -> (Queue, Vec<Token>) {
    queue.send(&[PLAIN; 3]);
    let mut stream = Stream::new(1, &[]);
    let mut tokens = stream.pull(&mut queue, 3).expect("it is the first stream");
    queue.ack(Verdict::Accept, &[tokens.remove(0)]);
    match cut {
        Cut::Connection => stream.detach(&mut queue, false),
        Cut::BrokerStops => stream.detach(&mut queue, true),
        Cut::BrokerCrashes => queue.broker.shards[0].inputs.push(Input::PeerDown { broker: BrokerId(2) }),
        Cut::BrokerHangs => queue.broker.pass(LEASE_MS),
        Cut::LeaderRestarts => queue = queue.restarted(),
        Cut::LeaderRestartsFromSnapshot => {
            queue.delete_before(1);
            queue = queue.restarted();
        }
    }
    queue.broker.pass(LEASE_MS - 2_000);
    assert_eq!(queue.counts(), [0, 2, 0, 0], "{cut:?}");
    (queue, tokens)
}

fn ready_with_attempts(queue: &mut Queue) -> Vec<(u64, u32)> {
    queue.pull(9).iter().map(|token| (token.offset, token.attempts)).collect()
}

#[test]
fn a_resumed_session_keeps_what_it_names_and_the_rest_costs_no_attempt() {
    for cut in CUTS {
        let (mut queue, tokens) = interrupted(Queue::with(&[]), cut);
        let mut stream = Stream::new(2, &tokens[..1]);
        stream.pull(&mut queue, 0).unwrap();
        assert_eq!(ready_with_attempts(&mut queue), [(2, 0)], "{cut:?}");

        stream.stay(&mut queue, 25);
        assert_eq!(queue.ack(Verdict::Renew, &tokens[..1]), 0, "{cut:?}");
    }
}

#[test]
fn no_lock_outlives_its_session_and_only_a_lost_worker_costs_an_attempt() {
    for cut in CUTS {
        let (mut queue, _) = interrupted(Queue::with(&[]), cut);
        assert_ne!(queue.summary().obstacle, "");
        queue.broker.pass(2_500);
        let attempts = u32::from(cut == Cut::Connection);
        assert_eq!(ready_with_attempts(&mut queue), [(1, attempts), (2, attempts)], "{cut:?}");
    }
}

#[test]
fn resuming_does_not_prolong_the_hold_time() {
    for cut in [Cut::Connection, Cut::LeaderRestarts] {
        let (mut queue, tokens) = interrupted(Queue::with(&[("backoff.ms", "0")]), cut);
        Stream::new(2, &tokens).stay(&mut queue, 54);
        assert_eq!(ready_with_attempts(&mut queue), [(1, 1), (2, 1)], "{cut:?}");
    }
}

#[test]
fn a_stale_stream_cannot_take_the_session_back_even_from_a_new_leader() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 2]);
    let mut stale = Stream::new(1, &[]);
    let first = stale.pull(&mut queue, 1).unwrap();
    let mut newest = Stream::new(2, &first);
    newest.pull(&mut queue, 1).unwrap();
    for _ in 0..2 {
        assert!(matches!(
            stale.pull(&mut queue, 0),
            Err(Error::InvalidRequest { field: "stream_number", .. })
        ));
        newest.stay(&mut queue, 12);
        assert_eq!(queue.counts(), [0, 2, 0, 0]);
        queue = queue.restarted();
    }
}

#[test]
fn a_session_cannot_name_the_lock_of_another_consumer() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    let mut other = queue.subscribe(9, prefetch(1), 0);
    let tokens = queue.take(&mut other, 1);
    Stream::new(1, &tokens).pull(&mut queue, 0).unwrap();
    queue.wait(&mut other, Role::Gone);
    assert_eq!(queue.pull_all(), [0]);
}

#[test]
fn a_session_stays_the_single_consumer() {
    for cut in CUTS {
        let (mut queue, tokens) = interrupted(Queue::with(&[("single.consumer", "true")]), cut);
        queue.send(&[PLAIN]);
        let mut standby = queue.subscribe(0, prefetch(9), 0);
        let waiting = queue.wait(&mut standby, Role::Subscriber);
        assert_eq!(offsets(&Stream::new(2, &tokens[..1]).pull(&mut queue, 9).unwrap()), [2, 3], "{cut:?}");
        assert_eq!(queue.got(&mut standby, waiting), None, "{cut:?}");
    }
}

#[test]
fn an_operator_releases_locks_of_every_kind() {
    let release = |offsets: &[u64]| Operation::ReleaseLocks(Offsets { offsets: offsets.to_vec() });

    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 4]);
    queue.pull(1);
    queue.orphans(1);
    Stream::new(1, &[]).pull(&mut queue, 1).unwrap();
    assert_eq!(queue.call(release(&[1, 1, 3, u64::MAX])), Ok(Reply::Changed(1)));
    assert_eq!(queue.call(release(&[])), Ok(Reply::Changed(2)));
    assert_eq!(ready_with_attempts(&mut queue.restarted()), [(0, 0), (1, 0), (2, 0), (3, 0)]);
}

#[test]
fn a_restored_lock_that_has_ended_is_not_revived_by_a_late_request() {
    let (mut queue, tokens) = interrupted(Queue::with(&[]), Cut::LeaderRestarts);
    queue.ack(Verdict::Return, &tokens);
    Stream::new(2, &tokens[..1]).pull(&mut queue, 0).unwrap();
    assert_eq!(queue.ack(Verdict::Renew, &tokens[1..]), 1);
    assert_eq!(queue.pull_all(), [1, 2]);
}

#[test]
fn a_session_adopts_the_locks_of_a_plain_stream_and_can_close_at_a_new_leader() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    let mut stream = Stream::new(1, &queue.orphans(1));
    stream.pull(&mut queue, 0).unwrap();

    let mut queue = queue.restarted();
    stream.consumer.role = Role::Gone;
    stream.consumer.keeps_locks = false;
    stream.pull(&mut queue, 0).unwrap();
    assert_eq!(queue.pull_all(), [0]);
}
