//! The user for whom a queue's dead letters are passed on.

use crate::images::{configs, topic_id};
use crate::operator::{Operator, info, join};
use mq_model::access::{Change, CreateUser};
use mq_model::controller::{Configure, Declare, QueueAction, QueueChange, Request};
use mq_model::image::{ActingUser, BrokerInfo, DeclaredQueue, QueueInfo};
use mq_types::{Level, Levels};
use prost::Message;

const TOPIC: &str = "dead.letter.topic";

/// One broker, the topic "a", and the users "admin", "ada" and "eve".
pub(crate) fn at_level(level: Level) -> Operator {
    let mut operator = Operator::of(1, &[&[1]]);
    operator.apply(&join(1, BrokerInfo { levels: Levels::SUPPORTED, ..info(1) }));
    operator.ask(Request::RaiseLevel { level: Some(level), validate_only: false }).unwrap();
    ["admin", "ada", "eve"].into_iter().for_each(|name| create_user(&mut operator, name));
    operator
}

fn create_user(operator: &mut Operator, name: &str) {
    let (name, roles) = (name.to_owned(), vec!["admin".to_owned()]);
    let create = CreateUser { name, roles, decoy_seed: vec![7; 32], ..CreateUser::default() };
    operator
        .ask(Request::ChangeAccess { change: Change::CreateUser(create.into()), validate_only: false })
        .unwrap();
}

fn user(name: &str) -> ActingUser {
    ActingUser { name: name.to_owned(), ..ActingUser::default() }
}

fn set(key: &str, value: &str) -> Configure {
    Configure { set: configs(&[(key, value)]), ..Configure::default() }
}

fn take_over() -> Configure {
    Configure { takes_over: true, ..Configure::default() }
}

fn change(operator: &mut Operator, name: &str, action: QueueAction) -> Result<(), String> {
    let change = QueueChange { name: name.to_owned(), action: Some(action), ..QueueChange::default() };
    operator.ask(Request::ChangeQueues(change)).map(drop)
}

pub(crate) fn configure(operator: &mut Operator, by: ActingUser, configure: Configure) -> Result<(), String> {
    let configure =
        Configure { topic_id: topic_id(1).0.to_vec().into(), acting_user: Some(by.into()), ..configure };
    change(operator, "g", QueueAction::Configure(configure))
}

fn declare(operator: &mut Operator, by: &str) {
    let topic_id = topic_id(1).0.to_vec().into();
    let queue = DeclaredQueue { topic_id, has_adopted_topic: true, ..DeclaredQueue::default() };
    let declare = Declare { queue, topic: "a".to_owned(), acting_user: Some(user(by)), ..Declare::default() };
    change(operator, "a", QueueAction::Declare(declare.into())).unwrap();
}

fn stored(operator: &Operator, group: &str) -> Option<ActingUser> {
    operator.image().topic("a").unwrap().queues[group].acting_user.clone()
}

#[test]
fn the_user_is_whoever_has_last_chosen_where_dead_letters_go() {
    let mut operator = at_level(Level::THIRD);
    let unset = || Configure { unset: vec![TOPIC.to_owned()], ..Configure::default() };
    for (by, change, expected) in [
        ("eve", set("ttl.ms", "1"), None),
        ("eve", set(TOPIC, "b"), Some("eve")),
        ("admin", set("ttl.ms", "2"), Some("eve")),
        ("admin", take_over(), Some("admin")),
        ("ada", unset(), Some("ada")),
        ("admin", unset(), Some("ada")),
        ("", set(TOPIC, "b"), None),
    ] {
        configure(&mut operator, user(by), change.clone()).unwrap();
        assert_eq!(stored(&operator, "g"), expected.map(user), "{by}: {change:?}");
    }
    for by in ["eve", "admin"] {
        declare(&mut operator, by);
        assert_eq!(stored(&operator, "amqp"), Some(user("eve")));
    }
}

#[test]
fn a_later_user_of_the_same_name_is_somebody_else() {
    let mut operator = at_level(Level::THIRD);
    declare(&mut operator, "eve");
    configure(&mut operator, user("ada"), set(TOPIC, "b")).unwrap();
    let delete = Change::DeleteUser("eve".to_owned());
    operator.ask(Request::ChangeAccess { change: delete, validate_only: false }).unwrap();
    assert_eq!(stored(&operator, "g"), Some(user("ada")));

    // A change may arrive after its user was deleted.
    configure(&mut operator, user("eve"), take_over()).unwrap();
    create_user(&mut operator, "eve");
    for group in ["amqp", "g"] {
        assert_eq!(stored(&operator, group), Some(ActingUser { is_deleted: true, ..user("eve") }));
    }

    let with_token = ActingUser { has_token: true, ..user("oidc:bob") };
    configure(&mut operator, with_token.clone(), take_over()).unwrap();
    assert_eq!(stored(&operator, "g"), Some(with_token));
}

#[test]
fn a_queue_keeps_its_bytes() {
    let without_user = QueueInfo { id: 7, ..QueueInfo::default() };
    assert_eq!(QueueInfo::decode(&b"\x08\x07"[..]).as_ref(), Ok(&without_user));
    let (ip, token_roles) = ("::1".to_owned(), vec!["r".to_owned()]);
    let acting_user = Some(ActingUser { ip, has_token: true, token_roles, is_deleted: true, ..user("u") });
    let expected = b"\x08\x07\x32\x0f\x0a\x01u\x12\x03::1\x18\x01\x22\x01r\x28\x01";
    assert_eq!(QueueInfo { acting_user, ..without_user }.encode_to_vec(), expected);
}
