//! Locks that outlast their consumer and their leader.

use super::credit::{offsets, prefetch};
use super::{PLAIN, QUORUM, Queue, batch, produce};
use crate::brokers::Cluster;
use mq_engine::Input;
use mq_model::api;
use mq_model::controller::{self, Configure, QueueAction, QueueChange};
use mq_model::queues::{LEASE_MS, Operation, Presence, Pull, Reply, Role, Token, Verdict};
use mq_queues::client::holder::Holder;
use mq_types::TopicId;
use mq_types::batch::NewRecord;

impl Queue {
    pub(super) fn pull_kept(&mut self, mut holder: Option<&mut Holder>, records_max: u32) -> Vec<Token> {
        let presence = holder.as_mut().map(|holder| holder.presence(Role::Subscriber));
        let pull = Pull { presence, records_max, bytes_max: u64::MAX, keeps_locks: true, ..Pull::default() };
        let id = self.ask(Operation::Pull(pull));
        let pulled = self.pulled(id).expect("it does not wait");
        if let Some(holder) = holder {
            holder.pulled(&pulled, 0);
        }
        pulled.deliveries.iter().map(|delivery| delivery.token).collect()
    }

    /// Locks records for a consumer whose broker then stops.
    pub(super) fn orphans(&mut self, count: u32) -> Vec<Token> {
        let mut holder = self.subscribe(1, prefetch(9), 0);
        let tokens = self.pull_kept(Some(&mut holder), count);
        let presence = Some(Presence { is_interrupted: true, ..holder.presence(Role::Gone) });
        self.call(Operation::Pull(Pull { presence, keeps_locks: true, ..Pull::default() }))
            .expect("it leaves");
        tokens
    }
}

#[test]
fn locks_are_restored_from_the_log_and_from_a_snapshot() {
    for has_snapshot in [false, true] {
        let mut queue = Queue::with(&[]);
        queue.send(&[PLAIN; 4]);
        let pulled = queue.pull_kept(None, 2);
        queue.ack(Verdict::Accept, &pulled[..1]);
        queue.orphans(1);
        if has_snapshot {
            queue.delete_before(1);
        }

        let mut queue = queue.restarted().restarted();
        queue.broker.pass(LEASE_MS);
        assert_eq!(queue.pull_all(), [3]);
    }
}

#[test]
fn a_restored_lock_takes_every_verdict_and_ends_with_it() {
    use Verdict::{Accept, Reject, Release, Renew, Return, Unsent};
    let mut queue = Queue::with(&[("backoff.ms", "0")]);
    queue.send(&[PLAIN; 6]);
    let tokens = queue.orphans(6);

    let mut queue = queue.restarted();
    for (verdict, token) in [Accept, Reject, Renew, Release, Return, Unsent].into_iter().zip(tokens) {
        assert_eq!(queue.ack(verdict, &[token]), 0, "{verdict:?}");
    }
    assert_eq!(queue.restarted().counts(), [3, 1, 0, 1]);
}

#[test]
fn a_renewal_is_kept_and_an_orphan_expires_without_an_attempt() {
    let mut queue = Queue::with(&[("lock.ms", "8000")]);
    queue.send(&[PLAIN; 2]);
    let tokens = queue.orphans(2);
    queue.broker.pass(5_000);
    assert_eq!(queue.ack(Verdict::Renew, &tokens[..1]), 0);

    let mut queue = queue.restarted();
    queue.broker.pass(2_000);
    let again = queue.pull(9);
    assert_eq!((offsets(&again), again[0].attempts), (vec![1], 0));
}

#[test]
fn a_new_leader_waits_one_lease_for_a_consumer_to_name_its_locks() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 2]);
    let [mut late, mut failed] = [1, 2].map(|number| queue.subscribe(number, prefetch(1), 0));
    queue.pull_kept(Some(&mut late), 1);
    queue.pull_kept(Some(&mut failed), 1);
    queue.broker.pass(100); // the next tick logs the locks

    let mut queue = queue.restarted();
    queue.broker.pass(LEASE_MS / 2);
    assert_eq!(queue.pull(9), []);
    queue.pull_kept(Some(&mut late), 0); // it learns that it must name its locks
    queue.pull_kept(Some(&mut late), 0);
    queue.broker.pass(LEASE_MS / 2);
    assert_eq!(queue.pull_all(), [1]);
}

#[test]
fn an_orphan_is_not_overtaken_in_an_ordered_queue() {
    for config in ["key.order", "single.consumer"] {
        let mut queue = Queue::with(&[(config, "true")]);
        queue.send(&[NewRecord { key: Some(b"k"), ..PLAIN }; 2]);
        let tokens = queue.orphans(1);

        let mut queue = queue.restarted();
        let mut successor = queue.subscribe(2, prefetch(9), 0);
        let waiting = queue.wait(&mut successor, Role::Subscriber);
        assert_eq!(queue.got(&mut successor, waiting), None, "{config}");
        queue.ack(Verdict::Accept, &tokens);
        assert_eq!(queue.got(&mut successor, waiting), Some(vec![1]), "{config}");
    }
}

#[test]
fn a_delivery_causes_no_write_and_its_lock_rides_on_the_next_one_or_a_tick_or_a_stop() {
    type Follow = fn(&mut Queue);
    let followers: [(Follow, &[u64]); 5] = [
        (|_| {}, &[1]),
        (|queue| queue.send(&[PLAIN]), &[2]),
        (|queue| queue.broker.pass(100), &[]),
        (|queue| queue.broker.shards[0].inputs.push(Input::Stop), &[]),
        (|queue| assert_eq!(queue.ack(Verdict::Renew, &[]), 0), &[]),
    ];
    for (index, (follow, delivered_again)) in followers.into_iter().enumerate() {
        let mut queue = Queue::with(&[]);
        queue.send(&[PLAIN; 2]);
        let first = queue.pull_kept(None, 1);
        queue.ack(Verdict::Accept, &first);

        assert_eq!(offsets(&queue.pull_kept(None, 1)), [1]);
        follow(&mut queue);
        queue.broker.settle();
        assert_eq!(queue.restarted().pull_all(), delivered_again, "case {index}");
    }
}

#[test]
fn a_lock_is_logged_before_the_leadership_is_transferred() {
    let mut cluster = Cluster::of(3);
    cluster.pass(5_000);
    let topic_id = TopicId([1; 16]);
    let create = controller::Request::CreateTopic {
        name: "a".to_owned(),
        topic_id,
        partition_count: Some(1),
        replication_factor: Some(3),
        configs: Default::default(),
        validate_only: false,
    };
    cluster.control(&create).expect("the name is free");
    let configure = Configure { topic_id: topic_id.0.to_vec().into(), ..Configure::default() };
    let action = Some(QueueAction::Configure(configure));
    let change = QueueChange { name: "q".to_owned(), action, ..QueueChange::default() };
    cluster.control(&controller::Request::ChangeQueues(change)).expect("the change is valid");
    cluster.pass(2_000);

    let call = |cluster: &mut Cluster, request| {
        let leader = cluster.leader(QUORUM);
        let id = cluster.brokers[leader].ask(request);
        cluster.settle();
        cluster.brokers[leader].replies.remove(&id).expect("it does not wait").expect("it is valid")
    };
    let queue = cluster.brokers[0].image.topic("a").expect("it was created").queues["q"].id;
    let pull_one = |cluster: &mut Cluster| {
        let pull = Pull { records_max: 1, bytes_max: u64::MAX, keeps_locks: true, ..Pull::default() };
        match call(cluster, api::Request::Queue { quorum: QUORUM, request: Operation::Pull(pull).on(queue) })
        {
            api::Reply::Queue(Reply::Pulled(pulled)) => pulled.deliveries[0].token.offset,
            other => panic!("{other:?}"),
        }
    };
    call(&mut cluster, produce(batch(&[PLAIN; 3])));
    assert_eq!([pull_one(&mut cluster), pull_one(&mut cluster)], [0, 1]);

    let old_leader = cluster.leader(QUORUM);
    call(&mut cluster, api::Request::TransferLeader { quorum: QUORUM, to: None, validate_only: false });
    cluster.pass(2_000);
    assert_ne!(cluster.leader(QUORUM), old_leader);
    assert_eq!(pull_one(&mut cluster), 2);
}
