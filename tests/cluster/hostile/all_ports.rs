//! Badly behaved clients on all ports at once, against a broker whose memory the kernel caps at the stated bound.
//!
//! First the clients fill what the broker keeps: groups, queues and transactions. Then they add responses that nobody
//! reads, requests that never end, and connections. That order is needed, since unfinished requests keep others out.
//! Each load goes on until the broker refuses it, so one that has no limit ends at the cap.
//!
//! `MQ_HOSTILE_SCALE=32` fills all coordinators instead of one, all locks of a partition, and AMQP's memory for channels.
//! `MQ_HOSTILE_IDLE=10000` keeps so many further connections open.

use super::attacker::Attacker;
use super::broker::{Broker, LIMITS, LOG_RECORDS, MIB};
use super::{amqp, bound, groups, http, kafka, queues, read_nothing, rocketmq, write_slowly, zeromq};
use crate::chaos::kafka_client;
use crate::container::cgroup::Cgroup;
use mq_tests::print_always;
use mq_tests::process::free_address;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};
use std::any::Any;
use std::net::SocketAddr;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

/// The limits that the clients expect to reach.
#[derive(Clone, Copy)]
pub(crate) struct Caps {
    /// The connections besides the idle ones.
    connections_max: u64,
    pub(crate) calls_max: u64,
    pub(crate) followed_partitions_max: u64,
    pub(crate) members_max: u64,
    /// How long a stage may take at scale 1. This only ends a hung test.
    stage_time_max: Duration,
}

const SMALL_CAPS: Caps = Caps {
    connections_max: 256,
    calls_max: 500,
    followed_partitions_max: 1_500,
    members_max: 50,
    stage_time_max: Duration::from_secs(240),
};
const CONTAINER_BYTES: u64 = 1_024 * MIB;
const CONTAINER_IDLE_COUNT: u64 = 7_800;
/// The defaults of a broker with [`CONTAINER_BYTES`].
const CONTAINER_CAPS: Caps = Caps {
    connections_max: 8_192 - CONTAINER_IDLE_COUNT,
    calls_max: 4_096,
    followed_partitions_max: 65_536,
    members_max: 5_000,
    stage_time_max: Duration::from_secs(900),
};
const FURTHER_LIMITS: [(&str, u64); 7] = [
    ("groups.state_bytes_max", bound::COORDINATOR_BYTES / 4),
    ("limits.calls_max", SMALL_CAPS.calls_max),
    ("limits.followed_partitions_max", SMALL_CAPS.followed_partitions_max),
    ("groups.members_max", SMALL_CAPS.members_max),
    ("compaction.key_map_bytes", MIB),
    ("log.journal_bytes", 4 * MIB),
    ("log.tail_bytes", 4 * MIB),
];

/// The broker as the clients see it.
pub(crate) struct Target<'test> {
    pub(crate) broker: &'test Broker,
    pub(crate) kafka: SocketAddr,
    pub(crate) amqp: SocketAddr,
    pub(crate) rocketmq: SocketAddr,
    pub(crate) classic: SocketAddr,
    pub(crate) zeromq: SocketAddr,
    pub(crate) caps: Caps,
    pub(crate) scale: u32,
    pub(crate) bound_bytes: u64,
}

/// What badly behaved clients have done. Their connections stay open until this is dropped.
#[derive(Default)]
pub(crate) struct Load {
    /// The bytes that they have sent, announced, or asked for and not read.
    offered_bytes: u64,
    clients: Vec<Box<dyn Any>>,
}

impl Load {
    /// Prints what the clients have reached.
    pub(crate) fn new(reached: &str, offered_bytes: u64, clients: impl Any) -> Load {
        print_always(&format!("{reached} ({} MiB offered)", offered_bytes / MIB));
        Load { offered_bytes, clients: vec![Box::new(clients)] }
    }

    pub(crate) fn and(mut self, mut other: Load) -> Load {
        self.offered_bytes += other.offered_bytes;
        self.clients.append(&mut other.clients);
        self
    }
}

/// A short pause between two looks at the broker.
pub(crate) async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

impl Target<'_> {
    async fn stage<T>(&self, what: &str, stage: impl Future<Output = T>) -> T {
        let done = tokio::time::timeout(self.caps.stage_time_max * self.scale, Box::pin(stage)).await;
        let done = done.unwrap_or_else(|_| panic!("{what}: no end; log:\n{}", self.broker.mqd.log()));
        print_always(&format!("{what}: peak {} MiB", self.broker.mqd.memory_peak_bytes() / MIB));
        done
    }

    async fn fill_state(&self) -> Load {
        // Receivers and consumers share the followed partitions, and the receivers are to reach the limit on calls.
        let waiting = async { queues::waiting_receivers(self).await.and(amqp::many_consumers(self).await) };
        let on_amqp = async {
            let unacked = amqp::unacknowledged_deliveries(self).await;
            unacked.and(amqp::open_transactions(self).await).and(amqp::announced_messages(self).await)
        };
        let on_kafka =
            async { kafka::swelling_requests(self).await.and(kafka::swelling_batches(self).await) };
        let in_groups =
            async { groups::fill_coordinators(self).await.and(groups::repeated_offsets(self).await) };
        let loads = tokio::join!(waiting, on_amqp, on_kafka, in_groups, queues::locks_and_delays(self));
        <[Load; 5]>::from(loads).into_iter().fold(Load::default(), Load::and)
    }

    async fn read_nothing(&self) -> Load {
        const CONNECTIONS: usize = 6;
        const CALLS: usize = 15;
        let mut readers = Vec::new();
        for number in 0..CONNECTIONS {
            readers.push(read_nothing(self.broker.mqd.grpc, [0, 1, (1 << 31) - 1][number % 3], CALLS).await);
        }
        let offered_bytes = (CONNECTIONS * CALLS) as u64 * u64::from(LOG_RECORDS) * MIB / 2;
        let load = Load::new("gRPC: responses that are never read", offered_bytes, readers);
        let load = load.and(kafka::unread_fetches(self).await).and(amqp::unread_deliveries(self).await);
        let load = load.and(rocketmq::unread_messages(self).await).and(zeromq::unread_messages(self).await);
        let load = load.and(http::unread_records(self).await).and(http::unread_definitions(self).await);
        let load = load.and(rocketmq::unread_pulls(self).await);
        while !self.broker.mqd.log().contains("it does not receive its responses") {
            pause().await;
        }
        load
    }

    async fn finish_nothing(&self) -> Load {
        let mut writers = Vec::new();
        for _ in 0..4 {
            writers.push(write_slowly(self.broker.mqd.grpc, 4).await);
        }
        let load = Load::new("gRPC: requests that never end", 4 * 4 * super::REQUEST_BYTES_MAX, writers);
        load.and(amqp::unfinished_handshakes_and_messages(self).await)
            .and(kafka::unfinished_requests(self).await)
            .and(rocketmq::unfinished_requests(self).await)
            .and(rocketmq::unfinished_frames(self).await)
            .and(zeromq::unfinished_messages(self).await)
            .and(http::unfinished_bodies(self).await)
    }

    /// Opens connections that stay open. Those of HTTP/2 are real clients, since the broker closes one that answers no ping.
    async fn connect_idle(&self, count: u64) -> (Vec<Attacker>, Vec<Channel>) {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.rocketmq)).expect("it is a URL");
        let mut channels = Vec::new();
        for _ in 0..count / 4 {
            channels.push(endpoint.connect().await.expect("the broker has room"));
        }
        (self.connect(count - count / 4, 3).await, channels)
    }

    /// Opens so many connections on the first ports in turn, or as many as the broker takes.
    async fn connect(&self, count: u64, ports_count: usize) -> Vec<Attacker> {
        let mut open = Vec::new();
        while (open.len() as u64) < count {
            let (address, greeting) = match open.len() % ports_count {
                0 => (self.kafka, kafka::greeting()),
                1 => (self.amqp, mq_amqp_wire::PROTOCOL_HEADER.to_vec()),
                2 => (self.zeromq, vec![0xff]),
                _ => (self.rocketmq, super::attacker::PREFACE.to_vec()),
            };
            let mut client = Attacker::connect(address).await;
            if !(client.send(&greeting).await && client.is_answered().await) {
                break;
            }
            open.push(client);
        }
        open
    }

    async fn take_all_connections(&self) -> Load {
        let open = self.connect(self.caps.connections_max + 1, 4).await;
        assert!(open.len() as u64 <= self.caps.connections_max, "more connections than there are places");
        Load::new(&format!("{} more connections, then none", open.len()), 0, open)
    }
}

/// Lets no allocation of the broker succeed beyond `bytes`, so that it aborts. The kernel counts all writable memory,
/// resident or not.
fn cap_memory(broker: &Broker, bytes: u64) {
    let pid = Pid::from_raw(broker.mqd.id().cast_signed()).expect("a process id is not 0");
    prlimit(Some(pid), Resource::Data, Rlimit { current: Some(bytes), maximum: Some(bytes) })
        .expect("a process may lower the limits of its child");
    print_always(&format!("the broker's memory is capped at {} MiB", bytes / MIB));
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_load_on_all_ports_stays_below_the_stated_bound_and_loses_nothing() {
    load_all_ports(None).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root: cargo xtask long --only container"]
async fn hostile_clients_fit_into_a_container_of_1_gib() {
    load_all_ports(Some(&Cgroup::create(CONTAINER_BYTES).expect("root can create a cgroup"))).await;
}

/// Starts a broker with the default limits in the cgroup, and returns it with its bound.
async fn start_in_container(cgroup: &Cgroup, variables: &[(&str, &str)]) -> (Broker, u64) {
    // The broker joins the cgroup too late to detect its limit.
    let broker =
        Broker::start_with(&[("limits.memory_bytes_max", CONTAINER_BYTES)], CONTAINER_BYTES, variables).await;
    cgroup.add(broker.mqd.id());
    (broker, CONTAINER_BYTES)
}

/// Starts a broker with small limits, and returns it with the bound for them.
async fn start_with_small_caps(scale: u32, idle_count: u64, variables: &[(&str, &str)]) -> (Broker, u64) {
    let connections = ("limits.connections_max", SMALL_CAPS.connections_max + idle_count);
    let limits = [&LIMITS[..], &FURTHER_LIMITS, &[connections]].concat();
    let coordinators_bytes = u64::from(groups::filled_count(scale)) * bound::COORDINATOR_BYTES;
    let bound_bytes = bound::bound_bytes(&limits) + coordinators_bytes;

    // The allocator would reserve a GiB at a time, which the cap counts as used.
    let variables = [variables, &[("MIMALLOC_ARENA_RESERVE", "64MiB")]].concat();
    let broker = Broker::start_with(&limits, bound_bytes, &variables).await;
    cap_memory(&broker, bound_bytes);
    (broker, bound_bytes)
}

async fn load_all_ports(container: Option<&Cgroup>) {
    let scale = std::env::var("MQ_HOSTILE_SCALE").map_or(1, |scale| scale.parse().expect("a whole number"));
    let idle_count =
        std::env::var("MQ_HOSTILE_IDLE").map_or(0, |count| count.parse().expect("a whole number"));
    let (caps, idle_count) =
        if container.is_some() { (CONTAINER_CAPS, CONTAINER_IDLE_COUNT) } else { (SMALL_CAPS, idle_count) };
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })
        .expect("a process may raise its limit");
    let [kafka, amqp, rocketmq, classic, zeromq] = std::array::from_fn(|_| free_address());
    let (kafka_listen, amqp_listen) = (kafka.to_string(), amqp.to_string());
    let variables = [
        ("MQ__KAFKA__LISTEN", kafka_listen.as_str()),
        ("MQ__AMQP__LISTEN", amqp_listen.as_str()),
        ("MQ__ROCKETMQ__LISTEN", &rocketmq.to_string()),
        ("MQ__ROCKETMQ_REMOTING__LISTEN", &classic.to_string()),
        ("MQ__ZEROMQ__LISTEN", &format!("{zeromq}=t")),
        ("MQ__LIMITS__HANDSHAKE_TIMEOUT", "10m"),
    ];
    let (mut broker, bound_bytes) = match container {
        Some(cgroup) => start_in_container(cgroup, &variables).await,
        None => start_with_small_caps(scale, idle_count, &variables).await,
    };
    broker.create_topic("orders", 1).await;
    let (mut kafka_client, mut amqp_client) =
        (kafka_client::Client::connect(kafka).await, amqp::open(amqp).await);

    let target = Target { broker: &broker, kafka, amqp, rocketmq, classic, zeromq, caps, scale, bound_bytes };
    target
        .stage("well-behaved clients", async {
            groups::commit_first_offsets(&target).await;
            amqp::fill_stream(&mut amqp_client).await;
        })
        .await;
    let idle = target.stage("idle connections", target.connect_idle(idle_count)).await;
    assert_eq!((idle.0.len() + idle.1.len()) as u64, idle_count, "the limit on open files is too low");
    let load = target.stage("groups, queues and transactions", target.fill_state()).await;
    let load = load.and(target.stage("unread responses", target.read_nothing()).await);
    let load = load.and(target.stage("unfinished requests", target.finish_nothing()).await);
    let load = load.and(target.stage("connections", target.take_all_connections()).await);
    let offered_bytes = load.offered_bytes;

    let batch = kafka_client::batch(b"meanwhile");
    let offset = target.stage("a small request meanwhile", kafka_client.produce(0, &batch)).await;
    broker.produce(b"meanwhile".to_vec()).await;
    drop((load, idle));

    let target = Target { broker: &broker, kafka, amqp, rocketmq, classic, zeromq, caps, scale, bound_bytes };
    target
        .stage("afterwards", async {
            kafka::check_kept(&mut kafka_client, offset, &batch).await;
            amqp::check_kept(&target, &mut amqp_client).await;
            groups::check_kept(&target).await;
            queues::check_kept(&target).await;
        })
        .await;
    broker.check_serves(&format!("all ports, {} MiB offered", offered_bytes / MIB)).await;
}
