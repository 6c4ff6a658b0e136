//! Topics, groups, queues and connections come and go for an hour. The brokers' memory, files and threads must level off.
//! `MQ_CHURN_MINUTES` sets another time.

use super::{Workshop, start_cluster};
use mq_tests::cluster::{BROKERS, Port};
use mq_tests::process::{program, scratch};
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::process::Stdio;

/// The time is divided into so many parts, and the last is compared with the one before the middle.
const PARTS_COUNT: usize = 6;
/// A broker chooses its allocator settings by its memory limit. Two brokers have the limits of the Compose and Kubernetes files.
/// The third has none.
const MEMORY_LIMITS: [&str; 2] = ["1GiB", "4GiB"];
/// What is measured, on which brokers, and by how much the highest value may grow in half of the time.
const MEASURES: [(&str, Range<usize>, u64); 5] = [
    ("KiB of memory under a limit", 0..MEMORY_LIMITS.len(), 2 << 10),
    ("KiB of memory without a limit", MEMORY_LIMITS.len()..BROKERS, 2 << 10),
    ("open files", 0..BROKERS, 20),
    ("mappings", 0..BROKERS, 40),
    ("threads", 0..BROKERS, 4),
];

/// One broker's values for the [`MEASURES`].
type Sample = [u64; MEASURES.len()];

fn measure(pid: u32) -> Sample {
    let read = |file: &str| std::fs::read_to_string(format!("/proc/{pid}/{file}")).expect("the broker runs");
    let status = read("status");
    let number = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("Linux tells");
        line.trim().trim_end_matches(" kB").parse().expect("it is a number")
    };
    let files = std::fs::read_dir(format!("/proc/{pid}/fd")).expect("the broker runs");
    let memory_kib = number("RssAnon:");
    [memory_kib, memory_kib, files.count() as u64, read("maps").lines().count() as u64, number("Threads:")]
}

fn median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values[values.len() / 2]
}

#[test]
#[ignore = "needs Python, and takes an hour: cargo xtask long --only churn"]
fn an_hour_of_churn_reaches_a_plateau() {
    let minutes: u32 =
        std::env::var("MQ_CHURN_MINUTES").map_or(60, |text| text.parse().expect("a whole number"));
    let workshop = Workshop::new("churn");
    workshop
        .install_python(&["confluent-kafka==2.16.2 pika==1.5.2 pyzmq==27.3.0 rocketmq-python-client==5.1.2"]);
    let dir = scratch();
    let (cluster, _) = start_cluster(dir.path(), &MEMORY_LIMITS);

    let mut python = workshop.python("churn.py");
    python.arg((60 * minutes).to_string()).env("MQCTL", program("mqctl"));
    for port in [Port::Grpc, Port::Kafka, Port::Amqp, Port::RocketMq, Port::ZeroMq] {
        python.arg(cluster.endpoints(port).join(","));
    }
    let mut clients = python.stdout(Stdio::piped()).spawn().expect("there is a shell");
    let mut samples: Vec<[Sample; BROKERS]> = Vec::new();
    for _ in BufReader::new(clients.stdout.take().expect("it is piped")).lines() {
        let sample = samples.push_mut(std::array::from_fn(|broker| measure(cluster.process(broker).id())));
        let kib = sample.map(|it| it[0]);
        if samples.len().is_multiple_of(30) {
            eprintln!("after {} rounds, the brokers have {kib:?} KiB", samples.len());
        }
    }
    assert!(clients.wait().expect("it was started").success(), "a round has failed");

    let mut growing = Vec::new();
    for (at, (what, brokers, growth_max)) in MEASURES.into_iter().enumerate() {
        let parts = samples.chunks_exact(samples.len() / PARTS_COUNT).take(PARTS_COUNT);
        let largest = |sample: &[Sample; BROKERS]| {
            sample[brokers.clone()].iter().map(|it| it[at]).max().expect("there are brokers")
        };
        let medians = Vec::from_iter(parts.map(|part| median(part.iter().map(largest).collect())));
        eprintln!("survived {} rounds in {minutes} minutes, with {what} of {medians:?}", samples.len());
        growing
            .extend((medians[PARTS_COUNT - 1] > medians[PARTS_COUNT / 2 - 1] + growth_max).then_some(what));
    }
    assert_eq!(growing, [""; 0]);
}
