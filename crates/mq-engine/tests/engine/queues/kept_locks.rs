//! Locks that outlast their consumer and their leader.

use super::credit::{offsets, prefetch};
use super::{PLAIN, Queue};
use mq_model::queues::{LEASE_MS, Operation, Presence, Pull, Role, Token, Verdict};
use mq_queues::client::holder::Holder;
use mq_types::Level;
use mq_types::batch::NewRecord;

impl Queue {
    fn pull_kept(&mut self, mut holder: Option<&mut Holder>, records_max: u32) -> Vec<Token> {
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
fn locks_are_restored_from_the_log_and_from_a_snapshot_from_level_14() {
    for (level, expected) in [(Level::THIRTEENTH, vec![1, 2, 3]), (Level::FOURTEENTH, vec![3])] {
        for has_snapshot in [false, true] {
            let mut queue = Queue::at_level(level, &[]);
            queue.send(&[PLAIN; 4]);
            let pulled = queue.pull_kept(None, 2);
            queue.ack(Verdict::Accept, &pulled[..1]);
            queue.orphans(1);
            if has_snapshot {
                queue.delete_before(1);
            }

            let mut queue = queue.restarted().restarted();
            queue.broker.pass(LEASE_MS);
            assert_eq!(queue.pull_all(), expected);
        }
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
