//! The words for each kind of change.

use super::arguments::LIST_BYTES_MAX;
use super::*;
use crate::queueing::{QueuePartition, ResolvedQueue};
use mq_amqp_wire::{Table, Value};
use mq_model::access::{AlterUser, Change, CreateUser, PasswordKeys, Quota, Rules, SetQuota};
use mq_model::controller::{Configure, Declare, QueueAction, QueueChange, RecoverPartition};
use mq_model::groups::{self, PartitionOffset, TopicPartition};
use mq_model::image::{
    Binding, BrokerConfigs, DeclaredQueue, Exchange, GroupConfigs, Policy, QueueInfo, Topic,
};
use mq_model::queues::{Offsets, Operation};
use mq_node::{OffsetSpec, ResolvedPartition};
use mq_types::{BrokerId, Level, PartitionId, QuorumId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

const ORDERS: TopicId = TopicId([0x11; 16]);
const BILLS: TopicId = TopicId([0x22; 16]);

/// The topic "orders" has the queue "packers" (id 7), and "shop.bills-1" has AMQP's queue "bills" (id 8).
fn image() -> Image {
    let mut image = Image { level: Level::SECOND, ..Image::default() };
    let packers = QueueInfo { id: 7, ..QueueInfo::default() };
    let bills = QueueInfo {
        id: 8,
        amqp_host: Some("shop".into()),
        amqp_name: "bills".into(),
        ..QueueInfo::default()
    };
    for (id, name, group, queue) in
        [(ORDERS, "orders", "packers", packers), (BILLS, "shop.bills-1", "amqp", bills)]
    {
        let topic = Topic {
            restored: None,
            isolated_for: None,
            earlier_partition_counts: Vec::new(),
            defaults: Default::default(),
            charged_to: String::new(),
            id,
            name: name.into(),
            configs: BTreeMap::new(),
            replication_factor: 1,
            partitions: Vec::new(),
            deleted_at_ms: None,
            queues: [(group.into(), queue)].into(),
        };
        image.topics.insert(Arc::new(topic));
        image.names.insert(name.into(), id);
    }
    let host = Arc::make_mut(&mut image.topology).hosts.entry("shop".to_owned()).or_default();
    host.queues.insert("bills".into(), DeclaredQueue::default());
    image
}

fn set(name: &str, value: &str) -> BTreeMap<String, String> {
    [(name.to_owned(), value.to_owned())].into()
}

#[track_caller]
fn check(request: &Request, expected: &str) {
    assert_eq!(metadata_change(&image(), request), expected);
}

fn in_shop(name: &str, action: QueueAction) -> Request {
    Request::ChangeQueues(QueueChange {
        name: name.into(),
        host: "shop".into(),
        action: Some(action),
        needs_created_host: false,
    })
}

#[test]
fn changes_of_topics_name_the_topic_and_their_arguments() {
    let (name, validate_only, id) = (|| "orders".to_owned(), false, ORDERS);
    let create = Request::CreateTopic {
        name: name(),
        topic_id: id,
        partition_count: Some(6),
        replication_factor: None,
        configs: set("retention.ms", "5"),
        validate_only,
    };
    let with = r#"partitions 6, replication factor default and configs {"retention.ms": "5"}"#;
    check(&create, &format!("create topic orders with id {id}, {with}"));
    check(
        &Request::AlterTopicConfigs {
            name: name(),
            topic_id: None,
            set: set("a", "1"),
            unset: vec!["b".into()],
            validate_only,
        },
        r#"alter topic orders: set {"a": "1"}, unset ["b"]"#,
    );
    let add = Request::AddPartitions { name: name(), topic_id: None, partition_count: 9, validate_only };
    check(&add, "raise topic orders to 9 partitions");
    check(
        &Request::Placed { request: Box::new(add), placement: vec![vec![BrokerId(2), BrokerId(1)]] },
        "raise topic orders to 9 partitions, on brokers [[2, 1]]",
    );
    let delete = |name: &str, topic_id, purge| Request::DeleteTopic {
        name: name.into(),
        topic_id,
        purge,
        validate_only,
    };
    check(
        &delete("shop.bills-1", None, false),
        r#"delete topic shop.bills-1 (queue "bills" in vhost "shop")"#,
    );
    check(&delete("", Some(id), true), &format!("purge topic orders with id {id}"));
    check(&Request::RestoreTopic { topic_id: id }, &format!("restore topic orders with id {id}"));
}

#[test]
fn changes_of_the_cluster_and_of_partitions_name_their_arguments() {
    let (broker, validate_only) = (BrokerId(2), false);
    check(
        &Request::ReassignPartition {
            topic: "orders".into(),
            partition: 3,
            brokers: vec![broker],
            validate_only,
        },
        "move orders/3 to brokers [2]",
    );
    check(&Request::DrainBroker { broker, leaders_only: true, validate_only }, "drain broker 2 of leaders");
    check(&Request::UndrainBroker { broker, validate_only }, "undrain broker 2");
    check(&Request::RemoveBroker { broker, validate_only }, "remove broker 2");
    for (survivor, said) in [
        (Some(2 << 32), "recover quorum 9 from its replica on broker 2, with high watermark 5"),
        (None, "give up quorum 9 with all its records"),
    ] {
        let recovery = RecoverPartition { quorum: 9, survivor, cut_offset: 5, ..RecoverPartition::default() };
        check(&Request::RecoverPartition { recovery, validate_only }, said);
    }
    check(&Request::Rebalance { sizes_bytes: [].into(), validate_only }, "rebalance the cluster");
    let raise = Request::RaiseLevel { level: Some(Level::THIRD), validate_only };
    check(&raise, "raise the cluster's level from 2 to 3");
    let change =
        BrokerConfigs { broker: Some(2), set: set("ssl.key.Password", "hunter2"), unset: Vec::new() };
    check(
        &Request::ConfigureBroker { change, validate_only },
        r#"configure broker 2: set {"ssl.key.Password": (hidden)}, unset []"#,
    );
    let topic = Arc::clone(&image().topics[&ORDERS]);
    let partition = ResolvedPartition { topic, partition: 3, quorum: QuorumId(5) };
    assert_eq!(trim(&partition, OffsetSpec::Offset(40)), "delete the records of orders/3 before offset 40");
    assert_eq!(leader_transfer(&partition, Some(broker)), "transfer the leadership of orders/3 to broker 2");
    assert_eq!(abort(&partition, 12), "abort the transaction of producer 12 in orders/3");
}

#[test]
fn changes_of_access_show_no_password() {
    let access = |change| Request::ChangeAccess { change, validate_only: false };
    let (name, password, roles) =
        (|| "anna".to_owned(), Some(PasswordKeys::default()), vec!["ops".to_owned()]);
    let create =
        CreateUser { name: name(), password: password.clone(), roles: roles.clone(), ..Default::default() };
    check(
        &access(Change::CreateUser(Box::new(create))),
        r#"create user anna with roles ["ops"] and a password"#,
    );
    let alter = AlterUser { name: name(), password, grant: roles, ..Default::default() };
    check(
        &access(Change::AlterUser(Box::new(alter))),
        r#"alter user anna: set the password, grant ["ops"], revoke []"#,
    );
    check(&access(Change::DeleteUser(name())), "delete user anna");
    check(&access(Change::CreateRole("ops".into())), "create role ops");
    check(&access(Change::DeleteRole("ops".into())), "delete role ops");
    check(&access(Change::SetMode(Mode::Enforce.into())), "set the mode to enforce");
    let quota = Some(Quota { bytes_in_per_second: 1_024, requests_per_second: 5, ..Quota::default() });
    check(
        &access(Change::SetQuota(SetQuota { user: name(), quota })),
        "set the quota of user anna to bytes in 1024/s, bytes out unlimited, requests 5/s, connections unlimited",
    );
    check(&access(Change::SetQuota(SetQuota { user: name(), quota: None })), "remove the quota of user anna");
    let rule = mq_model::access::built_in_rules().next().expect("some rules are built in");
    let rules = Rules { rules: vec![rule.clone()] };
    check(&access(Change::AddRules(rules.clone())), &format!("add rules: {rule}"));
    check(&access(Change::RemoveRules(rules)), &format!("remove rules: {rule}"));
}

#[test]
fn changes_of_queues_name_the_queue_as_its_clients_know_it() {
    let configure = |topic: TopicId, only_if_new| {
        let topic_id = topic.0.to_vec().into();
        QueueAction::Configure(Configure {
            topic_id,
            set: set("lock.ms", "9"),
            only_if_new,
            ..Configure::default()
        })
    };
    let (bills, change) =
        (r#"queue "bills" in vhost "shop" of topic shop.bills-1"#, r#"set {"lock.ms": "9"}, unset []"#);
    check(&in_shop("amqp", configure(BILLS, false)), &format!("configure {bills}: {change}"));
    check(
        &in_shop("new", configure(ORDERS, false)),
        &format!(r#"create queue "new" of topic orders: {change}"#),
    );
    check(
        &in_shop("new", configure(ORDERS, true)),
        r#"create queue "new" of topic orders with configs {"lock.ms": "9"}"#,
    );
    let of_group =
        QueueAction::ConfigureGroup(GroupConfigs { set: set("lock.ms", "9"), ..Default::default() });
    check(&in_shop("packers", of_group), &format!(r#"configure group "packers": {change}"#));
    check(&in_shop("packers", QueueAction::Delete(7)), r#"delete queue "packers" of topic orders"#);
    check(&in_shop("amqp", QueueAction::Delete(8)), &format!("delete {bills}, and purge the topic"));

    let queue = ResolvedQueue::of(&image().topics[&BILLS], "amqp").expect("the image has the queue");
    let of = QueuePartition { queue, partition: 0 };
    let offsets = |offsets: &[u64]| Offsets { offsets: offsets.to_vec() };
    for (operation, verb, rest) in [
        (Operation::Settle(offsets(&[4, 5])), "cancel records of", ": offsets [4, 5]"),
        (Operation::Redrive(offsets(&[4])), "redrive", ": offsets [4]"),
        (Operation::Redrive(offsets(&[])), "redrive", ": all dead letters"),
        (Operation::Purge(true), "purge", ": all dead letters"),
        (Operation::Purge(false), "purge", ": all waiting records"),
        (Operation::Restart(6), "restart", " at offset 6"),
    ] {
        assert_eq!(records_change(&of, &operation), Some(format!("{verb} {bills}/0{rest}")));
    }
    assert_eq!(records_change(&of, &Operation::DESCRIBE_AS_USE), None);
}

#[test]
fn declarations_and_bindings_show_their_keys_and_arguments() {
    let nested = Value::Table(Table::from_iter([("token", "hunter2".into()), ("on", Value::Bool(true))]));
    let arguments =
        Table::from_iter([("a", Value::U8(5)), ("b", nested), ("alternate-exchange", "x\n".into())]);
    let arguments = arguments.to_bytes();
    let shown = r#"arguments {"alternate-exchange": "x\n", "a": 5, "b": {"token": (hidden), "on": true}}"#;
    let queue = DeclaredQueue { is_durable: true, arguments: arguments.clone(), ..Default::default() };
    let declare = Declare { queue, topic: "shop.q-2".into(), ..Default::default() };
    check(
        &in_shop("q", QueueAction::Declare(Box::new(declare))),
        &format!(r#"declare queue "q" in vhost "shop" on the new topic shop.q-2: flags [durable], {shown}"#),
    );
    let exchange = Exchange {
        kind: "topic".into(),
        is_internal: true,
        arguments: arguments.clone(),
        ..Default::default()
    };
    let named = r#"exchange "e" in vhost "shop""#;
    check(
        &in_shop("e", QueueAction::DeclareExchange(exchange)),
        &format!(r#"declare {named}: type "topic", flags [internal], {shown}"#),
    );
    check(&in_shop("e", QueueAction::DeleteExchange(())), &format!("delete {named}"));
    let binding = Binding {
        source: "e".into(),
        key: "eu.*".into(),
        destination: "q".into(),
        arguments,
        ..Default::default()
    };
    check(
        &in_shop("", QueueAction::Bind(binding.clone())),
        &format!(r#"bind queue "q" to {named}: key "eu.*", {shown}"#),
    );
    check(
        &in_shop("", QueueAction::Unbind(Binding { is_to_exchange: true, ..binding })),
        &format!(r#"unbind exchange "q" from {named}: key "eu.*", {shown}"#),
    );
}

#[test]
fn changes_of_virtual_hosts_and_policies_say_what_they_set() {
    let definition = Table::from_iter([("dead-letter-exchange", "elsewhere".into())]).to_bytes();
    let policy =
        Policy { pattern: "^b".to_owned(), apply_to: "all".to_owned(), definition, ..Policy::default() };
    let said = r#"set policy "p" in vhost "shop": pattern "^b", for "all", priority 0, definition {"dead-letter-exchange": "elsewhere"}"#;
    check(&in_shop("p", QueueAction::SetPolicy(policy)), said);
    check(&in_shop("p", QueueAction::DeletePolicy(())), r#"delete policy "p" in vhost "shop""#);
    check(&in_shop("", QueueAction::DeleteHost(())), r#"delete vhost "shop" with 1 queues"#);
}

#[test]
fn a_line_is_bounded_and_padding_hides_no_dead_letter_exchange() {
    let long = "é".repeat(500);
    let mut arguments = Table(vec![("padding".to_owned(), long.as_str().into()); 1_000]);
    arguments.set("x-dead-letter-exchange", "elsewhere".into());
    let queue = DeclaredQueue { arguments: arguments.to_bytes(), ..Default::default() };
    let declare = QueueAction::Declare(Box::new(Declare { queue, ..Default::default() }));
    let line = metadata_change(&image(), &in_shop("q", declare));
    assert!(line.len() < LIST_BYTES_MAX + 1_000, "{} bytes", line.len());
    assert!(
        line.contains(r#"{"x-dead-letter-exchange": "elsewhere", "#) && line.ends_with(" more}"),
        "{line}"
    );
}

#[test]
fn changes_of_groups_name_their_partitions_and_offsets() {
    use groups::Request::{ClassicLeave, Commit, Delete, DeleteOffsets, RemoveMember, Seek, Undo};
    let (group, validate_only) = (|| "g".to_owned(), false);
    let partition = TopicPartition::new(ORDERS, PartitionId(3));
    let offsets =
        vec![PartitionOffset { partition, offset: 40, leader_epoch: 0, metadata: "private".into() }];
    let commit = groups::Commit { group: group(), offsets: offsets.clone(), ..Default::default() };
    let leave = groups::ClassicLeave { group: group(), instance: "m".into(), ..Default::default() };
    for (request, expected) in [
        (
            Seek(groups::Seek { group: group(), offsets, validate_only }),
            r#"seek group "g" to [orders/3 at 40]"#,
        ),
        (
            Undo(groups::Undo { group: group(), validate_only, ..Default::default() }),
            r#"undo the last seek of group "g""#,
        ),
        (Commit(commit.clone()), r#"commit for group "g" without a member: [orders/3 at 40]"#),
        (
            RemoveMember(groups::RemoveMember { group: group(), member: "m".into(), validate_only }),
            r#"remove member "m" of group "g""#,
        ),
        (ClassicLeave(leave), r#"remove member "m" of group "g""#),
        (
            Delete(groups::Delete { group: group(), validate_only, ..Default::default() }),
            r#"delete group "g""#,
        ),
        (
            DeleteOffsets(groups::DeleteOffsets { group: group(), partitions: vec![partition] }),
            r#"delete the offsets of group "g" in [orders/3]"#,
        ),
    ] {
        assert_eq!(group_change(&image(), &request).as_deref(), Some(expected));
    }
    assert_eq!(group_change(&image(), &Commit(groups::Commit { member: "m".into(), ..commit })), None);
    assert_eq!(
        group_change(
            &image(),
            &Delete(groups::Delete { group: group(), validate_only: true, ..Default::default() })
        ),
        None
    );
}
