//! Compares mq with RabbitMQ, Kafka and RocketMQ, and runs their frameworks against it. README.md says what is checked.
//!
//! Since packages are installed, only what is named runs: `cargo test --workspace --test originals replay`. What lacks
//! its toolchain is skipped.

mod acls;
mod rocketmq;
mod tools;

use mq_tests::cluster::{Cluster, Port};
use mq_tests::originals::{Server, kafka, rabbitmq};
use mq_tests::process::{free_address, scratch};
use mq_tests::toolchain::why_skipped;
use std::process::ExitCode;
use std::time::Instant;
use tools::{JAVA, MICROMAMBA, PYTHON};

/// The seeds that are compared, unless `MQ_SEEDS` names others.
const COMPARED_SEEDS: &str = "0..500";
/// Lets a single Kafka broker serve share groups, with locks that are short enough to wait for.
const SHARE_SETTINGS: &str = "share.coordinator.state.topic.num.partitions=2\n\
                              share.coordinator.state.topic.replication.factor=1\n\
                              share.coordinator.state.topic.min.isr=1\n\
                              group.share.min.record.lock.duration.ms=1000\n";
/// Lets a single Kafka broker serve transactions.
const TRANSACTION_SETTINGS: &str = "transaction.state.log.num.partitions=2\n\
                                    transaction.state.log.replication.factor=1\n\
                                    transaction.state.log.min.isr=1\n";

struct Check {
    /// The word that selects this check with the others of its kind.
    kind: &'static str,
    name: &'static str,
    /// Commands that succeed where its toolchains are installed.
    probes: &'static [&'static str],
    /// Returns whether the check has passed.
    run: fn(&Cluster) -> bool,
}

const CHECKS: [Check; 19] = [
    Check {
        kind: "replay",
        name: "amqp",
        probes: &[PYTHON],
        run: |mq| replay("amqp", &mq.endpoints(Port::Amqp)),
    },
    Check {
        kind: "replay",
        name: "kafka",
        probes: &[PYTHON],
        run: |mq| replay("kafka", &mq.endpoints(Port::Kafka)),
    },
    Check {
        kind: "differences",
        name: "amqp",
        probes: &[PYTHON],
        run: |mq| write_differences("amqp", &mq.endpoints(Port::Amqp)),
    },
    Check {
        kind: "differences",
        name: "kafka",
        probes: &[PYTHON],
        run: |mq| write_differences("kafka", &mq.endpoints(Port::Kafka)),
    },
    Check {
        kind: "compare",
        name: "amqp",
        probes: &[PYTHON, MICROMAMBA],
        run: |mq| {
            compare(
                "amqp",
                &mq.endpoints(Port::Amqp),
                &rabbitmq::start(&tools::installed("rabbitmq"), scratch()),
            )
        },
    },
    Check {
        kind: "compare",
        name: "policies",
        probes: &[PYTHON, MICROMAMBA],
        run: |mq| beside_managed_rabbitmq(mq, compare_policies),
    },
    Check {
        kind: "compare",
        name: "kafka",
        probes: &[PYTHON, JAVA],
        run: |mq| compare("kafka", &mq.endpoints(Port::Kafka), &start_kafka()),
    },
    Check { kind: "replay", name: "acls", probes: &[PYTHON], run: |_| acls::replay() },
    Check {
        kind: "compare",
        name: "acls",
        probes: &[PYTHON, JAVA],
        run: |_| acls::compare(&seeds(), SHARE_SETTINGS),
    },
    Check { kind: "compare", name: "access", probes: &[PYTHON, MICROMAMBA], run: compare_access },
    Check {
        kind: "differences",
        name: "access",
        probes: &[PYTHON],
        run: |mq| write_differences("access", &secured_endpoints(mq)),
    },
    Check { kind: "compare", name: "rocketmq", probes: &[JAVA], run: |_| rocketmq::compare() },
    Check {
        kind: "deliveries",
        name: "amqp",
        probes: &[PYTHON, MICROMAMBA],
        run: |mq| beside_managed_rabbitmq(mq, |mq, original| compare_deliveries("amqp", mq, original)),
    },
    Check {
        kind: "deliveries",
        name: "share",
        probes: &[PYTHON, JAVA],
        run: |mq| {
            let kafka = start_kafka();
            compare_deliveries("share", &mq.endpoints(Port::Kafka).join(","), &kafka.address.to_string())
        },
    },
    Check {
        kind: "frameworks",
        name: "celery",
        probes: &[PYTHON],
        run: |mq| tools::celery(&mq.endpoints(Port::Amqp)[0]),
    },
    Check {
        kind: "frameworks",
        name: "spring",
        probes: &[JAVA],
        run: |mq| tools::java_program("spring", "SpringChecks.java", &[&mq.endpoints(Port::Amqp)[0]]),
    },
    Check {
        kind: "frameworks",
        name: "streams",
        probes: &[JAVA],
        run: |mq| tools::java_program("kafka", "Streams.java", &[&mq.endpoints(Port::Kafka)[0]]),
    },
    Check {
        kind: "frameworks",
        name: "mirror",
        probes: &[JAVA],
        run: |mq| {
            tools::java_program(
                "kafka",
                "Mirror.java",
                &[&start_kafka().address.to_string(), &mq.endpoints(Port::Kafka)[0]],
            )
        },
    },
    Check {
        kind: "frameworks",
        name: "migration",
        probes: &[PYTHON, JAVA],
        run: |_| tools::migration(&kafka::start(|| tools::java("kafka"), scratch(), 1, TRANSACTION_SETTINGS)),
    },
];

fn main() -> ExitCode {
    let is_named = |check: &&Check| {
        std::env::args()
            .skip(1)
            .any(|word| word == check.kind || word == format!("{}:{}", check.kind, check.name))
    };
    let mut table = String::new();
    for check in CHECKS.iter().filter(is_named) {
        let begun = Instant::now();
        let outcome = why_skipped(check.probes).unwrap_or_else(|| {
            let verdict = if on_new_cluster(check.run) { "ok" } else { "FAILED" };
            format!("{verdict:<7}{:>6.1} s", begun.elapsed().as_secs_f64())
        });
        table += &format!("{:<22}{outcome}\n", format!("{}:{}", check.kind, check.name));
    }
    if table.is_empty() {
        eprintln!(
            "name replay, differences, compare, deliveries or frameworks, or one check, such as compare:amqp"
        );
    }
    println!("\n{table}");
    if table.contains("FAILED") { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

/// Runs a check against three new brokers, which must outlive it.
fn on_new_cluster(check: fn(&Cluster) -> bool) -> bool {
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    cluster.listen(&[Port::Amqp, Port::Http, Port::Kafka]);
    cluster.set("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true");
    cluster.start_all();
    let has_passed = check(&cluster);
    cluster.wait_until_ready();
    has_passed
}

fn start_kafka() -> Server {
    kafka::start(|| tools::java("kafka"), scratch(), 1, SHARE_SETTINGS)
}

fn replay(protocol: &str, mq: &[String]) -> bool {
    tools::differential(&[protocol, "replay", "--mq", &mq.join(",")])
}

fn write_differences(protocol: &str, mq: &[String]) -> bool {
    tools::differential(&[protocol, "differences", "--mq", &mq.join(",")])
}

/// Gives `check` the addresses of mq and of RabbitMQ. Each names an AMQP port and a port of the management API.
fn beside_managed_rabbitmq(mq: &Cluster, check: impl FnOnce(&str, &str) -> bool) -> bool {
    let management = free_address();
    let server = rabbitmq::start_managed(&tools::installed("rabbitmq"), scratch(), Some(management));
    check(&managed_endpoints(mq).join(","), &format!("{}+{management}", server.address))
}

fn managed_endpoints(mq: &Cluster) -> Vec<String> {
    let pairs = mq.endpoints(Port::Amqp).into_iter().zip(mq.endpoints(Port::Http));
    pairs.map(|(amqp, http)| format!("{amqp}+{http}")).collect()
}

/// Enforces authorization, and returns addresses with the administrator's login.
fn secured_endpoints(mq: &Cluster) -> Vec<String> {
    rabbitmq::enforce_in(mq);
    managed_endpoints(mq).iter().map(|ports| format!("{ports}+root:{}", rabbitmq::PASSWORD)).collect()
}

fn compare_access(mq: &Cluster) -> bool {
    beside_managed_rabbitmq(mq, |_, original| compare_at("access", &secured_endpoints(mq), original))
}

/// These programs are not recorded.
fn compare_policies(mq: &str, original: &str) -> bool {
    tools::differential(&["policies", "compare", "--mq", mq, "--original", original, "--seeds", &seeds()])
}

fn compare_deliveries(protocol: &str, mq: &str, original: &str) -> bool {
    tools::comparison("deliveries.py", &[protocol, "--mq", mq, "--original", original, "--seeds", &seeds()])
}

fn seeds() -> String {
    std::env::var("MQ_SEEDS").unwrap_or_else(|_| COMPARED_SEEDS.to_owned())
}

fn compare(protocol: &str, mq: &[String], original: &Server) -> bool {
    compare_at(protocol, mq, &original.address.to_string())
}

/// With `MQ_RECORD=A..B`, first records the original's answers to these seeds, and where mq differs from them.
fn compare_at(protocol: &str, mq: &[String], original: &str) -> bool {
    let record = |seeds: String| {
        tools::differential(&[protocol, "record", "--original", original, "--seeds", &seeds])
            && write_differences(protocol, mq)
    };
    std::env::var("MQ_RECORD").map_or(true, record)
        && tools::differential(&[
            protocol,
            "compare",
            "--mq",
            &mq.join(","),
            "--original",
            original,
            "--seeds",
            &seeds(),
        ])
}
