//! The steps of the scenario: what the program of each language must do and print, and what the brokers must hold then.
//!
//! A program is started as `scenario BROKER,BROKER,BROKER TOPIC STEP [ARGUMENTS]`, and calls the first broker. Its
//! group has the name of the topic. It only prints what it is told; all judging is done here.

use crate::driver::Driver;
use crate::examples;
use crate::program::Program;
use mq_client::{ProducerRecord, v1};
use mq_tests::cluster::BROKERS;
use mq_tests::process::{pause, program, scratch};
use mq_tests::secured::Secured;
use mq_tests::stored::hex;
use mq_tests::toolchain::run_to_success;
use std::time::UNIX_EPOCH;

pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(crate) run: fn(&mut Driver),
    /// The only languages that have this step.
    pub(crate) only_in: Option<&'static [&'static str]>,
}

const fn step(name: &'static str, run: fn(&mut Driver)) -> Step {
    Step { name, run, only_in: None }
}

/// `retry` is last, because it leaves a broker dead.
pub(crate) const STEPS: [Step; 18] = [
    step("create", create),
    step("produce", produce),
    step("stream", stream),
    step("read", read),
    step("commit", commit),
    step("group", group),
    step("errors", errors),
    step("typo", examples::typo),
    step("examples", examples),
    step("backlog", examples::backlog),
    step("jobs", examples::jobs),
    // In Python, shutting down is the job of the package.
    Step { name: "sigterm", run: examples::sigterm, only_in: Some(&["Go", "Java", "Node", "Rust"]) },
    step("failover", examples::failover),
    step("copy", examples::copy),
    step("login", login),
    Step { name: "package", run: package, only_in: Some(&["Python"]) },
    Step { name: "reflect", run: reflect, only_in: Some(&["Python"]) },
    step("retry", retry),
];

/// Creates the topic with a config, and prints its id.
fn create(driver: &mut Driver) {
    let printed = driver.spawn(0, &["create"]).finish();
    let topic = driver.wait_for_topic();
    assert_eq!(printed, [hex(&topic.topic_id)]);
    assert_eq!((topic.partition_count, &*topic.configs["retention.ms"]), (3, "3600000"));
}

/// Sends records with keys in one request: a binary value with a repeated header, an empty value and a null value.
/// Prints each partition with its first offset and its number of records.
fn produce(driver: &mut Driver) {
    driver.create_topic(3);
    let mut printed = driver.spawn(0, &["produce"]).finish();
    printed.sort();
    assert_eq!(printed, ["1 0 2", "2 0 1"]);
    assert_eq!(driver.stored(1), ["0 0x61 0x00ff h=0x31 h=null", "1 0x61 null"]);
    assert_eq!(driver.stored(2), ["0 0x62 0x"]);
}

/// Sends the numbers below 100 on one stream without waiting, and prints each correlation id with its offset. The
/// broker has to forward them.
fn stream(driver: &mut Driver) {
    let follower = (driver.create_topic(1) + 1) % BROKERS;
    let expected: Vec<_> = (0..100).map(|n| format!("{} {n}", 1000 + n)).collect();
    assert_eq!(driver.spawn(follower, &["stream"]).finish(), expected);
    let expected: Vec<_> =
        (0..100).map(|n| format!("{n} null 0x{}", hex(n.to_string().as_bytes()))).collect();
    assert_eq!(driver.stored(0), expected);
}

/// Prints the records from an offset, or from a time in ms, to the end.
fn read(driver: &mut Driver) {
    let follower = (driver.create_topic(1) + 1) % BROKERS;
    let headers = [Some("1".into()), None].map(|value| v1::Header { key: "h".into(), value }).into();
    driver.append(0, ProducerRecord::value("skipped"));
    driver.append(0, ProducerRecord { headers, ..ProducerRecord::value(vec![0, 255]).with_key("a") });
    pause(); // append times are whole milliseconds
    let between_ms = UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis().to_string();
    pause();
    driver.append(0, ProducerRecord::value(""));
    driver.append(0, ProducerRecord::default().with_key(""));

    let expected = ["1 0x61 0x00ff h=0x31 h=null", "2 null 0x", "3 0x null"];
    assert_eq!(driver.spawn(follower, &["read", "offset", "1"]).finish(), expected);
    assert_eq!(driver.spawn(follower, &["read", "time", &between_ms]).finish(), expected[1..]);
}

/// Commits an offset with metadata without being a member, and prints what it fetches back.
fn commit(driver: &mut Driver) {
    driver.create_topic(1);
    (0..3).for_each(|_| driver.append(0, ProducerRecord::value("any")));
    assert_eq!(driver.spawn(0, &["commit"]).finish(), ["0 2 note"]);
    let lag = &driver.wait_for_group("commit", |_| true).partitions[0];
    assert_eq!((lag.committed_offset, lag.lag_records), (2, 1));
}

/// Three members, each at a broker of its own. A member prints each record with its partition and offset, commits it
/// unless its value is `hold`, and prints the commit's result. It half-closes its stream after the value `leave`.
fn group(driver: &mut Driver) {
    driver.create_topic(3);
    // Only the member that is killed has a short session timeout. The others must leave to be gone in time.
    let [killed, first, second] = [(0, "killed", "4000"), (1, "first", "120000"), (2, "second", "120000")]
        .map(|(broker, id, timeout_ms)| driver.spawn(broker, &["member", id, timeout_ms]));
    let ids = ["killed", "first", "second"];
    let group = driver.wait_for_group("group", |group| {
        group.summary.as_ref().is_some_and(|summary| summary.state() == v1::GroupState::Stable)
            && ids.iter().all(|id| held_by(group, id).len() == 1)
    });
    let [of_killed, of_first, of_second] = ids.map(|id| held_by(&group, id)[0]);
    for (member, partition) in [(&killed, of_killed), (&first, of_first), (&second, of_second)] {
        driver.append(partition, ProducerRecord::value("before"));
        member.assert_prints(&[&format!("{partition} 0 before"), "committed 1"]);
    }

    let uncommitted = format!("{of_killed} 1 hold");
    driver.append(of_killed, ProducerRecord::value("hold"));
    killed.assert_prints(&[&uncommitted]);
    drop(killed);
    driver.append(of_killed, ProducerRecord::value("after"));
    let has_taken_over = |group: &_, id| held_by(group, id).contains(&of_killed);
    let group = driver
        .wait_for_group("group", |group| has_taken_over(group, "first") || has_taken_over(group, "second"));
    let successor = if has_taken_over(&group, "first") { &first } else { &second };
    successor.assert_prints(&[&uncommitted, &format!("{of_killed} 2 after"), "committed 3"]);

    for (member, partition) in [(first, of_first), (second, of_second)] {
        driver.append(partition, ProducerRecord::value("leave"));
        assert_eq!(member.finish(), [&format!("{partition} 1 leave"), "committed 2"]);
    }
    let group = driver.wait_for_group("group", |group| group.members.is_empty());
    let offsets = [of_killed, of_first, of_second].map(|partition| committed(&group, partition));
    assert_eq!(offsets, [Some(3), Some(2), Some(2)]);
}

fn held_by(group: &v1::DescribeGroupResponse, member_id: &str) -> Vec<i32> {
    let held = group.partitions.iter().filter(|lag| lag.member_id == member_id);
    held.filter_map(|lag| Some(lag.topic_partition.as_ref()?.partition)).collect()
}

fn committed(group: &v1::DescribeGroupResponse, partition: i32) -> Option<i64> {
    let mut lags = group.partitions.iter();
    lags.find_map(|lag| {
        (lag.topic_partition.as_ref()?.partition == partition).then_some(lag.committed_offset)
    })
}

/// Prints the gRPC code and the trailers `mq-reason` and `mq-retriable` of two calls and a stream that fail. Then
/// prints the reason of a partition that fails within a response, and the high watermark from its metadata.
fn errors(driver: &mut Driver) {
    let follower = (driver.create_topic(1) + 1) % BROKERS;
    driver.append(0, ProducerRecord::value("a"));
    let expected = [
        "6 TOPIC_EXISTS false",
        "9 UNEXPECTED_NEXT_OFFSET false",
        "5 UNKNOWN_TOPIC false",
        "ERROR_REASON_OFFSET_OUT_OF_RANGE 1",
    ];
    assert_eq!(driver.spawn(follower, &["errors"]).finish(), expected);
    assert_eq!(driver.stored(0), ["0 null 0x61"]);
}

/// The consumer of `proto/examples` prints and commits an old record, and then the record of the producer. The worker
/// prints and accepts the same records.
fn examples(driver: &mut Driver) {
    driver.topic = "hello";
    driver.create_topic(1);
    driver.append(0, ProducerRecord::value("first words"));
    let consumer = Program::start(driver.language.example("consumer", &driver.endpoints[0]));
    let worker = Program::start(driver.language.example("worker", &driver.endpoints[2]));
    consumer.assert_prints(&["0 first words"]);
    worker.assert_prints(&["0 first words"]);
    let producer = Program::start(driver.language.example("producer", &driver.endpoints[1]));
    assert_eq!(producer.finish(), ["stored at offset 1"]);
    consumer.assert_prints(&[&format!("1 from {}", driver.language.name)]);
    worker.assert_prints(&[&format!("1 from {}", driver.language.name)]);
    driver.wait_for_group("readers", |group| committed(group, 0) == Some(2));
    driver.wait_until_settled("workers", 2);
}

/// The example `login` writes to a broker with TLS as a user with a password, and not with another password.
fn login(driver: &mut Driver) {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[]);
    broker.admin("topic create hello");
    let password = broker.admin("user create shop --role writer --generate-password");
    let example = |password: &str| {
        let mut command = driver.language.example("login", &broker.mqd.grpc.to_string());
        command.env("MQ_CA", broker.certs.join("ca.crt")).env("MQ_USER", "shop").env("MQ_PASSWORD", password);
        command
    };
    let refused = example("a wrong password").output().expect("the example starts");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("wrong user or password"), "{refused:?}");
    assert_eq!(Program::start(example(password.trim())).finish(), ["stored at offset 0"]);
}

/// Prints the services that server reflection lists.
fn reflect(driver: &mut Driver) {
    let expected = [
        "Access",
        "Admin",
        "Backup",
        "Cluster",
        "Consumer",
        "Exchange",
        "Group",
        "Producer",
        "Queue",
        "Search",
        "Stats",
        "Transaction",
    ]
    .map(|name| format!("mq.v1.{name}Service"));
    assert_eq!(driver.spawn(0, &["reflect"]).finish(), expected);
}

/// Gets a producer id, and sends each number of its input with that number as its sequence, trying one broker after the
/// other. Prints the offset, and whether the record was a duplicate.
fn retry(driver: &mut Driver) {
    let leader = driver.create_topic(1);
    let mut producer = driver.spawn(leader, &["retry"]);
    producer.write_line("0");
    producer.write_line("1");
    producer.assert_prints(&["0 false", "1 false"]);
    driver.cluster.kill(leader);
    // As if the leader had died before its response: its successor must recognise the record.
    producer.write_line("1");
    producer.assert_prints(&["1 true"]);
    producer.write_line("2");
    assert_eq!(producer.finish(), ["2 false"]);
    assert_eq!(driver.stored(0), ["0 null 0x30", "1 null 0x31", "2 null 0x32"]);
}

/// Runs the tests of the Python package, which get these brokers and a secured one, and start others themselves. With the
/// argument `all`, they also run on the oldest libraries that `proto/python/pyproject.toml` allows.
fn package(driver: &mut Driver) {
    run_to_success(driver.language.command(".venv/bin/pip install --no-compile pytest"));
    test_package(driver, None);

    if std::env::args().any(|argument| argument == "all") {
        let mut install =
            driver.language.command(".venv/bin/pip install --only-binary :all: --target oldest");
        install.args(["grpcio==1.50.0", "protobuf==4.22.0", "six==1.17.0"]).env_remove("PIP_CONSTRAINT");
        run_to_success(install);
        driver.replace_topic("orders", 1); // the README's example expects it to be empty
        test_package(driver, Some("oldest"));
    }
}

/// `libraries` is a directory whose packages take precedence over those of the virtual environment.
fn test_package(driver: &Driver, libraries: Option<&str>) {
    let dir = scratch();
    let secured = Secured::start(dir.path(), &[]);
    secured.admin("topic create hello");
    let password = secured.admin("user create shop --role writer --generate-password");

    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/languages");
    for (runner, path) in [
        (".venv/bin/python -B", "package.py"),
        (".venv/bin/python -B", "python/leaving.py"),
        (".venv/bin/python -B -m pytest -p no:cacheprovider", "python"),
    ] {
        let mut command = driver.language.command(runner);
        command.arg(format!("{tests}/{path}")).envs(libraries.map(|path| ("PYTHONPATH", path)));
        command.env("MQD", program("mqd")).env("MQ_BROKERS", driver.endpoints.join(","));
        command.env("SECURED_BROKER", secured.mqd.grpc.to_string());
        command.env("SECURED_CA", secured.certs.join("ca.crt")).env("SECURED_PASSWORD", password.trim());
        run_to_success(command);
    }
}
