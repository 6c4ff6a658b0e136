//! Planning clients' requests: each leads to a command, an immediate answer, or an error.

use crate::images::{self, AT_MS, configs, register, topic_id};
use crate::log::{Log, meta};
use bytes::Bytes;
use mq_controller::{Command, LeaderView, Options, Plan};
use mq_model::api::Error;
use mq_model::controller::{Reply, Request};
use mq_types::{BrokerId, EntryKind, TopicId};
use std::collections::BTreeMap;

fn options() -> Options {
    Options {
        partitions_default_count: 3,
        partitions_per_topic_max: 10,
        partitions_per_cluster_max: 15,
        request_bytes_max: 4 << 20,
        ..Options::default()
    }
}

/// A controller with one broker and two topics of two partitions: topic 1, "live", and topic 2, "gone", in the trash.
fn two_topics() -> Log {
    let mut log = Log::new(options());
    for (n, name) in [(1, "live"), (2, "gone")] {
        let configs = configs(&[("retention.ms", "1000")]);
        let placement = vec![vec![BrokerId(1)]; 2];
        let create = Command::CreateTopic {
            topic_id: topic_id(n),
            name: name.to_owned(),
            configs,
            replication_factor: 1,
            placement,
        };
        log.apply(&create, 1, AT_MS);
    }
    log.apply(&Command::DeleteTopic { topic_id: topic_id(2) }, 1, AT_MS);
    log
}

fn plan(request: Request) -> Result<Plan, Error> {
    assert_eq!(Request::decode(&request.encode()).as_ref(), Ok(&request));
    let log = two_topics();
    let before = log.controller.image().clone();
    let planned = log.controller.plan(&LeaderView::default(), AT_MS, request);
    assert_eq!(*log.controller.image(), before, "planning changes nothing");
    planned
}

#[track_caller]
fn command(request: Request) -> Command {
    match plan(request) {
        Ok(Plan::Propose(command)) => command,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn answer(request: Request) -> Reply {
    match plan(request) {
        Ok(Plan::Reply(reply)) => reply,
        other => panic!("{other:?}"),
    }
}

/// The invalid field of a request, and the problem.
#[track_caller]
fn invalid(request: Request) -> (&'static str, String) {
    match plan(request) {
        Err(Error::InvalidRequest { field, problem }) => (field, problem),
        other => panic!("{other:?}"),
    }
}

fn create(name: &str) -> Request {
    Request::CreateTopic {
        name: name.to_owned(),
        topic_id: topic_id(9),
        partition_count: None,
        replication_factor: None,
        configs: BTreeMap::new(),
        validate_only: false,
    }
}

/// A request to create the topic "new" with these settings.
fn create_with(
    partitions: Option<u32>,
    replicas: Option<u32>,
    config: Option<(&str, &str)>,
    check: bool,
) -> Request {
    let Request::CreateTopic { name, topic_id, .. } = create("new") else { unreachable!() };
    Request::CreateTopic {
        name,
        topic_id,
        partition_count: partitions,
        replication_factor: replicas,
        configs: configs(config.as_slice()),
        validate_only: check,
    }
}

fn alter(name: &str, set: &[(&str, &str)], unset: &[&str], validate_only: bool) -> Request {
    let set = configs(set);
    let unset = unset.iter().map(|key| (*key).to_owned()).collect();
    Request::AlterTopicConfigs { name: name.to_owned(), topic_id: None, set, unset, validate_only }
}

fn add(name: &str, topic_id: Option<TopicId>, partition_count: u32) -> Request {
    Request::AddPartitions { name: name.to_owned(), topic_id, partition_count, validate_only: false }
}

fn delete(name: &str, topic_id: Option<TopicId>, purge: bool) -> Request {
    Request::DeleteTopic { name: name.to_owned(), topic_id, purge, validate_only: false }
}

#[test]
fn a_topic_without_settings_gets_the_defaults() {
    let expected = Command::CreateTopic {
        topic_id: topic_id(9),
        name: "new".to_owned(),
        configs: BTreeMap::new(),
        replication_factor: 3,
        placement: vec![vec![BrokerId(1)]; 3],
    };
    assert_eq!(command(create("new")), expected);
}

#[test]
fn an_invalid_name_is_refused() {
    for name in ["", "a/b", "ä", ".."] {
        assert_eq!(invalid(create(name)).0, "topic");
    }
    assert_eq!(invalid(add("a/b", None, 3)).0, "topic");
    assert_eq!(invalid(delete("a/b", None, false)).0, "topic");
    assert_eq!(invalid(alter("a/b", &[], &[], false)).0, "name");
}

#[test]
fn the_name_of_a_live_topic_is_refused_and_that_of_one_in_the_trash_is_free() {
    assert_eq!(
        plan(create("live")).unwrap_err(),
        Error::TopicExists { topic: "live".to_owned(), topic_id: topic_id(1) }
    );
    assert!(matches!(command(create("gone")), Command::CreateTopic { .. }));
}

#[test]
fn the_number_of_partitions_is_limited() {
    let (field, problem) = invalid(create_with(Some(0), None, None, false));
    assert_eq!((field, problem.as_str()), ("partition_count", "the partition count must be at least 1"));
    let (field, problem) = invalid(create_with(Some(11), None, None, false));
    assert_eq!(
        (field, problem.as_str()),
        ("partition_count", "11 is too many: a topic has at most 10 (limits.topic_partitions_max)")
    );
    assert!(matches!(command(create_with(Some(10), None, None, false)), Command::CreateTopic { .. }));

    let mut log = two_topics();
    let planned =
        log.controller.plan(&LeaderView::default(), AT_MS, create_with(Some(10), None, None, false));
    let Ok(Plan::Propose(command)) = planned else { panic!("{planned:?}") };
    log.apply(&command, 1, AT_MS); // 14 of 15, the trash included
    let error =
        log.controller.plan(&LeaderView::default(), AT_MS, add("live", None, 4)).unwrap_err().to_string();
    assert_eq!(
        error,
        "partition_count: 2 more is too many: the cluster has 14 partitions (those in the trash included) of at \
         most 15; purge topics, or raise limits.cluster_partitions_max, whose default follows \
         limits.memory_bytes_max"
    );
    assert!(matches!(
        log.controller.plan(&LeaderView::default(), AT_MS, add("live", None, 3)),
        Ok(Plan::Propose(_))
    ));
}

#[test]
fn there_cannot_be_more_replicas_than_brokers() {
    assert_eq!(invalid(create_with(None, Some(0), None, false)).0, "replication_factor");
    let (field, problem) = invalid(create_with(None, Some(3), None, false));
    assert_eq!(field, "replication_factor");
    assert!(problem.contains('3') && problem.contains("has 1"), "{problem}");
}

#[test]
fn invalid_configs_are_refused_with_the_field_that_holds_them() {
    assert_eq!(invalid(create_with(None, None, Some(("x", "1")), false)).0, "configs");
    assert_eq!(invalid(alter("live", &[("retention.ms", "soon")], &[], false)).0, "set");
    assert_eq!(invalid(alter("live", &[], &["x"], false)).0, "unset");
    let both = invalid(alter("live", &[("retention.ms", "1")], &["retention.ms"], false));
    assert_eq!(both, ("unset", "retention.ms is also to be set; choose one".to_owned()));
}

#[test]
fn no_topic_allows_batches_larger_than_a_request() {
    let largest = create_with(None, None, Some(("max.message.bytes", "4194304")), false);
    assert!(matches!(command(largest), Command::CreateTopic { .. }));
    let (field, problem) = invalid(create_with(None, None, Some(("max.message.bytes", "4194305")), false));
    assert_eq!(field, "configs");
    assert_eq!(
        problem,
        "max.message.bytes=4194305 is more than a request may have; limits.request_bytes_max is 4194304"
    );
    assert_eq!(invalid(alter("live", &[("max.message.bytes", "4194305")], &[], false)).0, "set");
}

#[test]
fn a_request_that_only_checks_is_answered_with_the_result_it_would_have() {
    let Reply::Topic(topic) = answer(create_with(Some(2), None, None, true)) else { panic!("no topic") };
    assert_eq!((topic.name.as_str(), topic.partitions.len(), topic.id), ("new", 2, topic_id(9)));
    let Reply::Topic(topic) = answer(alter("live", &[("segment.ms", "5")], &["retention.ms"], true)) else {
        panic!("no topic")
    };
    assert_eq!(topic.configs, configs(&[("segment.ms", "5")]));
    let check =
        Request::DeleteTopic { name: "live".to_owned(), topic_id: None, purge: true, validate_only: true };
    assert!(matches!(answer(check), Reply::Deleted));
}

#[test]
fn requests_that_change_nothing_are_answered_at_once() {
    for request in [
        alter("live", &[("retention.ms", "1000")], &["segment.ms"], false),
        alter("live", &[], &[], false),
        add("live", None, 2),
        Request::RestoreTopic { topic_id: topic_id(1) },
    ] {
        let Reply::Topic(topic) = answer(request) else { panic!("no topic") };
        assert_eq!(*topic, **two_topics().controller.image().topic("live").unwrap());
    }
    assert!(matches!(answer(delete("", Some(topic_id(2)), false)), Reply::Deleted));
}

#[test]
fn requests_for_changes_become_commands() {
    let set = configs(&[("segment.ms", "5")]);
    let unset = vec!["retention.ms".to_owned()];
    assert_eq!(
        command(alter("live", &[("segment.ms", "5")], &["retention.ms"], false)),
        Command::AlterTopicConfigs { topic_id: topic_id(1), set, unset }
    );
    let placement = vec![vec![BrokerId(1)]; 3];
    assert_eq!(
        command(add("live", Some(topic_id(1)), 5)),
        Command::AddPartitions { topic_id: topic_id(1), first_partition: 2, placement }
    );
    assert_eq!(command(delete("live", None, false)), Command::DeleteTopic { topic_id: topic_id(1) });
    assert_eq!(
        command(delete("live", Some(topic_id(1)), true)),
        Command::PurgeTopic { topic_id: topic_id(1), in_trash_since_ms: None }
    );
    assert_eq!(
        command(delete("", Some(topic_id(2)), true)),
        Command::PurgeTopic { topic_id: topic_id(2), in_trash_since_ms: Some(AT_MS) }
    );
    assert_eq!(
        command(Request::RestoreTopic { topic_id: topic_id(2) }),
        Command::RestoreTopic { topic_id: topic_id(2) }
    );
}

#[test]
fn the_number_of_partitions_cannot_be_reduced() {
    let (field, problem) = invalid(add("live", None, 1));
    assert_eq!(field, "partition_count");
    assert_eq!(problem, "topic \"live\" has 2 partitions; there cannot be fewer, as 1 would be");
}

#[test]
fn the_error_for_an_unknown_topic_names_it() {
    for name in ["nowhere", "gone"] {
        let unknown = Error::UnknownTopic { topic: name.to_owned() };
        assert_eq!(plan(alter(name, &[], &[], false)).unwrap_err(), unknown);
        assert_eq!(plan(add(name, None, 3)).unwrap_err(), unknown);
        assert_eq!(plan(delete(name, None, false)).unwrap_err(), unknown);
    }
    let unknown = Error::UnknownTopic { topic: topic_id(7).to_string() };
    assert_eq!(plan(Request::RestoreTopic { topic_id: topic_id(7) }).unwrap_err(), unknown);
    assert_eq!(plan(delete("", Some(topic_id(7)), true)).unwrap_err(), unknown);
}

#[test]
fn a_topic_with_another_id_than_the_request_names_is_not_changed() {
    let mismatch =
        Error::TopicIdMismatch { topic: "live".to_owned(), asked: topic_id(7), found: topic_id(1) };
    assert_eq!(plan(add("live", Some(topic_id(7)), 3)).unwrap_err(), mismatch);
    assert_eq!(plan(delete("live", Some(topic_id(7)), true)).unwrap_err(), mismatch);
}

#[test]
fn a_live_topic_is_not_deleted_by_its_id_alone() {
    let (field, problem) = invalid(delete("", Some(topic_id(1)), true));
    assert_eq!(field, "topic");
    assert!(problem.contains("\"live\""), "{problem}");
    assert_eq!(invalid(delete("", None, true)).0, "topic");
}

#[test]
fn a_topic_is_not_restored_if_another_has_its_name() {
    let mut log = two_topics();
    log.apply(&images::create(3, "gone", &[&[1]]), 1, AT_MS);
    let error = log
        .controller
        .plan(&LeaderView::default(), AT_MS, Request::RestoreTopic { topic_id: topic_id(2) })
        .unwrap_err();
    assert_eq!(error, Error::TopicExists { topic: "gone".to_owned(), topic_id: topic_id(3) });
}

#[test]
fn a_config_that_another_version_has_set_can_be_unset() {
    let mut log = two_topics();
    let set = configs(&[("from.the.future", "1")]);
    log.apply(&Command::AlterTopicConfigs { topic_id: topic_id(1), set, unset: Vec::new() }, 1, AT_MS);
    let planned =
        log.controller.plan(&LeaderView::default(), AT_MS, alter("live", &[], &["from.the.future"], false));
    assert!(matches!(planned, Ok(Plan::Propose(_))), "{planned:?}");
}

#[test]
fn only_the_bodies_of_commands_are_decoded() {
    let mut log = two_topics();
    let before = log.controller.image().clone();
    let meta = meta(EntryKind::Membership, 100, 1, AT_MS);
    assert!(log.controller.apply(&meta, &Bytes::from_static(b"no command")).is_none());
    assert_eq!(*log.controller.image(), before);
}

#[test]
fn a_topic_gets_the_default_replication_factor_of_the_broker() {
    let mut log = Log::new(Options { replication_factor_default: 2, ..options() });
    log.apply(&register(2, ""), 1, AT_MS);
    log.apply(&register(3, ""), 1, AT_MS);
    let Plan::Propose(Command::CreateTopic { placement, .. }) =
        log.controller.plan(&LeaderView::default(), AT_MS, create("new")).unwrap()
    else {
        panic!("a new topic is proposed")
    };
    assert!(placement.len() == 3 && placement.iter().all(|brokers| brokers.len() == 2), "{placement:?}");
}
