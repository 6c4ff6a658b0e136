//! The initial user and the state file of a broker's configuration.

use super::{PASSWORD, STATE, has_access, local, write};
use mq_tests::cluster::Cluster;
use mq_tests::process::{Mqd, scratch};
use std::path::Path;

const INITIAL_PASSWORD: &str = "MQ__SECURITY__INITIAL_PASSWORD";
pub(super) const STATE_FILE: &str = "MQ__CLUSTER__STATE_FILE";

pub(super) fn start(directory: &Path, environment: &[(&str, &str)]) -> Mqd {
    let mut mqd = Mqd::spawn_with(&directory.join("data"), environment);
    mqd.ready_line();
    mqd
}

fn fails_to_start(directory: &Path, environment: &[(&str, &str)], reason: &str) {
    let mut mqd = Mqd::spawn_with(&directory.join("data"), environment);
    assert!(!mqd.wait_for_end().success() && mqd.log().contains(reason), "{}", mqd.log());
}

#[test]
fn a_new_cluster_enforces_the_initial_password_even_if_its_first_start_has_failed() {
    let directory = scratch();
    let file = directory.path().join("password").display().to_string();
    let environment =
        [("MQ__SECURITY__INITIAL_USER", "shop"), ("MQ__SECURITY__INITIAL_PASSWORD_FILE", &file)];
    fails_to_start(directory.path(), &environment, "could not create the first administrator");

    write(directory.path(), "password", "short\r\n");
    let mqd = start(directory.path(), &environment);
    assert!(has_access(&mqd, "shop", "short") && !has_access(&mqd, "shop", PASSWORD));
    drop(mqd);

    let mqd = start(directory.path(), &[(INITIAL_PASSWORD, PASSWORD)]);
    assert!(has_access(&mqd, "shop", "short") && !has_access(&mqd, "admin", PASSWORD));
}

#[test]
fn users_that_cannot_be_created_stop_an_open_cluster_instead_of_leaving_it_open() {
    let directory = scratch();
    drop(start(directory.path(), &[]));
    let definitions = r#"{"users": [{"name": "shop", "password": "shop", "tags": []}]}"#;
    for (contents, reason) in [(STATE, "password_env"), (definitions, "no administrator")] {
        let file = write(directory.path(), "state", contents);
        fails_to_start(directory.path(), &[(STATE_FILE, file.to_str().unwrap())], reason);
    }
}

#[test]
fn three_brokers_apply_a_file_together() {
    let directory = scratch();
    let file = write(directory.path(), "state.toml", STATE);
    let mut cluster = Cluster::of(directory.path(), 3);
    cluster.set(STATE_FILE, file.to_str().unwrap());
    cluster.set("SECRET", PASSWORD);
    cluster.set("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true");
    cluster.start_all();
    for mqd in (0..3).map(|broker| cluster.process(broker)) {
        assert!(has_access(mqd, "billing", PASSWORD) && !has_access(mqd, "billing", "a wrong password"));
        assert!(!local(mqd, "cluster health").contains("STATE_FILE_NOT_APPLIED"));
    }
    assert_eq!(super::apply::apply(cluster.process(0), STATE, "--dry-run"), "the cluster matches the file\n");
}

#[test]
fn a_bad_file_stops_a_new_cluster_but_not_an_existing_one() {
    let directory = scratch();
    let file = write(directory.path(), "state.toml", "[[topics]]\nname = 'a b'");
    let environment = [(STATE_FILE, file.to_str().unwrap()), ("SECRET", PASSWORD)];
    for _ in 0..2 {
        fails_to_start(directory.path(), &environment, "(cluster.state_file): line 2");
    }
    write(directory.path(), "state.toml", STATE);
    let exported = local(&start(directory.path(), &environment), "export");

    for (contents, reason) in
        [("[[topics", "line 1"), (&STATE.replace("30d", "1d"), "can delete records"), ("", "No such file")]
    {
        write(directory.path(), "state.toml", contents);
        if contents.is_empty() {
            std::fs::remove_file(&file).unwrap();
        }
        let mqd = start(directory.path(), &environment);
        let health = local(&mqd, "cluster health -o json");
        assert!(health.contains("STATE_FILE_NOT_APPLIED") && health.contains(reason), "{health}");
        assert_eq!(local(&mqd, "export"), exported);
    }
}

#[test]
fn rabbitmqs_definitions_with_users_found_a_cluster_that_enforces_logins() {
    let directory = scratch();
    let definitions = serde_json::json!({
        "rabbit_version": "3.13.7",
        "users": [{"name": "shop", "password": "shop", "tags": ["administrator"]}],
        "permissions": [{"user": "shop", "vhost": "/", "configure": r"^[\w-.]+$", "write": ".*", "read": ".*"}],
        "queues": [{"name": "jobs", "vhost": "/", "durable": true, "arguments": {"x-queue-type": "quorum"}}],
    });
    let file = write(directory.path(), "definitions.json", definitions.to_string());
    let mqd = start(directory.path(), &[(STATE_FILE, file.to_str().unwrap())]);
    assert!(has_access(&mqd, "shop", "shop") && !has_access(&mqd, "shop", PASSWORD));
    assert!(local(&mqd, "queue list").contains("jobs"));
    mqd.wait_for_log("in RabbitMQ 3.13, basic.nack with requeue counts");
}

#[test]
fn a_standby_takes_its_state_from_the_primary_and_not_from_a_file() {
    let (east, west) = (scratch(), scratch());
    let (store, file) = (east.path().join("store"), write(east.path(), "state.toml", STATE));
    let [store, file] = [&store, &file].map(|path| path.to_str().unwrap());
    let primary = start(east.path(), &[("MQ__STORE__URL", store), (STATE_FILE, file), ("SECRET", PASSWORD)]);
    local(&primary, "acl remove deny billing write topic:orders.dead");
    local(&primary, "user delete billing --yes");
    local(&primary, "backup create");

    let environment = [("MQ__STORE__RESTORE_URL", store), (STATE_FILE, file), ("SECRET", PASSWORD)];
    local(&start(west.path(), &environment), "standby start");
    let standby = start(west.path(), &environment);
    assert!(super::try_local(&standby, &format!("apply {file}")).1.contains("it is a standby"));
    local(&standby, "standby promote --fence");
    drop(standby);
    assert_eq!(local(&start(west.path(), &environment), "export"), local(&primary, "export"));
}
