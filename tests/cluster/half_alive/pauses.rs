//! Checks the failover times in docs/use/clients.md: how long the real client of each port waits under each fault.
//!
//! Broker 1 leads everything, and the clients of `flows.py` begin there, with their defaults.
//! `MQ_FAULTS` can name some of the faults, separated by commas.

mod classic;

use super::{Frozen, Scene, address, own_disk, put_first_broker_on};
use crate::chaos::disks::SlowSyncs;
use mq_tests::cluster::BROKERS;
use mq_tests::file_system::FileSystem;
use mq_tests::network::Network;
use mq_tests::process::{program, scratch};
use mq_tests::toolchain::{run_to_success, shell};
use mq_wait::{require, wait_at_most};
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// What guarantees.md promises.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// For how long the clients are watched under a fault.
const WATCHED_FOR: Duration = Duration::from_secs(24);
/// A broker that flaps is cut off for this long, once in each third of the time.
const OUTAGE: Duration = Duration::from_secs(3);
/// The coordinators go to their first replica within this time, and the clients find the new leaders.
const SETTLING: Duration = Duration::from_secs(5);
/// Ends a test whose clients never start.
const START_WAIT: Duration = Duration::from_secs(90);
const STEPS_WAITING_MAX: usize = 10_000;

/// The programs of `flows.py`, and the steps that each prints.
const FLOWS: [(&str, &[&str]); 6] = [
    ("grpc", &["grpc-reader", "grpc-group", "grpc-queue"]),
    ("http", &["http-producer"]),
    ("kafka", &["kafka-producer", "kafka-transactions", "kafka-classic", "kafka-consumer"]),
    ("amqp", &["amqp-publisher", "amqp-consumer"]),
    ("rocketmq", &["rocketmq-producer", "rocketmq-simple", "rocketmq-push"]),
    ("zeromq", &["zeromq-pull"]),
];
/// The topics that the flows use. AMQP's is made by its client.
const TOPICS: [&str; 6] = ["grpc", "http", "kafka", "transactions", "rocketmq", "zeromq"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Killed,
    CutOff,
    WrongMtu,
    BrokenLink,
    Flapping,
    SlowDisk,
    HungDisk,
    /// No packet of the broker reaches a client, so the client's own timeout decides. The flows set these low.
    Paused,
}

const FAULTS: [Fault; 8] = [
    Fault::Killed,
    Fault::CutOff,
    Fault::WrongMtu,
    Fault::BrokenLink,
    Fault::Flapping,
    Fault::SlowDisk,
    Fault::HungDisk,
    Fault::Paused,
];

impl Fault {
    /// The longest pause that a step may have. `None`: its client has no timeout that would end the wait.
    fn pause_max(self, step: &str) -> Option<Duration> {
        match (self, step.split('-').next()) {
            // pika adds 5 s to its heartbeat, and may need two checks.
            (Fault::Paused, Some("amqp")) => Some(Duration::from_secs(14)),
            // The client for Python sets no keepalive, and repeats its calls on the same connection.
            (Fault::Paused, Some("rocketmq")) => None,
            _ => Some(PAUSE_MAX),
        }
    }

    /// The hosts in the order in which the clients are given them.
    fn hosts(self) -> [String; BROKERS] {
        // A client at the leader's end of the link would hardly notice.
        let brokers = if self == Fault::BrokenLink { [1, 0, 2] } else { [0, 1, 2] };
        brokers.map(|broker| Network::ip(broker).to_string())
    }
}

/// The running flows, and when each of their steps has succeeded.
struct Clients {
    programs: Vec<Child>,
    news: Receiver<(String, Instant)>,
    steps: BTreeMap<&'static str, Vec<Instant>>,
}

impl Clients {
    fn start(fault: Fault) -> Clients {
        let (sender, news) = sync_channel(STEPS_WAITING_MAX);
        let programs = FLOWS.map(|(flow, _)| start_flow(flow, fault, sender.clone())).into();
        let steps = FLOWS.iter().flat_map(|(_, steps)| *steps).map(|step| (*step, Vec::new())).collect();
        Clients { programs, news, steps }
    }

    fn watch_until(&mut self, end: Instant) {
        while let Ok((step, at)) = self.news.recv_timeout(end.saturating_duration_since(Instant::now())) {
            self.steps
                .get_mut(step.as_str())
                .unwrap_or_else(|| panic!("a flow has printed {step:?}"))
                .push(at);
        }
    }

    /// Returns when each step has succeeded once more.
    fn wait_for_all(&mut self) {
        let begun = Instant::now();
        wait_at_most(START_WAIT, || {
            self.watch_until(Instant::now() + Duration::from_millis(500));
            let is_missing = |times: &[Instant]| times.last().is_none_or(|last| *last < begun);
            let missing = Vec::from_iter(
                self.steps.iter().filter(|(_, times)| is_missing(times)).map(|(step, _)| step),
            );
            require(missing.is_empty(), format!("these do not work without a fault: {missing:?}"))
        });
    }

    /// For each step, the longest time without a success in the watched time after `begun`.
    fn longest_pauses(&self, begun: Instant) -> BTreeMap<&'static str, Duration> {
        let longest = |times: &[Instant]| {
            let mut marks = vec![begun];
            marks.extend(times.iter().filter(|at| **at > begun));
            marks.push(begun + WATCHED_FOR);
            marks.windows(2).map(|pair| pair[1] - pair[0]).max().expect("there are two marks")
        };
        self.steps.iter().map(|(step, times)| (*step, longest(times))).collect()
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        for program in &mut self.programs {
            let _ = kill_process_group(Pid::from_child(program), Signal::KILL);
            let _ = program.wait();
        }
    }
}

fn work_dir() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("pauses")
}

fn source(path: &str) -> String {
    format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))
}

fn install() {
    std::fs::create_dir_all(work_dir()).expect("the target directory is writable");
    // One after the other, since the two lists have different versions of a package.
    let [kafka, rocketmq] = ["kafka", "rocketmq"].map(|clients| {
        let list = source(&format!("clients/{clients}/python/requirements.txt"));
        format!("python3 -m pip --python .venv install --no-deps -r '{list}'")
    });
    let version = format!("cp '{}' .", source("clients/kafka/python/.python-version"));
    for line in [&version, "python3 -m venv --without-pip .venv", &kafka, &rocketmq] {
        let mut command = shell(line);
        command.current_dir(work_dir());
        run_to_success(command);
    }
}

fn start_flow(flow: &str, fault: Fault, news: SyncSender<(String, Instant)>) -> Child {
    let errors =
        std::fs::File::create(work_dir().join(format!("{flow}.log"))).expect("the directory is writable");
    let mut command = shell(".venv/bin/python -B");
    command.arg(source("cluster/half_alive/flows.py")).arg(flow).args(fault.hosts()).current_dir(work_dir());
    command.env("MQCTL", program("mqctl")).env("PYTHONPATH", source("clients/rocketmq/python"));
    command.env("HOME", work_dir()).env("LOW_TIMEOUTS", if fault == Fault::Paused { "yes" } else { "" });
    let mut child =
        command.process_group(0).stdout(Stdio::piped()).stderr(errors).spawn().expect("there is a shell");

    let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    std::thread::spawn(move || lines.try_for_each(|step| news.send((step, Instant::now()))));
    child
}

fn measure(fault: Fault) -> BTreeMap<&'static str, Duration> {
    let dir = scratch();
    let disk = own_disk(dir.path());
    let mut scene = Scene::with(|cluster| {
        put_first_broker_on(&disk, cluster);
        for (broker, host) in cluster.hosts.iter_mut().enumerate() {
            host.environment.push(("MQ__ROCKETMQ__LISTEN", address(broker, 8081).to_string()));
            host.environment.push(("MQ__ZEROMQ__LISTEN", format!("{}=zeromq", address(broker, 5557))));
        }
    });
    for topic in TOPICS {
        scene.wait_for_success(&format!("topic create {topic} -p 1 -r 3 --if-not-exists"));
    }

    let mut clients = Clients::start(fault);
    clients.wait_for_all();
    let partitions = TOPICS.iter().chain(&["amqp"]).map(|topic| format!("{topic}/0"));
    let_first_broker_lead(&mut scene, partitions);
    clients.watch_until(Instant::now() + SETTLING);
    clients.wait_for_all();

    let begun = Instant::now();
    let _lasting = inflict(fault, &mut scene, &disk, dir.path(), &mut |end| clients.watch_until(end));
    clients.watch_until(begun + WATCHED_FOR);
    clients.longest_pauses(begun)
}

/// Moves the leaders of all coordinators, and of these partitions.
fn let_first_broker_lead(scene: &mut Scene, partitions: impl Iterator<Item = String>) {
    for number in 0..8 {
        scene.wait_for_success(&format!("partition move @groups/{number} --to 1,2,3"));
    }
    for partition in partitions {
        scene.wait_for_success(&format!("partition transfer {partition} --to 1"));
    }
}

/// Gives broker 1 a fault. One of its disk lasts until the result is dropped.
fn inflict<'disk>(
    fault: Fault,
    scene: &mut Scene,
    disk: &'disk FileSystem,
    dir: &Path,
    watch_until: &mut dyn FnMut(Instant),
) -> impl Sized + use<'disk> {
    let slow_syncs = |scene: &Scene| SlowSyncs::attach(&scene.cluster, &[0], &dir.join("strace"));
    let slow = (fault == Fault::SlowDisk).then(|| slow_syncs(scene).expect("strace is installed"));
    let frozen = (fault == Fault::HungDisk).then(|| Frozen::new(disk.path()));
    match fault {
        Fault::Killed => scene.cluster.kill(0),
        Fault::CutOff => scene.change_links(Network::cut, &[1, 2]),
        Fault::WrongMtu => scene.network.drop_large_packets(0),
        Fault::BrokenLink => scene.change_links(Network::cut, &[1]),
        Fault::Flapping => flap(scene, watch_until),
        Fault::Paused => scene.cluster.process(0).signal(Signal::STOP),
        Fault::SlowDisk | Fault::HungDisk => {}
    }
    (slow, frozen)
}

fn flap(scene: &Scene, watch_until: &mut dyn FnMut(Instant)) {
    let begun = Instant::now();
    for third in 0..3 {
        let cut_at = begun + WATCHED_FOR / 3 * third;
        watch_until(cut_at);
        scene.change_links(Network::cut, &[1, 2]);
        watch_until(cut_at + OUTAGE);
        scene.change_links(Network::heal, &[1, 2]);
    }
}

fn wanted_faults() -> Vec<Fault> {
    let wanted = std::env::var("MQ_FAULTS").ok();
    let is_wanted = |fault: &Fault| wanted.as_ref().is_none_or(|names| names.contains(&format!("{fault:?}")));
    let faults = Vec::from_iter(FAULTS.into_iter().filter(is_wanted));
    assert!(!faults.is_empty(), "MQ_FAULTS names none of {FAULTS:?}");
    faults
}

#[test]
#[ignore = "needs root, strace and Python, and takes five minutes: cargo xtask long"]
fn the_client_of_each_port_goes_on_under_each_fault() {
    let faults = wanted_faults();
    install();

    let mut too_long = Vec::new();
    for fault in faults {
        let pauses = measure(fault);
        let cells =
            Vec::from_iter(pauses.iter().map(|(step, pause)| format!("{step} {:.1}", pause.as_secs_f64())));
        eprintln!("survived {fault:?}, with pauses in s of: {}", cells.join(", "));
        let is_too_long =
            |(step, pause): &(&str, Duration)| fault.pause_max(step).is_some_and(|max| *pause > max);
        too_long.extend(pauses.into_iter().filter(is_too_long).map(|pause| (fault, pause)));
    }
    assert!(too_long.is_empty(), "{too_long:?}; the clients' errors are in {}", work_dir().display());
}
