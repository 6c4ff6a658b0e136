//! Every request that the port announces has a row in the manual's table of permissions, and needs exactly what that
//! says. A new API fails these tests until it has a row, and a request in one of the modules below.

mod administration;
mod groups;
mod records;
mod scene;

use crate::logins::{allow_on, start_secured};
use mq_kafka_wire::create_topics::CreatableTopic;
use mq_kafka_wire::incremental_alter_configs::{self as incremental, AlterConfigsResource, AlterableConfig};
use mq_kafka_wire::{ErrorCode, create_topics};
use mq_testkit::permissions::{PAGE, trials};
use scene::Scene;
use std::collections::BTreeSet;

#[test]
fn the_table_has_the_apis_that_are_announced() {
    let served = BTreeSet::from_iter(mq_kafka::served_apis().map(|api| api.name.to_owned()));
    let listed = BTreeSet::from_iter(trials("Kafka").into_iter().map(|trial| trial.operation));
    let differing = Vec::from_iter(served.symmetric_difference(&listed));
    assert!(differing.is_empty(), "{differing:?} must be both served and in {PAGE}");
}

#[tokio::test]
async fn every_request_works_with_what_its_row_says_and_not_with_all_the_rest() {
    let (running, mut admin, mut user) = start_secured().await;
    let (mut faults, mut strangers) = (Vec::new(), Vec::new());
    for trial in trials("Kafka") {
        let scene = &mut Scene::new(&running, &mut admin, &mut user, &trial);
        let (api, when) = (trial.operation.as_str(), trial.when.as_str());
        let is_known = Box::pin(records::attempt(scene, api, when)).await
            || Box::pin(groups::attempt(scene, api, when)).await
            || Box::pin(administration::attempt(scene, api, when)).await;
        assert!(is_known && scene.is_attempted, "{api} {when} needs a request in this test");
        faults.extend(scene.faults.iter().map(|fault| format!("{trial}, but {fault}")));
        strangers.extend(scene.stranger.take().map(|stranger| (stranger, trial.to_string())));
    }
    for (mut stranger, trial) in strangers {
        assert_eq!(stranger.frame().await, None, "{trial}, but not without a login");
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[tokio::test]
async fn no_other_response_tells_the_configs_of_a_topic() {
    const TOPIC: i8 = 2;
    const CREATE: i8 = 5;
    const DESCRIBE_CONFIGS: i8 = 10;
    let (_running, mut admin, mut ada) = start_secured().await;
    let create = |name: &str| {
        let name = name.to_owned();
        let topic = CreatableTopic { name, num_partitions: 1, replication_factor: 1, ..Default::default() };
        create_topics::Request { topics: vec![topic], ..Default::default() }
    };
    allow_on(&mut admin, CREATE, TOPIC, "new").await;
    let created = ada.call(&create("new-1")).await.topics.remove(0);
    assert_eq!(
        (created.error_code, created.topic_config_error_code, created.configs),
        (ErrorCode::NONE, ErrorCode::TOPIC_AUTHORIZATION_FAILED, None)
    );
    allow_on(&mut admin, DESCRIBE_CONFIGS, TOPIC, "new").await;
    let created = ada.call(&create("new-2")).await.topics.remove(0);
    assert_eq!((created.topic_config_error_code, created.configs.is_some()), (ErrorCode::NONE, true));

    // The complaint about a contradiction would quote the value that is set.
    let set = |name: &str, value: &str| {
        let config =
            AlterableConfig { name: name.to_owned(), config_operation: 0, value: Some(value.to_owned()) };
        let resource_name = "new-1".to_owned();
        let resource = AlterConfigsResource { resource_type: TOPIC, resource_name, configs: vec![config] };
        incremental::Request { resources: vec![resource], validate_only: false }
    };
    assert_eq!(
        admin.call(&set("min.compaction.lag.ms", "7000")).await.responses[0].error_code,
        ErrorCode::NONE
    );
    let refused = ada.call(&set("max.compaction.lag.ms", "6000")).await.responses.remove(0);
    assert_eq!(refused.error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED, "{refused:?}");
}
