//! What the variables and files of a replaced Kafka or RabbitMQ service put in force, at the first start and at later ones.

use super::{has_access, local, write};
use mq_tests::process::{Mqd, free_address, program, scratch};
use mq_wait::wait_for;
use std::path::Path;
use std::process::{Command, Stdio};

const OPEN: &str = "KAFKA_LISTENERS=PLAINTEXT://ADDRESS";
const SASL: &str = "KAFKA_LISTENERS=SASL_PLAINTEXT://ADDRESS";

/// A broker with the image's defaults, but on loopback. The variables are written as `NAME=VALUE`, separated by spaces.
/// `ADDRESS` in a value stands for a free one.
fn spawn(root: &Path, variables: &str) -> Mqd {
    let grpc = free_address();
    let admin = free_address();
    let mut command = Command::new(program("mqd"));
    command.env_clear().stdin(Stdio::null()).arg("--data-dir").arg(root.join("data"));
    command.args(["--grpc-listen", &grpc.to_string(), "--admin-listen", &admin.to_string()]);
    command.env("MQ_DEFAULT__BROKER__DROP_IN", "true").env("MQ_DEFAULT__BROKER__DROP_IN_ROOT", root);
    command
        .env("MQ_DEFAULT__SECURITY__ALLOW_ANONYMOUS", "false")
        .env("MQ_DEFAULT__PEER__LISTEN", "127.0.0.1:0");
    let variables = variables.replace("ADDRESS", &free_address().to_string());
    command.envs(variables.split_whitespace().map(|pair| pair.split_once('=').expect("it is a pair")));
    Mqd::spawn(command, &root.join("data"), grpc, admin)
}

fn start(root: &Path, variables: &str) -> Mqd {
    let mut mqd = spawn(root, variables);
    mqd.ready_line();
    mqd
}

#[track_caller]
fn fails_to_start(root: &Path, variables: &str, reason: &str) {
    let mut mqd = spawn(root, variables);
    assert!(!mqd.wait_for_end().success() && mqd.log().contains(reason), "{}", mqd.log());
}

/// The value in force of a config of the topic `orders`.
fn config(mqd: &Mqd, name: &str) -> String {
    let described = local(mqd, "topic describe orders");
    let mut rows = described.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    rows.find(|row| row.first() == Some(&name)).unwrap_or_else(|| panic!("{described}"))[1].to_owned()
}

#[test]
fn the_image_is_open_only_while_its_configuration_says_so() {
    let root = scratch();
    for open in [OPEN, "MQ__SECURITY__ALLOW_ANONYMOUS=true"] {
        fails_to_start(root.path(), "", "MQ__SECURITY__INITIAL_PASSWORD, and");
        assert!(has_access(&start(root.path(), open), "anyone", "anything"));
    }

    assert!(has_access(&start(root.path(), "RABBITMQ_USERNAME=shop"), "shop", "bitnami"));
    assert!(!has_access(&start(root.path(), ""), "anyone", "anything"));
}

#[test]
fn a_sasl_listener_requires_a_login_on_a_used_volume() {
    let root = scratch();
    local(&start(root.path(), OPEN), "topic create orders");
    fails_to_start(root.path(), SASL, "SASL_PLAINTEXT in KAFKA_LISTENERS asks for authentication");

    let variables = format!("{SASL} KAFKA_CLIENT_USERS=app KAFKA_CLIENT_PASSWORDS=secret");
    for _ in 0..2 {
        let mqd = start(root.path(), &variables);
        assert!(has_access(&mqd, "app", "secret") && !has_access(&mqd, "anyone", "anything"));
        local(&mqd, "auth observe");
    }
}

#[test]
fn edited_users_are_applied_and_unchanged_ones_undo_nothing() {
    let root = scratch();
    let with_users = |names: &str, passwords: &str| {
        let authorizer =
            "KAFKA_AUTHORIZER_CLASS_NAME=x.StandardAuthorizer KAFKA_SUPER_USERS=User:root;User:app";
        start(
            root.path(),
            &format!("{SASL} {authorizer} KAFKA_CLIENT_USERS={names} KAFKA_CLIENT_PASSWORDS={passwords}"),
        )
    };
    let mqd = with_users("app,etl,root", "one,two,three");
    let users = local(&mqd, "user list");
    let administrators =
        users.lines().filter(|line| line.contains("admin")).filter_map(|line| line.split(' ').next());
    assert_eq!(Vec::from_iter(administrators), ["app", "root"], "{users}");
    assert!(has_access(&mqd, "etl", "two"));
    let file = write(root.path(), "password", "set by hand");
    local(&mqd, &format!("user alter root --new-password-file {}", file.display()));
    drop(mqd);

    let mqd = with_users("app,root", "rotated,three");
    assert!(has_access(&mqd, "app", "rotated") && !has_access(&mqd, "app", "one"));
    assert!(has_access(&mqd, "root", "set by hand") && !has_access(&mqd, "etl", "two"));
}

#[test]
fn topic_defaults_follow_their_variables_but_delete_records_only_after_an_edit() {
    let root = scratch();
    let for_ever =
        format!("{OPEN} KAFKA_LOG_RETENTION_HOURS=-1 KAFKA_CREATE_TOPICS=orders:3:1,keys:1:1:compact");
    let mqd = start(root.path(), &format!("{for_ever} KAFKA_MESSAGE_MAX_BYTES=20000000"));
    assert_eq!([config(&mqd, "retention.ms"), config(&mqd, "max.message.bytes")], ["-1", "20000000"]);
    let exported = local(&mqd, "export");
    assert!(exported.contains("partitions = 3") && exported.contains("compact"), "{exported}");
    local(&mqd, "produce orders one");
    drop(mqd);

    fails_to_start(root.path(), OPEN, "set the removed variable to the value that you want");
    let edited = format!("{for_ever} KAFKA_LOG_RETENTION_MINUTES=60");
    let mqd = start(root.path(), &edited);
    assert_eq!([config(&mqd, "retention.ms"), config(&mqd, "max.message.bytes")], ["3600000", "1048588"]);
    local(&mqd, "topic defaults --set retention.ms=7200000");
    drop(mqd);
    assert_eq!(config(&start(root.path(), &edited), "retention.ms"), "7200000");
}

#[test]
fn a_broker_starts_with_all_of_kafkas_defaults_and_a_tiny_segment_size() {
    let root = scratch();
    let defaults = include_str!("../../../crates/mqd/tests/mqd/drop_in/kafka.properties");
    std::fs::create_dir_all(root.path().join("etc/kafka")).unwrap();
    write(root.path(), "etc/kafka/server.properties", defaults);
    let own =
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 KAFKA_LOG_SEGMENT_BYTES=1024 KAFKA_CREATE_TOPICS=orders";
    assert_eq!(config(&start(root.path(), &format!("{OPEN} {own}")), "segment.bytes"), "65536");
}

#[test]
fn a_variable_that_an_older_version_ignored_deletes_no_records() {
    let root = scratch();
    let mqd = start(root.path(), &format!("{OPEN} KAFKA_CREATE_TOPICS=orders"));
    local(&mqd, "produce orders one");
    drop(mqd);
    std::fs::remove_file(root.path().join("data/.variables")).unwrap();

    let short = format!("{OPEN} KAFKA_LOG_RETENTION_MS=60000");
    fails_to_start(root.path(), &short, "start once without the variable");
    drop(start(root.path(), OPEN));
    assert_eq!(config(&start(root.path(), &short), "retention.ms"), "60000");
}

#[test]
fn definitions_that_cannot_be_applied_stop_a_later_start_too() {
    let root = scratch();
    let login = "RABBITMQ_DEFAULT_PASS=secret RABBITMQ_DEFINITIONS_FILE=/d.json";
    write(root.path(), "d.json", r#"{"queues": [{"name": "jobs", "vhost": "/", "durable": true}]}"#);
    assert!(local(&start(root.path(), login), "queue list").contains("jobs"));

    write(root.path(), "d.json", r#"{"queues": ["#);
    fails_to_start(root.path(), login, "could not apply");
}

#[test]
fn services_with_the_same_voters_form_one_cluster() {
    let roots = [scratch(), scratch(), scratch()];
    let controllers = roots.each_ref().map(|_| free_address());
    let voters =
        Vec::from_iter(controllers.iter().enumerate().map(|(id, address)| format!("{id}@{address}")))
            .join(",");
    let mut brokers = Vec::from_iter(roots.iter().enumerate().map(|(id, root)| {
        let cluster =
            format!("KAFKA_NODE_ID={id} KAFKA_CONTROLLER_QUORUM_VOTERS={voters} KAFKA_MIN_INSYNC_REPLICAS=2");
        let state = "KAFKA_CREATE_TOPICS=orders:2:3,pairs:1:2 KAFKA_LOG_RETENTION_MS=-1";
        let users = "KAFKA_CLIENT_USERS=app,etl KAFKA_CLIENT_PASSWORDS=one,two";
        spawn(root.path(), &format!("{SASL} {cluster} {state} {users}"))
    }));
    for mqd in &mut brokers {
        mqd.ready_line();
    }

    local(&brokers[0], "produce orders first");
    for mqd in &brokers {
        assert!(has_access(mqd, "etl", "two") && !has_access(mqd, "anyone", "anything"));
        assert_eq!(config(mqd, "retention.ms"), "-1");
        wait_for(|| match local(mqd, "consume orders -o start:end").as_str() {
            "first\n" => Ok(()),
            other => Err(format!("the broker has {other:?}")),
        });
    }
}

#[test]
fn a_voter_with_the_volume_of_a_separate_cluster_is_told_to_replace_it() {
    let root = scratch();
    drop(start(root.path(), OPEN));
    let voters = [1, 2, 3].map(|id| format!("{id}@{}", free_address())).join(",");
    let variables = format!("{OPEN} KAFKA_NODE_ID=2 KAFKA_CONTROLLER_QUORUM_VOTERS={voters}");
    fails_to_start(root.path(), &variables, "give the service a new volume");
}
