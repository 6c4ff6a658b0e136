//! The configs that a group gives to its queues.

use crate::acting_users::at_level;
use crate::images::{configs, topic_id};
use crate::operator::Operator;
use mq_controller::{ClusterCommand, Command, Options};
use mq_model::controller::{Configure, QueueAction, QueueChange, Reply, Request};
use mq_model::image::{GroupConfigs, Policy};
use mq_types::Level;

fn change(operator: &mut Operator, group: &str, action: QueueAction) -> Result<Reply, String> {
    operator.ask(Request::ChangeQueues(QueueChange {
        name: group.to_owned(),
        host: String::new(),
        action: Some(action),
        needs_created_host: false,
    }))
}

fn of_group(set: &[(&str, &str)], unset: &[&str]) -> QueueAction {
    QueueAction::ConfigureGroup(GroupConfigs {
        set: configs(set),
        unset: unset.iter().map(|it| (*it).to_owned()).collect(),
        ..GroupConfigs::default()
    })
}

#[test]
fn they_count_before_the_defaults_of_a_consumer_and_after_what_is_set_on_the_queue() {
    for (only_if_new, start) in [(true, "earliest"), (false, "latest")] {
        let mut operator = Operator::of(1, &[&[1]]);
        change(&mut operator, "g", of_group(&[("start", "earliest"), ("lock.ms", "5")], &[])).unwrap();
        let (topic_id, set) =
            (topic_id(1).0.to_vec().into(), configs(&[("start", "latest"), ("backoff.ms", "0")]));
        change(
            &mut operator,
            "g",
            QueueAction::Configure(Configure { topic_id, set, only_if_new, ..Configure::default() }),
        )
        .unwrap();
        let in_force = |operator: &Operator| operator.image().topic("a").unwrap().queues["g"].configs.clone();
        assert_eq!(in_force(&operator), configs(&[("start", start), ("backoff.ms", "0"), ("lock.ms", "5")]));

        change(&mut operator, "g", of_group(&[], &["start", "lock.ms"])).unwrap();
        assert_eq!(in_force(&operator), configs(&[("backoff.ms", "0")]));
        assert!(operator.image().group_configs.is_empty());
    }
}

#[test]
fn none_can_affect_the_producers_of_a_topic_or_the_queues_of_amqp() {
    let mut operator = Operator::of(1, &[&[1]]);
    for (group, action, problem) in [
        ("g", of_group(&[("overflow", "refuse")], &[]), "a group has only"),
        ("g", of_group(&[], &["length.max"]), "a group has only"),
        ("g", of_group(&[("lock.ms", "0")], &[]), "is not an integer from 1"),
        ("amqp", of_group(&[("lock.ms", "5")], &[]), "individually"),
    ] {
        let refusal = change(&mut operator, group, action).unwrap_err();
        assert!(refusal.contains(problem), "{refusal}");
    }
}

#[test]
fn queues_get_only_their_own_configs() {
    let queue = Configure { topic_id: topic_id(1).0.to_vec().into(), ..Configure::default() };
    let mut new = at_level(Level::FOURTEENTH);
    for action in [
        of_group(&[("consumer.session.timeout.ms", "60000")], &[]),
        of_group(&[("start", "by_duration:PT1H")], &[]),
        QueueAction::Configure(Configure { start_offsets: [(9, 5)].into(), ..queue.clone() }),
        QueueAction::Configure(Configure { set: configs(&[("locks.max", "7")]), ..queue }),
        of_group(&[("locks.max", "200")], &[]),
        of_group(&[("share.session.timeout.ms", "60000")], &[]),
    ] {
        change(&mut new, "g", action).unwrap();
    }

    let stored = new.image().topic("a").unwrap().queues["g"].clone();
    assert_eq!(stored.configs, configs(&[("start", "earliest"), ("locks.max", "200")]));
    assert_eq!(Vec::from_iter(stored.start_offsets), [(9, 5)]);
}

#[test]
fn a_start_by_duration_is_given_in_iso_8601() {
    let mut operator = at_level(Level::FOURTEENTH);
    let mut age_ms = |text: &str| {
        change(&mut operator, "g", of_group(&[("start", &format!("by_duration:{text}"))], &[])).ok()?;
        Some(operator.image().group_config("g").start_age_ms.unwrap())
    };
    for (text, expected_ms) in [("PT0S", 0), ("p2d", 172_800_000), ("P1DT1H1M1.5S", 90_061_500)] {
        assert_eq!(age_ms(text), Some(expected_ms), "{text}");
    }
    for text in ["", "P", "PT", "P1DT", "P1M", "PT-1H", "PT1M1H", "PT1", "PT1.5H", "P999999999999999D"] {
        assert_eq!(age_ms(text), None, "{text}");
    }
}

#[test]
fn stored_metadata_above_its_limits_can_be_changed_but_not_enlarged() {
    let options = Options { configured_groups_max: 0, topology_bytes_max: 1, ..Options::default() };
    let mut operator = Operator::with(options, 1, &[&[1]]);
    let request = |name: &str, host: &str, action| QueueChange {
        name: name.to_owned(),
        host: host.to_owned(),
        action: Some(action),
        needs_created_host: false,
    };
    let group = |name, lock_ms| request(name, "", of_group(&[("lock.ms", lock_ms)], &[]));
    let policy = |name, pattern: &str| {
        let policy =
            Policy { pattern: pattern.to_owned(), apply_to: "queues".to_owned(), ..Policy::default() };
        request(name, "/", QueueAction::SetPolicy(policy))
    };
    for stored in [group("g", "5"), policy("p", "a")] {
        operator.apply(&Command::Cluster(ClusterCommand::ChangeQueues(stored)));
    }

    for changed in [group("g", "6"), policy("p", "b")] {
        operator.ask(Request::ChangeQueues(changed)).unwrap();
    }
    for added in [group("h", "5"), policy("q", "a")] {
        let refusal = operator.ask(Request::ChangeQueues(added)).unwrap_err();
        assert!(refusal.contains("may have"), "{refusal}");
    }
}
