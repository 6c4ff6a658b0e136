//! Virtual hosts, and the policies that their queues follow.

use crate::images::topic_id;
use crate::operator::Operator;
use crate::shares::at_level;
use mq_amqp_wire::{Table, Value};
use mq_model::amqp::DerivedConfigs;
use mq_model::controller::{Declare, QueueAction, QueueChange, Request};
use mq_model::image::{DeclaredQueue, HostSettings, Policy};
use mq_types::Level;

fn in_shop(name: &str, action: QueueAction) -> Request {
    let (name, host) = (name.to_owned(), "shop".to_owned());
    Request::ChangeQueues(QueueChange { name, host, action: Some(action), needs_created_host: true })
}

fn with_shop() -> Operator {
    let mut operator = at_level(Level::TWELFTH);
    let create = QueueAction::SetHost(HostSettings::default());
    let change = QueueChange { host: "shop".to_owned(), action: Some(create), ..QueueChange::default() };
    operator.ask(Request::ChangeQueues(change)).unwrap();
    operator
}

/// Declares the queue `jobs`, which may have 50 messages.
fn declare() -> Request {
    let arguments = Table::from_iter([("x-max-length", Value::I64(50))]);
    let configs = DerivedConfigs::of(&arguments, false).of_queue;
    let topic_id = topic_id(9).0.to_vec().into();
    let queue = DeclaredQueue { topic_id, arguments: arguments.to_bytes(), ..DeclaredQueue::default() };
    let declare = Declare { queue, topic: "shop.jobs".to_owned(), configs, ..Declare::default() };
    in_shop("jobs", QueueAction::Declare(Box::new(declare)))
}

fn set_policy(name: &str, pattern: &str, priority: i64, (key, value): (&str, i64)) -> Request {
    let definition = Table::from_iter([(key, Value::I64(value))]).to_bytes();
    let policy =
        Policy { pattern: pattern.to_owned(), apply_to: "all".to_owned(), priority, definition, revision: 0 };
    in_shop(name, QueueAction::SetPolicy(policy))
}

/// The policy of `jobs`, its length and its time to live.
fn standing(operator: &Operator) -> String {
    let image = operator.image();
    let configs = &image.topics[&topic_id(9)].queues[DeclaredQueue::GROUP].configs;
    let config = |key: &str| configs.get(key).map_or("-", String::as_str);
    format!(
        "{} {} {}",
        image.topology.queue("shop", "jobs").unwrap().policy,
        config("length.max"),
        config("ttl.ms")
    )
}

#[test]
fn a_queue_follows_the_highest_policy_in_whatever_order_they_come() {
    let all = [
        declare(),
        set_policy("low", "", 1, ("message-ttl", 7)),
        set_policy("high", "^j", 2, ("max-length", 5)),
        set_policy("other", "^x", 3, ("max-length", 1)),
    ];
    for mut order in 0..24 {
        let (mut operator, mut left) = (with_shop(), all.to_vec());
        while !left.is_empty() {
            let count = left.len();
            operator.ask(left.remove(order % count)).unwrap();
            order /= count;
        }
        assert_eq!(standing(&operator), "high 5 -");

        for (request, expected) in [
            (set_policy("high", "^j", 2, ("max-length", 99)), "high 50 -"),
            (set_policy("high", "^k", 2, ("max-length", 5)), "low 50 7"),
            (in_shop("low", QueueAction::DeletePolicy(())), " 50 -"),
        ] {
            operator.ask(request).unwrap();
            assert_eq!(standing(&operator), expected);
        }
    }
}

#[test]
fn a_deleted_host_leaves_nothing_and_takes_no_late_declaration() {
    let mut operator = with_shop();
    operator.ask(declare()).unwrap();
    operator.ask(set_policy("p", "", 0, ("max-length", 5))).unwrap();
    operator.ask(in_shop("", QueueAction::DeleteHost(()))).unwrap();
    assert!(operator.image().topology.hosts.is_empty() && operator.image().topic("shop.jobs").is_none());
    operator.ask(declare()).unwrap_err();
    assert!(operator.image().topology.hosts.is_empty());
}

#[test]
fn a_creation_may_be_repeated_but_replaces_no_host_or_policy() {
    let create_host = |description: &str| {
        let settings = HostSettings { description: description.to_owned(), ..HostSettings::default() };
        let action = Some(QueueAction::CreateHost(settings));
        Request::ChangeQueues(QueueChange { host: "shop".to_owned(), action, ..QueueChange::default() })
    };
    let create_policy = |pattern: &str| {
        let definition = Table::from_iter([("max-length", Value::I64(1))]).to_bytes();
        let policy = Policy {
            pattern: pattern.to_owned(),
            apply_to: "all".to_owned(),
            definition,
            ..Policy::default()
        };
        in_shop("p", QueueAction::CreatePolicy(policy))
    };
    assert!(with_shop().ask(create_policy("first")).unwrap_err().contains("level 16"));

    let mut operator = at_level(Level::SIXTEENTH);
    for create in [create_host, create_policy] {
        operator.ask(create("first")).unwrap();
        operator.ask(create("first")).unwrap();
        assert!(operator.ask(create("second")).unwrap_err().contains("already exists"));
    }
}
