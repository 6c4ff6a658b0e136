//! A session keeps its locks through every kind of interruption, for one lease.

use super::credit::{offsets, prefetch};
use super::{PLAIN, Queue};
use mq_engine::Input;
use mq_model::api::Error;
use mq_model::queues::{
    ConsumerId, LEASE_MS, LossCause, Offsets, Operation, Pull, Pulled, Reply, Role, Token, Verdict,
};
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

    /// The same as [`Stream::new`], for a worker that is told of its lost locks.
    fn of_worker(number: u32, held: &[Token]) -> Stream {
        let mut stream = Stream::new(number, held);
        stream.consumer.set_concurrency(9, 0);
        stream
    }

    /// The offsets and causes of the losses that the next pull reports for the first time.
    fn losses(&mut self, queue: &mut Queue) -> Vec<(u64, LossCause)> {
        let pull = self.consumer.sending(self.feed, &Credit::NONE.pull(0, HOLD_MS), false);
        let pulled: Pulled = queue.call(Operation::Pull(pull)).and_then(TryInto::try_into).expect("it leads");
        self.consumer.pulled(self.feed, &pulled, 0);
        if pulled.is_unknown {
            return self.losses(queue);
        }
        let news = self.consumer.lose(self.feed, pulled.lost);
        news.iter().map(|lost| (lost.token.offset, lost.cause())).collect()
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

/// A worker that holds the records 0 to 4.
fn working() -> (Queue, Stream, Vec<Token>) {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 5]);
    let mut stream = Stream::of_worker(1, &[]);
    let tokens = stream.pull(&mut queue, 5).expect("it is the first stream");
    (queue, stream, tokens)
}

#[test]
fn a_worker_learns_why_each_lock_has_ended_without_its_ack_even_if_a_reply_is_lost() {
    let (mut queue, mut stream, tokens) = working();
    queue.delete_before(1);
    queue.call(Operation::Settle(Offsets { offsets: vec![1] })).unwrap();
    queue.call(Operation::ReleaseLocks(Offsets { offsets: vec![2] })).unwrap();
    queue.ack(Verdict::Accept, &tokens[3..4]);

    let unanswered = stream.consumer.sending(stream.feed, &Pull::default(), false);
    queue.call(Operation::Pull(unanswered)).unwrap();
    let expected = [(0, LossCause::Other), (1, LossCause::Cancelled), (2, LossCause::Other)];
    assert_eq!(stream.losses(&mut queue), expected);

    stream.stay(&mut queue, 59);
    assert_eq!(stream.losses(&mut queue), []);
    queue.broker.pass(1_000);
    assert_eq!(stream.losses(&mut queue), [(4, LossCause::TimedOut)]);
}

#[test]
fn a_loss_ends_the_waiting_pull() {
    let (mut queue, mut stream, _) = working();
    let pull = stream.consumer.pull_records(stream.feed, |count| count).expect("it has room");
    let waiting = queue.ask(Operation::Pull(stream.consumer.sending(stream.feed, &pull, false)));
    assert_eq!(queue.pulled(waiting), None);

    queue.call(Operation::Settle(Offsets { offsets: vec![1] })).unwrap();
    assert!(queue.pulled(waiting).is_some());
}

#[test]
fn a_resumed_session_learns_which_of_its_locks_are_gone() {
    for (restarts, cause) in [(false, LossCause::Cancelled), (true, LossCause::Other)] {
        let (mut queue, mut stream, tokens) = working();
        stream.detach(&mut queue, false);
        queue.call(Operation::Settle(Offsets { offsets: vec![1] })).unwrap();
        if restarts {
            queue = queue.restarted();
        }
        assert_eq!(Stream::of_worker(2, &tokens).losses(&mut queue), [(1, cause)]);
        assert_eq!(queue.counts(), [0, 4, 0, 0]);
    }
}

#[test]
fn a_worker_whose_session_has_ended_loses_all_locks_and_its_answers_do_no_harm() {
    let (mut queue, mut stream, tokens) = working();
    queue.broker.pass(2 * LEASE_MS + 1_000);
    assert_eq!(stream.losses(&mut queue).len(), 5);

    let of_other = queue.pull(2);
    for verdict in [Verdict::Return, Verdict::Release, Verdict::Postpone] {
        assert_eq!(queue.ack(verdict, &tokens), of_other.len());
    }
    assert_eq!(ready_with_attempts(&mut queue), [(2, 0), (3, 0), (4, 0)]);
    assert_eq!(queue.ack(Verdict::Renew, &of_other), 0);
}
