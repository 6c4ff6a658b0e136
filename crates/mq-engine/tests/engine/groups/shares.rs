//! Each user's share of a coordinator's memory, and what operators hear before it is full.

use super::{Groups, QUORUM, join, *};
use mq_engine::Event;
use mq_groups::Options;
use mq_model::groups::{Action, Commit, Delete, Heartbeat, Init, PartitionOffset, Request};
use mq_types::ErrorReason;

const STATE_BYTES: usize = 200_000;

fn small(snapshot_interval_bytes: usize) -> Groups {
    let options = Options { state_bytes_max: STATE_BYTES, snapshot_interval_bytes, ..Options::default() };
    Groups::start(1, options)
}

fn new_group(name: &str) -> Request {
    let offsets = vec![PartitionOffset { partition: partition(0), ..PartitionOffset::default() }];
    Request::Commit(Commit { group: name.to_owned(), offsets, ..Commit::default() })
}

fn new_id(name: &str) -> Request {
    Action::Init(Init { producer_id: 1, timeout_ms: 1_000, current: None }).on(name)
}

impl Groups {
    /// Makes requests as this user until one is refused. Returns how many were taken, and the refusal.
    fn fill(&mut self, user: &'static str, request: fn(&str) -> Request) -> (usize, String) {
        self.user = user;
        let refused = |at| Some((at, self.call(request(&format!("{user}-{at:0200}"))).err()?.to_string()));
        (0..1_000).find_map(refused).expect("the share ends")
    }

    fn warnings(&self) -> Vec<String> {
        let last = self.cluster.brokers[0].events.iter().rev().find_map(|event| match event {
            Event::LimitsNear { quorum: QUORUM, warnings } => Some(warnings),
            _ => None,
        });
        last.into_iter().flatten().map(|warning| warning.message.clone()).collect()
    }
}

#[test]
fn one_user_leaves_room_for_others_also_after_a_restart() {
    type NewRequest = fn(&str) -> Request;
    let kinds: [(usize, NewRequest); 3] = [(1 << 20, new_group), (1, new_group), (1, new_id)];
    for (snapshot_interval_bytes, request) in kinds {
        let mut groups = small(snapshot_interval_bytes);
        let (count, refusal) = groups.fill("eve", request);
        assert!(count > 20 && refusal.contains("user \"eve\" may add"), "after {count}: {refusal}");
        groups.restart(0);
        groups.pass(5_000);
        assert_eq!(groups.call(request(&format!("eve-{count:0200}"))).unwrap_err().to_string(), refusal);
        assert!(groups.fill("bob", request).0 >= count / 5);
        groups.user = "";
        groups.ok(request("other"));
    }
}

#[test]
fn a_warning_names_the_user_until_groups_are_deleted_and_refusals_are_logged_once() {
    let mut groups = small(1 << 20);
    let (count, _) = groups.fill("eve", new_group);
    groups.refusal(new_group("another"));
    groups.pass(2_000);
    let events = &groups.cluster.brokers[0].events;
    assert_eq!(events.iter().filter(|event| matches!(event, Event::CoordinatorFull { .. })).count(), 1);
    let warnings = groups.warnings();
    assert!(warnings[0].contains("of 150000 bytes, and no user holds more than \"eve\""), "{warnings:?}");
    for at in 0..count {
        groups.ok(Request::Delete(Delete { group: format!("eve-{at:0200}"), ..Default::default() }));
    }
    groups.pass(2_000);
    assert!(groups.warnings().is_empty());
    assert_eq!(groups.fill("eve", new_group).0, count, "all that was charged is given back");
}

#[test]
fn assignments_do_not_take_what_is_kept_for_others() {
    let mut groups = small(1 << 20);
    groups.create_topic("b", 2, 20);
    groups.user = "eve";
    for at in 0..25 {
        let subscription = subscription(&["b"], "", "");
        groups.send(Heartbeat { group: at.to_string(), subscription, ..join("x") });
    }
    groups.pass(2_000);
    groups.refusal(new_group("another"));
    assert!(groups.fill("bob", new_group).0 > 0);
}

#[test]
fn one_user_gets_nine_tenths_of_the_transactional_ids() {
    let mut groups = Groups::single();
    groups.user = "eve";
    for at in 0..7_373 {
        groups.ask(new_id(&at.to_string()));
    }
    groups.pass(2_000);
    assert!(groups.warnings()[0].starts_with("7373 of 8192 transactional ids"), "{:?}", groups.warnings());
    assert_eq!(groups.refusal(new_id("another")), ErrorReason::Overloaded);
    groups.user = "bob";
    groups.ok(new_id("another"));
}
