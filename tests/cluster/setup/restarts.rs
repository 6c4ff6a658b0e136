//! Which versions of `cluster.state_file` a broker applies when it starts.

use super::first_start::{STATE_FILE, start};
use super::{PASSWORD, STATE, has_access, local, write};
use mq_tests::cluster::Cluster;
use mq_tests::process::{Mqd, scratch};
use serde_json::{Value as Json, json};
use std::path::Path;

const NOT_APPLIED: &str = "STATE_FILE_NOT_APPLIED";

fn start_with(directory: &Path, contents: &str, password: &str) -> Mqd {
    let file = write(directory, "state", contents);
    start(directory, &[(STATE_FILE, file.to_str().expect("the path is text")), ("SECRET", password)])
}

/// [`STATE`], with `billing` as a second administrator.
fn promoted() -> String {
    STATE.replace(r#"roles = ["shop"]"#, r#"roles = ["admin"]"#)
}

fn is_promoted(mqd: &Mqd) -> bool {
    local(mqd, "export").contains("name = \"billing\"\nroles = [\"admin\"]")
}

#[test]
fn a_reverted_file_and_a_new_password_are_applied_but_a_restart_undoes_nothing() {
    let directory = scratch();
    let start = |contents: &str, password| start_with(directory.path(), contents, password);
    for (contents, has_role) in [(STATE, false), (&promoted(), true), (STATE, false), (&promoted(), true)] {
        assert_eq!(is_promoted(&start(contents, PASSWORD)), has_role);
    }

    super::apply::apply(&start(&promoted(), PASSWORD), STATE, "");
    assert!(!is_promoted(&start(&promoted().replace('\n', "\r\n"), PASSWORD)));

    let mqd = start(&promoted(), "a rotated password");
    assert!(has_access(&mqd, "billing", "a rotated password") && !has_access(&mqd, "billing", PASSWORD));
}

#[test]
fn a_revert_is_applied_after_a_version_that_the_operator_had_to_apply() {
    let directory = scratch();
    drop(start_with(directory.path(), STATE, PASSWORD));

    let shorter = promoted().replace("30d", "1d");
    let mqd = start_with(directory.path(), &shorter, PASSWORD);
    assert!(local(&mqd, "cluster health").contains(NOT_APPLIED));
    super::apply::apply(&mqd, &shorter, "--yes");
    drop(mqd);

    assert!(!is_promoted(&start_with(directory.path(), STATE, PASSWORD)));
}

#[test]
fn a_rolling_revert_is_applied_but_a_new_broker_with_an_old_file_undoes_nothing() {
    let directory = scratch();
    let file = write(directory.path(), "state.toml", promoted());
    let mut cluster = Cluster::of(directory.path(), 3);
    cluster.set(STATE_FILE, file.to_str().unwrap());
    cluster.set("SECRET", PASSWORD);
    cluster.set("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true");
    cluster.start_all();
    let restart = |cluster: &mut Cluster, broker, contents: &str| {
        write(directory.path(), "state.toml", contents);
        cluster.stop(broker);
        cluster.start_all();
        is_promoted(cluster.process(broker))
    };
    for (contents, has_role) in [(STATE, false), (&promoted(), true), (STATE, false)] {
        assert_eq!([0, 1].map(|broker| restart(&mut cluster, broker, contents)), [has_role; 2]);
    }
    assert!(!restart(&mut cluster, 2, &promoted()), "the broker has started with this file before");

    // A replaced broker has no digest, like one that has last run an older version.
    cluster.stop(2);
    std::fs::remove_file(cluster.data_dir(2).join(".last-state-file")).unwrap();
    cluster.start_all();
    assert!(!is_promoted(cluster.process(2)));
    assert!(local(cluster.process(2), "cluster health").contains(NOT_APPLIED));
}

#[test]
fn definitions_at_startup_let_guest_in_and_revoke_the_permissions_that_they_lose() {
    let permission =
        |host| json!({"user": "guest", "vhost": host, "configure": "", "write": ".*", "read": ".*"});
    let mut definitions = json!({
        "vhosts": [{"name": "a"}, {"name": "b"}],
        "users": [
            {"name": "root", "password": PASSWORD, "tags": "administrator"},
            {"name": "guest", "password": "guest", "tags": "administrator"},
        ],
        "permissions": [permission("a"), permission("b")],
        "topic_permissions": [{"user": "guest", "vhost": "a", "exchange": "amq.topic", "write": "^x", "read": "^x"}],
        "queues": [{"vhost": "a", "name": "jobs"}],
        "bindings": [{"vhost": "a", "source": "amq.topic", "destination": "jobs", "destination_type": "queue",
                      "routing_key": "x", "arguments": {"z": 1, "a": 2}}],
    });
    let directory = scratch();
    let mqd = start_with(directory.path(), &definitions.to_string(), "");
    assert!(has_access(&mqd, "guest", "guest") && !has_access(&mqd, "guest", PASSWORD));
    drop(mqd);

    definitions["users"][1]["tags"] = json!("");
    definitions["permissions"] = json!([permission("a")]);
    definitions["topic_permissions"] = json!([]);
    let mqd = start_with(directory.path(), &definitions.to_string(), "");
    let exported: Json = serde_json::from_str(&local(&mqd, "definitions export")).unwrap();
    for section in ["permissions", "topic_permissions"] {
        assert_eq!(exported[section], definitions[section]);
    }
    assert_eq!(exported["users"][0]["tags"], json!([]));
    assert!(!mqd.log().contains("lacks these objects"), "{}", mqd.log());
    drop(mqd);

    definitions["bindings"] = json!([]);
    let mqd = start_with(directory.path(), &definitions.to_string(), "");
    mqd.wait_for_log("lacks these objects, which are kept: binding");
}
