//! A leader and the dispatchers of brokers, and consumers that are idle.

use super::{DELIVER_AT_HEADER, PLAIN, Queue};
use mq_model::api::{Error, RequestId};
use mq_model::controller::ArchiveAction;
use mq_model::queues::{
    ConsumerId, IDLE_WAIT_MS_MAX, LEASE_MS, Operation, Prefetch, Pull, Role, Token, Verdict,
};
use mq_queues::client::consumer::{Consumer, FeedId};
use mq_queues::client::credit::Credit;
use mq_queues::client::dispatcher::{Dispatcher, available_count};
use mq_queues::client::holder::Holder;

/// A broker's dispatcher, whose members have a prefetch of one.
struct Workers {
    dispatcher: Dispatcher<usize>,
    members: Vec<(ConsumerId, Consumer<()>, FeedId)>,
    watch: Option<RequestId>,
}

const PREFETCH: Prefetch = Prefetch { records: 1, bytes: u64::MAX, revision: 0, is_stalled: false };

impl Workers {
    fn new(broker: u32, priority: i32, count: u64) -> Workers {
        let own_id = ConsumerId { number: 0, broker };
        let mut dispatcher = Dispatcher::new(own_id, priority);
        dispatcher.add_partition();
        let members = (1..=count).map(|number| {
            let id = ConsumerId { number, broker };
            let mut consumer = Consumer::new(Role::Subscriber, Credit { records: 1, ..Credit::UNLIMITED });
            consumer.priority = priority;
            let feed = consumer.add_feed(id, format!("worker {number}"), false);
            consumer.set_dispatcher(feed, Some(own_id));
            dispatcher.join(id, format!("worker {number}"), PREFETCH);
            dispatcher.wait(id, 1, PREFETCH, number as usize - 1);
            (id, consumer, feed)
        });
        let members = members.collect();
        Workers { dispatcher, members, watch: None }
    }

    /// Watches and pulls until nothing is left to do. Returns who has got what.
    fn run(&mut self, queue: &mut Queue) -> Vec<(usize, Token)> {
        let mut got = Vec::new();
        loop {
            if let Some((member, grant)) = self.dispatcher.next_grant() {
                let (id, consumer, feed) = &mut self.members[member];
                let pull = consumer.pull_granted(*feed, &grant, |count| count).expect("room for the grant");
                let request = queue.ask(Operation::Pull(consumer.sending(*feed, &pull, false)));
                let pulled = queue.pulled(request).expect("a reply at once");
                consumer.pulled(*feed, &pulled, 0);
                consumer.free_reserved(*feed, 0);
                self.dispatcher.end_grant(&grant, Some(available_count(&pulled)));
                got.extend(pulled.deliveries.iter().map(|delivery| (member, delivery.token)));
                if pulled.deliveries.is_empty() {
                    self.dispatcher.wait(*id, 1, PREFETCH, member);
                }
            } else if self.dispatcher.needs_watch(0) {
                let watch = Operation::Pull(self.dispatcher.pull(0, IDLE_WAIT_MS_MAX, true));
                let watch = *self.watch.get_or_insert_with(|| queue.ask(watch));
                let Some(pulled) = queue.pulled(watch) else { return got };
                self.watch = None;
                self.dispatcher.note_available(0, available_count(&pulled));
            } else {
                queue.call(Operation::Pull(self.dispatcher.pull(0, 0, true))).expect("a renewed lease");
                return got;
            }
        }
    }

    fn answer(&mut self, queue: &mut Queue, (member, token): (usize, Token), verdict: Verdict) {
        assert_eq!(queue.ack(verdict, &[token]), 0);
        let (id, consumer, feed) = &mut self.members[member];
        consumer.acknowledge(*feed, mq_model::queues::Ack::new(verdict, vec![token]), (), 0);
        consumer.next_acks(*feed, 0);
        consumer.acks_answered(*feed, Ok(Vec::new()), false, 0);
        self.dispatcher.wait(*id, 1, PREFETCH, member);
    }
}

#[test]
fn members_count_as_subscribers_and_take_turns() {
    let mut queue = Queue::with(&[]);
    let mut workers = Workers::new(1, 0, 3);
    assert_eq!(workers.run(&mut queue), []);
    let summary = queue.summary();
    assert_eq!(summary.subscribers_count, 3);
    assert_eq!(
        Vec::from_iter(summary.consumers.iter().map(|it| &*it.label)),
        ["worker 1", "worker 2", "worker 3"]
    );
    assert!(matches!(queue.join(9, Role::Exclusive), Err(Error::QueueInUse { .. })));

    for turn in 0..6 {
        queue.send(&[PLAIN]);
        let got = workers.run(&mut queue);
        assert_eq!(Vec::from_iter(got.iter().map(|(member, _)| *member)), [turn % 3]);
        workers.answer(&mut queue, got[0], Verdict::Accept);
    }
    assert_eq!(queue.summary().consumers.len(), 3);
}

#[test]
fn a_lower_priority_gets_only_what_the_members_of_a_higher_one_have_no_room_for() {
    let mut queue = Queue::with(&[]);
    let mut high = Workers::new(1, 5, 2);
    let mut low = Workers::new(2, 0, 5);
    assert_eq!([high.run(&mut queue), low.run(&mut queue)], [[], []]);

    queue.send(&[PLAIN; 2]);
    assert_eq!(low.run(&mut queue), []);
    assert_eq!(high.run(&mut queue).len(), 2);
    queue.send(&[PLAIN; 3]);
    assert_eq!(high.run(&mut queue), []);
    assert_eq!(low.run(&mut queue).len(), 3);
}

#[test]
fn a_retry_goes_to_another_member_and_at_once_to_the_only_one() {
    for count in [1, 2] {
        let mut queue = Queue::with(&[]);
        let mut workers = Workers::new(1, 0, count);
        queue.send(&[PLAIN]);
        let first = workers.run(&mut queue)[0];
        workers.answer(&mut queue, first, Verdict::Return);

        // The last holder has waited longest.
        for member in 1..count as usize {
            workers.dispatcher.wait(workers.members[member].0, 1, PREFETCH, member);
        }
        assert_eq!(workers.run(&mut queue)[0].0, count as usize - 1);
    }
}

#[test]
fn a_limit_spares_records_only_while_a_member_has_room() {
    let mut queue = Queue::with(&[("length.max", "0")]);
    let mut workers = Workers::new(1, 0, 2);
    workers.run(&mut queue);
    for delivered_count in [1, 1, 0] {
        queue.send(&[PLAIN]);
        assert_eq!(workers.run(&mut queue).len(), delivered_count);
    }
    assert_eq!(queue.counts(), [0, 2, 0, 1]);
}

fn idle_pull(holder: &mut Holder) -> Operation {
    let presence = Some(holder.presence(Role::Subscriber));
    Operation::Pull(Pull { presence, records_max: 1, wait_ms: IDLE_WAIT_MS_MAX, ..Pull::default() })
}

#[test]
fn an_idle_pull_needs_no_ticks_and_ends_when_its_broker_stops() {
    let mut queue = Queue::with(&[]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let pull = queue.ask(idle_pull(&mut holder));
    queue.broker.pass(3_500);
    assert_eq!(queue.broker.shards[0].engine.sleeping_count(), 1);

    queue.broker.shards[0].inputs.push(mq_engine::Input::Stop);
    queue.broker.settle();
    assert!(matches!(queue.reply(pull), Some(Err(Error::NoLeader { .. }))));
}

#[test]
fn an_idle_pull_keeps_the_lease_and_leaves_a_usual_one() {
    let mut queue = Queue::with(&[]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let pull = queue.ask(idle_pull(&mut holder));
    queue.broker.pass(LEASE_MS + 5_000);
    assert_eq!(queue.summary().subscribers_count, 1);

    queue.send(&[PLAIN]);
    assert_eq!(queue.got(&mut holder, pull), Some(vec![0]));
    queue.broker.pass(LEASE_MS + 200);
    assert_eq!(queue.summary().subscribers_count, 0);
    assert_eq!(queue.pull_all(), [0]);
}

#[test]
fn an_idle_pull_is_answered_on_time_and_its_queue_is_not_abandoned_at_once() {
    let mut queue = Queue::with(&[("auto.delete", "true")]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let pull = queue.ask(idle_pull(&mut holder));
    queue.broker.pass(u64::from(IDLE_WAIT_MS_MAX) - 200);
    assert_eq!(queue.got(&mut holder, pull), None);
    queue.broker.pass(400);
    assert_eq!(queue.got(&mut holder, pull), Some(vec![]));

    queue.broker.pass(LEASE_MS);
    let summary = queue.summary();
    assert_eq!((summary.subscribers_count, summary.is_abandoned), (0, false));
}

#[test]
fn an_idle_pull_gets_nothing_after_a_hand_over_to_the_standby() {
    let mut queue = Queue::with(&[]);
    queue.take_first_backup();
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    queue.send_with(DELIVER_AT_HEADER, queue.broker.now.wall_ms + 5_000);
    let presence = Some(holder.presence(Role::Subscriber));
    let pull = queue.ask(Operation::Pull(Pull {
        presence,
        records_max: 1,
        wait_ms: IDLE_WAIT_MS_MAX,
        ..Pull::default()
    }));
    queue.broker.settle();

    queue.broker.control(ArchiveAction::HandOver("last".to_owned()).into()).unwrap();
    queue.broker.pass(6_000);
    assert_eq!(queue.got(&mut holder, pull), Some(vec![]));
}
