//! An operator sees who holds a record, and changes only the locks and the deaths that were shown.

use super::{PLAIN, Queue};
use mq_model::queues::ConditionalAction::{self, PurgeDead, Redrive, ReleaseLocks, Settle};
use mq_model::queues::{
    Cause, ConditionalChange, DeathFilter, Item, Offsets, Operation, Peek, Pull, Reply, Verdict,
};

impl Queue {
    fn shown_items(&mut self) -> Vec<Item> {
        match self.call(Operation::Peek(Peek { items_max: 1_000, ..Peek::default() })) {
            Ok(Reply::Peeked(peeked)) => peeked.items,
            other => panic!("{other:?}"),
        }
    }

    /// Locks two records for `ReleaseLocks`, and otherwise makes them dead letters.
    fn with_two_for(action: ConditionalAction) -> Queue {
        let mut queue = Queue::with(&[]);
        queue.send(&[PLAIN; 2]);
        queue.lock_or_reject(action);
        queue
    }

    fn lock_or_reject(&mut self, action: ConditionalAction) {
        let tokens = self.pull(2);
        if action != ReleaseLocks {
            self.ack(Verdict::Reject, &tokens);
        }
    }

    /// Gives record 0 another lock or another death.
    fn repeat_first(&mut self, action: ConditionalAction) {
        self.broker.pass(10);
        let first = Offsets { offsets: vec![0] };
        let undo =
            if action == ReleaseLocks { Operation::ReleaseLocks(first) } else { Operation::Redrive(first) };
        assert_eq!(self.call(undo), Ok(Reply::Changed(1)));
        self.lock_or_reject(action);
    }
}

fn of_shown(action: ConditionalAction, shown: &[Item]) -> Operation {
    Operation::ChangeIf(ConditionalChange {
        action: action.into(),
        offsets: shown.iter().map(|item| item.offset).collect(),
        versions: shown.iter().map(|item| item.version.expect("it is locked or dead")).collect(),
        ..ConditionalChange::default()
    })
}

#[test]
fn a_change_by_version_spares_a_later_lock_or_death() {
    for action in [Settle, Redrive, ReleaseLocks] {
        let mut queue = Queue::with_two_for(action);
        let shown = queue.shown_items();
        queue.repeat_first(action);
        let before = queue.shown_items();

        assert_eq!(queue.call(of_shown(action, &shown[..1])), Ok(Reply::Changed(0)), "{action:?}");
        assert_eq!(queue.shown_items(), before, "{action:?}");
        assert_eq!(queue.call(of_shown(action, &shown)), Ok(Reply::Changed(1)), "{action:?}");
        assert_eq!(queue.shown_items()[0], before[0], "{action:?}");
    }
}

#[test]
fn a_change_of_all_records_spares_the_locks_and_deaths_after_its_counts() {
    for action in [PurgeDead, Redrive, ReleaseLocks] {
        let mut queue = Queue::with_two_for(action);
        let as_of_ms = queue.summary().as_of_ms;
        queue.repeat_first(action);
        let later = queue.shown_items().remove(0);

        let change = ConditionalChange { action: action.into(), as_of_ms, ..ConditionalChange::default() };
        assert_eq!(queue.call(Operation::ChangeIf(change)), Ok(Reply::Changed(1)), "{action:?}");
        assert_eq!(queue.shown_items()[0], later, "{action:?}");
    }
}

#[test]
fn a_dead_letter_is_not_dropped_while_its_redrive_is_on_its_way() {
    let mut queue = Queue::with_two_for(Settle);
    let shown = queue.shown_items();
    queue.ask(Operation::Redrive(Offsets { offsets: vec![0] }));
    assert_eq!(queue.call(of_shown(Settle, &shown[..1])), Ok(Reply::Changed(0)));
    assert_eq!(queue.counts(), [1, 0, 0, 1]);
}

#[test]
fn a_filter_finds_its_dead_letters_behind_steps_that_match_nothing() {
    for (action, ready_count) in [(Redrive, 1), (PurgeDead, 0)] {
        let mut queue = Queue::with_short_lookahead(&[]);
        queue.send(&[PLAIN; 200]);
        queue.reject_each();

        for (cause, changed_count) in [(Cause::Expired, 0), (Cause::Rejected, 1)] {
            let filter = DeathFilter { cause: Some(cause.into()), reason: Some("150".to_owned()) };
            let change = ConditionalChange { action: action.into(), filter, ..ConditionalChange::default() };
            let id = queue.ask(Operation::ChangeIf(change));
            queue.broker.pass(500); // a step without an entry is followed by the next one at the leader's alarm
            assert_eq!(queue.reply(id), Some(Ok(Reply::Changed(changed_count))));
        }
        assert_eq!(queue.counts(), [ready_count, 0, 0, 199]);
    }
}

#[test]
fn a_polling_worker_is_named_with_its_lock_and_counts_as_busy_until_it_has_gone() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 2]);
    let locked_at_ms = queue.broker.now.wall_ms;
    let id =
        queue.ask(Operation::Pull(Pull { records_max: 1, label: "mailer".to_owned(), ..Pull::default() }));
    let token = queue.pulled(id).expect("it does not wait").deliveries[0].token;
    let busy = "its workers poll for records, and are busy with earlier ones";

    queue.broker.pass(11_000);
    queue.ack(Verdict::Renew, &[token]);
    let item = queue.shown_items().remove(0);
    assert_eq!((item.holder.as_deref(), item.locked_at_ms), (Some("mailer"), Some(locked_at_ms)));
    assert_eq!(queue.summary().obstacle, busy, "it holds a lock");

    queue.send(&[PLAIN]);
    let next = queue.pull(1)[0];
    queue.ack(Verdict::Accept, &[token, next]);
    assert_eq!(queue.summary().obstacle, busy, "it is between two requests");
    queue.broker.pass(11_000);
    assert_eq!(queue.summary().obstacle, "no consumer asks for records");
}
