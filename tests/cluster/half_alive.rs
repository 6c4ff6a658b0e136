//! Broker 1 runs, leads, and has a fault that stays. Its clients must be able to go on, and health must name the fault.

mod pauses;
mod stuck;

use crate::chaos::amqp_client::{Client, consume, publish};
use mq_amqp_wire::{Method, Properties};
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::file_system::FileSystem;
use mq_tests::network::Network;
use mq_tests::process::{run, scratch};
use mq_tests::secured::{mqctl, stdout};
use mq_wait::{LONG, within};
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Output};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const AMQP_PORT: u16 = 5672;
const KAFKA_PORT: u16 = 9092;
const CONNECTION_FORCED: u16 = 320;
/// Kafka's ApiVersions, version 0.
const API_VERSIONS: &[u8] = b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\0\0";

/// Three brokers, of which the first leads the topic `t`.
struct Scene {
    cluster: Cluster,
    runtime: Runtime,
    network: Network,
    _dir: TempDir,
}

impl Scene {
    fn start() -> Scene {
        Scene::with(|_| {})
    }

    fn with(adjust: impl FnOnce(&mut Cluster)) -> Scene {
        let network = Network::enter(BROKERS).expect("root can make network namespaces");
        let dir = scratch();
        let mut cluster = Cluster::in_network(dir.path(), &network);
        adjust(&mut cluster);
        for broker in 0..BROKERS {
            cluster.hosts[broker].environment.extend([
                ("MQ__AMQP__LISTEN", address(broker, AMQP_PORT).to_string()),
                ("MQ__KAFKA__LISTEN", address(broker, KAFKA_PORT).to_string()),
                ("MQ__LIMITS__DISK_BALLAST_BYTES", "1MiB".to_owned()),
                ("MQ__LOG__SYNCFS", "false".to_owned()),
            ]);
            cluster.start(broker);
        }
        cluster.wait_until_ready();

        let mut scene =
            Scene { cluster, runtime: Runtime::new().expect("a runtime starts"), network, _dir: dir };
        for line in ["topic create t -p 1 -r 3", "produce t first", "partition transfer t/0 --to 1"] {
            scene.wait_for_success(line);
        }
        scene
    }

    fn wait_for_success(&mut self, line: &str) {
        self.cluster.wait_for(|_| {
            let ran = ask_all(line);
            if ran.status.success() { Ok(()) } else { Err(format!("{ran:?}")) }
        });
    }

    fn wait_for_health(&mut self, words: &str) -> String {
        self.cluster.wait_for(|_| {
            let said = String::from_utf8_lossy(&ask_all("cluster health").stdout).into_owned();
            if said.contains(words) { Ok(said) } else { Err(said) }
        })
    }

    /// Applies [`Network::cut`] or [`Network::heal`] to the links of broker 1 to these brokers.
    fn change_links(&self, change: fn(&Network, usize, usize), others: &[usize]) {
        for other in others {
            change(&self.network, 0, *other);
            change(&self.network, *other, 0);
        }
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(within(work))
    }

    /// A consumer at broker 1, whose exclusive queue is bound to `amq.fanout`.
    fn subscribe(&self) -> Client {
        self.subscribe_at(0)
    }

    fn subscribe_at(&self, broker: usize) -> Client {
        self.wait(async {
            let mut client = connect_to_amqp(broker).await;
            let (queue, exchange) = ("own".to_owned(), "amq.fanout".to_owned());
            let declare = Method::QueueDeclare {
                queue: queue.clone(),
                passive: false,
                durable: false,
                exclusive: true,
                auto_delete: false,
                no_wait: false,
                arguments: Default::default(),
            };
            let bind = Method::QueueBind {
                queue,
                exchange,
                routing_key: String::new(),
                no_wait: false,
                arguments: Default::default(),
            };
            for method in [declare, bind, consume("own", true, &[])] {
                client.ok(&method).await;
            }
            client
        })
    }

    /// Publishes to `amq.fanout` at broker 2, and waits for the confirm.
    fn publish(&self) {
        self.wait(async {
            let mut client = connect_to_amqp(1).await;
            client.ok(&Method::ConfirmSelect { no_wait: false }).await;
            client.send_message(&publish("amq.fanout", "", false), &Properties::default(), b"news");
            client.confirms(0, 1).await;
        });
    }

    /// Brings a fault about, for which broker 1 must send idle clients away and keep new ones out.
    fn assert_withdraws<T>(&self, why: &str, fault: impl FnOnce(&Scene) -> T) -> T {
        let subscriber = self.subscribe();
        let mut kafka = connect_to_kafka().expect("the broker is sound");
        let lasting = fault(self);

        stdout(&ask_all(&format!("produce t {}", "x".repeat(4_000))));
        let (code, text) = self.wait(subscriber.connection_error());
        assert!(code == CONNECTION_FORCED && text.contains(why), "{code} {text}");
        kafka.read_to_end(&mut Vec::new()).expect("the broker closes the connection");
        assert!(connect_to_kafka().is_none());
        assert_eq!([0, 1, 2].map(|broker| self.cluster.process(broker).is_ready()), [false, true, true]);
        self.publish();
        lasting
    }
}

fn address(broker: usize, port: u16) -> SocketAddr {
    (Network::ip(broker), port).into()
}

/// Runs mqctl with all brokers, the faulty one first.
fn ask_all(line: &str) -> Output {
    let brokers = [0, 1, 2].map(|broker| address(broker, 9650).to_string());
    mqctl(&format!("--brokers {} {line}", brokers.join(",")))
}

async fn connect_to_amqp(broker: usize) -> Client {
    let client = Client::connect(address(broker, AMQP_PORT)).await;
    client.log_in("PLAIN", b"\0guest\0guest").await.expect("the broker is open to all")
}

/// A connection on which broker 1 has answered.
fn connect_to_kafka() -> Option<TcpStream> {
    let mut socket = TcpStream::connect(address(0, KAFKA_PORT)).ok()?;
    socket.set_read_timeout(Some(LONG)).ok()?;
    socket.write_all(API_VERSIONS).ok()?;
    socket.read_exact(&mut [0; 4]).ok()?;
    Some(socket)
}

/// Posts a record without a key to broker 2, which must forward it if it does not lead. Returns the response.
fn post(topic: &str) -> String {
    let host = address(1, 9650);
    let mut socket = TcpStream::connect(host).expect("the broker runs");
    let head = format!("POST /v1/topics/{topic}/records HTTP/1.1\r\nHost: {host}\r\nConnection: close");
    write!(socket, "{head}\r\nContent-Length: 1\r\n\r\nx").expect("the broker reads");
    std::io::read_to_string(socket).expect("the broker answers")
}

fn stored(response: String) -> Result<(), String> {
    if response.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(response) }
}

fn own_disk(dir: &Path) -> FileSystem {
    FileSystem::ext4(&dir.join("image"), &dir.join("disk"), 4 << 30).expect("root can mount")
}

/// Only the data directory goes there. The broker's log lies beside it, and must stay writable.
fn put_first_broker_on(disk: &FileSystem, cluster: &Cluster) {
    std::fs::create_dir(disk.path().join("data")).expect("the disk is empty");
    std::os::unix::fs::symlink(disk.path().join("data"), cluster.data_dir(0)).expect("the name is free");
}

/// All writes to a file system wait while this exists.
struct Frozen<'a>(&'a Path);

impl Frozen<'_> {
    fn new(path: &Path) -> Frozen<'_> {
        run(Command::new("fsfreeze").arg("--freeze").arg(path)).expect("root can freeze a file system");
        Frozen(path)
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        run(Command::new("fsfreeze").arg("--unfreeze").arg(self.0)).expect("it is frozen");
    }
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn a_broker_that_is_cut_off_sends_its_clients_away_and_counts_as_flapping_the_second_time() {
    let mut scene = Scene::start();
    for _ in 0..2 {
        scene.assert_withdraws("cut off", |scene| scene.change_links(Network::cut, &[1, 2]));
        scene.wait_for_health("mqctl cluster remove 1"); // only the majority advises that
        scene.change_links(Network::heal, &[1, 2]);
        scene.cluster.wait_until_ready();
    }
    scene.wait_for_health("BROKER_FLAPPING");
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn a_broker_whose_large_packets_are_lost_sends_its_clients_away() {
    let mut scene = Scene::start();
    scene.assert_withdraws("cut off", |scene| scene.network.drop_large_packets(0));
    scene
        .cluster
        .wait_for(|cluster| cluster.log(0).contains("wrong MTU").then_some(()).ok_or_else(|| cluster.log(0)));
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn a_broker_whose_disk_hangs_sends_its_clients_away_until_it_works() {
    let dir = scratch();
    let disk = own_disk(dir.path());
    let mut scene = Scene::with(|cluster| put_first_broker_on(&disk, cluster));

    let frozen = scene.assert_withdraws("disk hangs", |_| Frozen::new(disk.path()));
    scene.wait_for_health("DISK_HUNG");
    drop(frozen);
    scene.cluster.wait_until_ready();
    assert!(connect_to_kafka().is_some());
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn with_one_link_down_the_broker_that_reaches_both_takes_over() {
    let mut scene = Scene::start();
    scene.change_links(Network::cut, &[1]);
    scene.cluster.wait_for(|_| stored(post("t")));
    scene.wait_for_health("PEER_UNREACHABLE");
    assert!((0..BROKERS).all(|broker| scene.cluster.process(broker).is_ready()));
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn the_consumer_of_an_exclusive_queue_is_told_if_a_message_was_confirmed_without_it() {
    let mut scene = Scene::start();
    let mut subscriber = scene.subscribe();
    scene.cluster.process(0).signal(Signal::STOP);
    scene.wait_for_health("BROKER_DOWN");
    scene.publish();
    scene.cluster.process(0).signal(Signal::CONT);

    let told = scene.wait(subscriber.method());
    assert!(matches!(told, Method::BasicCancel { .. } | Method::ConnectionClose { .. }), "{told:?}");
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn a_client_that_fails_over_at_once_gets_its_exclusive_queue_again() {
    let mut scene = Scene::start();
    let _lost = scene.subscribe();
    scene.cluster.kill(0);
    let mut subscriber = scene.subscribe_at(1);

    scene.publish();
    let delivered = scene.wait(subscriber.method());
    assert!(matches!(delivered, Method::BasicDeliver { .. }), "{delivered:?}");
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn records_without_a_key_avoid_a_partition_whose_broker_is_down() {
    let mut scene = Scene::start();
    scene.wait_for_success("topic create single -p 3 -r 1");
    scene.cluster.kill(0);
    scene.wait_for_health("LEADERLESS_PARTITION");
    for _ in 0..6 {
        assert_eq!(stored(post("single")), Ok(()));
    }
}
