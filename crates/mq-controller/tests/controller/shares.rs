//! Each user's share of the limits on metadata.

use crate::images::{AT_MS, configs, create, topic_id};
use crate::operator::Operator;
use mq_controller::{ClusterCommand, Command, LeaderView, Options};
use mq_model::api::Error;
use mq_model::controller::{Configure, Declare, QueueAction, QueueChange, Request};
use mq_model::image::{Binding, DeclaredQueue, Exchange, GroupConfigs, QUEUES_PER_TOPIC_MAX_COUNT};
use mq_types::{Index, Level};
use std::collections::BTreeMap;

fn options() -> Options {
    Options { partitions_per_cluster_max: 101, topology_bytes_max: 20_000, ..Options::default() }
}

/// One broker, and the topic "a" with one partition.
pub(crate) fn at_level(level: Level) -> Operator {
    let mut operator = Operator::with(options(), 1, &[&[1]]);
    let mut info = operator.image().brokers.values().next().unwrap().clone();
    info.levels = mq_types::Levels::SUPPORTED;
    operator.apply(&Command::RegisterBroker { broker: mq_types::BrokerId(1), info });
    operator.apply(&Command::Cluster(ClusterCommand::RaiseLevel { level }));
    assert_eq!(operator.image().level, level);
    operator
}

fn by(user: &str, request: Request) -> Request {
    if user.is_empty() {
        request
    } else {
        Request::Charged { user: user.to_owned(), request: Box::new(request) }
    }
}

fn new_topic(id: u8, partition_count: u32) -> Request {
    Request::CreateTopic {
        name: format!("t{id}"),
        topic_id: topic_id(id),
        partition_count: Some(partition_count),
        replication_factor: None,
        configs: BTreeMap::new(),
        validate_only: false,
    }
}

fn change(name: &str, action: QueueAction) -> Request {
    Request::ChangeQueues(QueueChange {
        name: name.to_owned(),
        host: "/".to_owned(),
        action: Some(action),
        needs_created_host: false,
    })
}

fn binding(number: u8) -> Binding {
    let (source, destination) = ("amq.direct".to_owned(), "amq.fanout".to_owned());
    Binding { source, key: format!("{number:0100}"), destination, is_to_exchange: true, ..Binding::default() }
}

fn queue(number: u8) -> Request {
    let topic_id = topic_id(number).0.to_vec().into();
    let queue = DeclaredQueue { topic_id, arguments: vec![0; 200].into(), ..DeclaredQueue::default() };
    let declare = Declare { queue, topic: format!("q{number}"), ..Declare::default() };
    change(&format!("q{number}"), QueueAction::Declare(Box::new(declare)))
}

#[test]
fn one_user_is_refused_after_a_warning_and_leaves_room_for_the_next() {
    type NewRequest = fn(u8) -> Request;
    let kinds: [(&str, NewRequest); 5] = [
        ("partitions", |number| new_topic(number, 1)),
        ("topology", |number| change("", QueueAction::Bind(binding(number)))),
        ("topology", queue),
        ("topology", |number| {
            let exchange = Exchange { arguments: vec![0; 100].into(), ..Exchange::default() };
            change(&number.to_string(), QueueAction::DeclareExchange(exchange))
        }),
        ("queues of a", |number| {
            let configure = Configure { topic_id: topic_id(1).0.to_vec().into(), ..Configure::default() };
            change(&format!("g{number}"), QueueAction::Configure(configure))
        }),
    ];
    for (subject, request) in kinds {
        let mut operator = at_level(Level::THIRD);
        for number in (200..QUEUES_PER_TOPIC_MAX_COUNT).filter(|_| subject == "queues of a") {
            let Request::ChangeQueues(first) = request(0) else { unreachable!() };
            let change = QueueChange { name: format!("old-{number}"), ..first };
            operator.apply(&Command::Cluster(ClusterCommand::ChangeQueues(change)));
        }
        let refusal = (2..250).find_map(|number| operator.ask(by("eve", request(number))).err()).unwrap();
        assert!(refusal.contains("user \"eve\" holds"), "{subject}: {refusal}");
        let warnings = mq_controller::near_limits(&operator.image(), &options());
        let warning = warnings.iter().find(|warning| warning.subject == subject).unwrap();
        assert!(warning.message.contains("\"eve\""), "{warning:?}");
        for (user, number) in [("bob", 250), ("bob", 251), ("", 252)] {
            operator.ask(by(user, request(number))).unwrap();
        }
    }
}

#[test]
fn partitions_are_charged_to_who_adds_them_until_their_topic_is_purged() {
    let mut operator = at_level(Level::THIRD);
    let grow = |partition_count| Request::AddPartitions {
        name: "a".to_owned(),
        topic_id: None,
        partition_count,
        validate_only: false,
    };
    operator.ask(by("eve", grow(92))).unwrap_err();
    operator.ask(by("eve", grow(91))).unwrap();
    assert_eq!(operator.image().topic("a").unwrap().charged_to, "eve");
    operator.apply(&Command::DeleteTopic { topic_id: topic_id(1) });
    operator.ask(by("eve", new_topic(2, 1))).unwrap_err();
    operator.apply(&Command::PurgeTopic { topic_id: topic_id(1), in_trash_since_ms: None });
    assert_eq!(mq_controller::near_limits(&operator.image(), &options()), []);
    operator.ask(by("eve", new_topic(2, 91))).unwrap();
    operator.ask(new_topic(3, 10)).unwrap();
}

#[test]
fn another_user_removes_a_binding_and_the_configs_of_a_group_name_their_user() {
    let mut operator = at_level(Level::THIRD);
    operator.ask(by("eve", change("", QueueAction::Bind(binding(1))))).unwrap();
    assert_eq!(
        operator.image().topology.hosts["/"].bindings.of("amq.direct").next().unwrap().charged_to,
        "eve"
    );
    operator.ask(by("bob", change("", QueueAction::Unbind(binding(1))))).unwrap();
    assert!(operator.image().topology.hosts.is_empty());
    let set = GroupConfigs { set: configs(&[("lock.ms", "5")]), ..GroupConfigs::default() };
    operator.ask(by("eve", change("g", QueueAction::ConfigureGroup(set)))).unwrap();
    assert_eq!(operator.image().group_configs["g"].charged_to, "eve");
}

#[test]
fn what_a_user_has_proposed_counts_before_it_is_applied() {
    let operator = at_level(Level::THIRD);
    let claims = mq_controller::claims(&operator.image(), "eve", &create(2, "b", &[&[1][..]; 90]));
    let view = LeaderView { claims: [(Index(99), claims)].into(), ..LeaderView::default() };
    let plan = |user| operator.log.controller.plan(&view, AT_MS, by(user, new_topic(3, 5)));
    assert!(matches!(plan("eve"), Err(Error::Overloaded { .. })));
    plan("bob").unwrap();
}

#[test]
fn a_charge_is_one_more_field_of_its_command() {
    let plain = create(2, "b", &[&[1]]);
    let charged = Command::Charged { user: "eve".to_owned(), command: Box::new(plain.clone()) };
    assert_eq!(charged.encode(), [&plain.encode()[..], &b"\xfa\x01\x03eve"[..]].concat());
    assert_eq!(Command::decode(&charged.encode()), Ok(charged));
}
