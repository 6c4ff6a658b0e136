//! A cluster under load, and the steps that all scenarios share: wait for something, and judge the history in the end.

use super::history::{PARTITIONS, Progress, Via};
use super::judged::Judged;
use super::workload::{TOPIC, Workload, reap};
use super::{amqp, final_logs, transactions};
use mq_checker::deliveries::Promise;
use mq_client::Client;
use mq_proto::v1;
use mq_proto::v1::admin_service_client::AdminServiceClient;
use mq_tests::cluster::{BROKERS, Cluster, Port};
use mq_tests::print_always;
use mq_types::QuorumId;
use mq_wait::require;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tonic::transport::Channel;

const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// A fault comes at a random moment of a burst of requests. The load is light otherwise, to save processor time.
pub(crate) const BURST: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// How many faults a scenario has: `usual`, or `MQ_CHAOS_PERCENT` percent of `long` if that is more.
pub(crate) fn faults(usual: usize, long: usize) -> usize {
    let percent = std::env::var("MQ_CHAOS_PERCENT")
        .map_or(0, |text| text.parse().expect("MQ_CHAOS_PERCENT is a number"));
    usual.max(long * percent / 100)
}

/// The other two brokers.
pub(crate) fn others(broker: usize) -> [usize; 2] {
    [(broker + 1) % BROKERS, (broker + 2) % BROKERS]
}

/// The leader of a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Leader {
    pub(crate) partition: usize,
    pub(crate) broker: usize,
    epoch: i32,
}

pub(crate) struct Run {
    /// What the faults are called, in the plural.
    name: &'static str,
    pub(crate) cluster: Cluster,
    pub(crate) client: Client,
    /// The quorum of the load's first partition, which differs from the history's if the cluster had topics before.
    pub(crate) first_quorum: QuorumId,
    pub(crate) workload: Arc<Workload>,
    queue: Arc<Judged>,
    transactions: Arc<Judged>,
    clients: JoinSet<()>,
    pub(crate) runtime: Arc<Runtime>,
    faults: usize,
    /// The time from each fault until a batch that was sent after it was acknowledged.
    gaps: Vec<Duration>,
    begun: Instant,
    printed_at: Instant,
}

impl Run {
    /// Starts the brokers, creates the topics, and starts the clients.
    pub(crate) fn start(name: &'static str, mut cluster: Cluster) -> Run {
        let begun = Instant::now();
        cluster.listen(&[Port::Amqp, Port::Kafka]);
        cluster.start_all();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = Arc::new(runtime.expect("a runtime starts"));
        let endpoints = cluster.endpoints(Port::Grpc);
        let (client, workload) = runtime.block_on(async {
            let client =
                Client::connect(&endpoints, mq_client::Options::default()).await.expect("brokers are ready");
            create_topics(&client).await;
            let channels = std::array::from_fn(|broker| {
                let endpoint = &endpoints[broker];
                let endpoint =
                    Channel::from_shared(format!("http://{endpoint}")).expect("an address is a valid URI");
                endpoint.timeout(CALL_TIMEOUT).connect_lazy()
            });
            (client, Workload::new(channels))
        });
        let (clients, gaps) = (JoinSet::new(), Vec::new());
        let mut run = Run {
            name,
            client,
            first_quorum: QuorumId::FIRST_PARTITION,
            queue: Judged::new(&workload, cluster.addresses(Port::Amqp), Promise::AtLeastOnce),
            transactions: Judged::new(&workload, cluster.addresses(Port::Kafka), Promise::ExactlyOnce),
            cluster,
            workload,
            clients,
            runtime,
            faults: 0,
            gaps,
            begun,
            printed_at: begun,
        };
        (0..BROKERS).for_each(|broker| run.wait_until_in_sync(broker));
        run.start_clients();
        run.recover();
        run
    }

    /// Returns when the queue and the coordinators exist, so that no fault meets them half made.
    fn start_clients(&mut self) {
        self.clients = self.runtime.block_on(async {
            let mut clients = self.workload.start(&self.client).await;
            amqp::start(&self.queue, &mut clients);
            transactions::start(&self.transactions, &mut clients);
            clients
        });
        self.wait_for_commit(&self.queue.clone(), amqp::CONFIRMS, self.begun);
        self.wait_for_commit(&self.transactions.clone(), transactions::PRODUCER, self.begun);
    }

    #[track_caller]
    fn wait_for_commit(&mut self, judged: &Judged, sender: &str, begun_after: Instant) {
        self.wait_for(|_| {
            let state = judged.state();
            require(
                state.committed_begun_at.get(sender) > Some(&begun_after),
                format!("{sender} commits nothing; last errors: {:?}", state.errors),
            )
        });
    }

    /// Lets each sender of AMQP and Kafka commit once more, and their consumers get all that is committed.
    fn drain(&mut self) {
        let (queue, transactions, now) = (self.queue.clone(), self.transactions.clone(), Instant::now());
        for judged in [&queue, &transactions] {
            judged.state().ending_since = Some(now);
        }
        self.wait_for_commit(&queue, amqp::CONFIRMS, now);
        self.wait_for_commit(&queue, amqp::TRANSACTIONS, now);
        self.wait_for_commit(&transactions, transactions::PRODUCER, now);
        for judged in [&queue, &transactions] {
            self.wait_for(|_| {
                let state = judged.state();
                let first = state.judge.missing().into_iter().next();
                first.map_or(Ok(()), |violation| Err(format!("{violation}; last errors: {:?}", state.errors)))
            });
        }
    }

    /// The same as [`Cluster::wait_for`], but also panics as soon as the history has a violation.
    #[track_caller]
    pub(crate) fn wait_for<T>(&mut self, mut attempt: impl FnMut(&Cluster) -> Result<T, String>) -> T {
        self.cluster.wait_for(|cluster| {
            reap(&mut self.clients);
            let violations = violations(&self.workload, [&self.queue, &self.transactions]);
            assert!(violations.is_empty(), "broken after {} {}: {violations}", self.faults, self.name);
            attempt(cluster)
        })
    }

    /// Waits until `find` finds something in the partitions, as this broker describes them.
    #[track_caller]
    pub(crate) fn wait_for_partitions<T>(
        &mut self,
        broker: usize,
        find: impl Fn(&[v1::Partition]) -> Option<T>,
    ) -> T {
        let runtime = self.runtime.clone();
        let mut admin = AdminServiceClient::new(self.workload.channels[broker].clone());
        self.wait_for(|_| {
            let described =
                runtime.block_on(admin.describe_topic(v1::DescribeTopicRequest { topic: TOPIC.to_owned() }));
            let topic =
                described.map_err(|status| status.to_string())?.into_inner().topic.unwrap_or_default();
            find(&topic.partitions)
                .ok_or_else(|| format!("broker {} says {:?}", broker + 1, topic.partitions))
        })
    }

    /// Waits until the clients of a partition have come this far.
    #[track_caller]
    pub(crate) fn wait_for_clients(
        &mut self,
        partition: usize,
        goal: &str,
        is_reached: impl Fn(&Progress) -> bool,
    ) {
        let workload = self.workload.clone();
        self.wait_for(|_| {
            let progress = &workload.history().partitions[partition];
            require(
                is_reached(progress),
                format!("partition {partition} lacks {goal}; last errors: {:?}", progress.errors),
            )
        });
    }

    /// The leader of a random partition.
    pub(crate) fn any_leader(&mut self) -> Leader {
        let partition = rand::random_range(0..PARTITIONS);
        self.wait_for_partitions(rand::random_range(0..BROKERS), |partitions| leader(partitions, partition))
    }

    /// Returns at a moment when many requests are in flight. The caller injects its fault at once.
    pub(crate) fn before_fault(&mut self) {
        if self.printed_at.elapsed() > PROGRESS_INTERVAL {
            self.printed_at = Instant::now();
            print_always(&format!("after {:.0?}: {} {}", self.begun.elapsed(), self.faults, self.name));
        }
        self.faults += 1;
        self.workload.burst(BURST);
        self.runtime.block_on(async { tokio::time::sleep(BURST.mul_f64(rand::random())).await });
    }

    /// Waits until each of these partitions has acknowledged a batch that is sent from now on, and notes the gap.
    #[track_caller]
    pub(crate) fn wait_for_acks(&mut self, partitions: impl IntoIterator<Item = usize>) {
        let now = Instant::now();
        for partition in partitions {
            self.wait_for_clients(partition, "an acknowledgement", |progress| {
                progress.acknowledged_sent_at.values().any(|sent_at| *sent_at > now)
            });
        }
        self.gaps.push(now.elapsed());
    }

    /// Waits until all partitions work without this leader's broker, and another broker has won an election.
    #[track_caller]
    pub(crate) fn wait_for_failover(&mut self, old: Leader) {
        self.wait_for_acks(0..PARTITIONS);
        self.wait_for_partitions(others(old.broker)[0], |partitions| {
            leader(partitions, old.partition).filter(|new| new.broker != old.broker && new.epoch > old.epoch)
        });
    }

    /// Waits until all brokers are ready, all replicas in sync, and each producer has had a new batch acknowledged.
    #[track_caller]
    pub(crate) fn recover(&mut self) {
        let now = Instant::now();
        self.cluster.wait_until_ready();
        for partition in 0..PARTITIONS {
            for via in [Via::Unary, Via::Stream, Via::Library] {
                self.wait_for_clients(partition, &format!("an acknowledgement via {via:?}"), |progress| {
                    progress.acknowledged_sent_at.get(&via) > Some(&now)
                });
            }
        }
        self.wait_until_in_sync(rand::random_range(0..BROKERS));
    }

    #[track_caller]
    fn wait_until_in_sync(&mut self, asked_broker: usize) {
        let is_in_sync = |partition: &v1::Partition| {
            partition.replicas.len() == BROKERS
                && partition.replicas.iter().all(|replica| replica.voter && replica.in_sync)
        };
        self.wait_for_partitions(asked_broker, |partitions| partitions.iter().all(is_in_sync).then_some(()));
    }

    /// Lets consumers and replicas reach the end, kills the brokers, and judges the history with what is on their disks.
    pub(crate) fn finish(self) {
        self.finish_with(|_| ());
    }

    /// The same as [`Run::finish`], and lets `check` look at the directories as the killed brokers have left them.
    pub(crate) fn finish_with(mut self, check: impl FnOnce(&Cluster)) {
        self.drain();
        for partition in 0..PARTITIONS {
            let last = self.workload.history().partitions[partition].acknowledged_offset;
            self.wait_for_clients(partition, "a consumer at its end", |progress| progress.read_offset > last);
        }
        self.runtime.block_on(self.clients.shutdown());
        let first = self.first_quorum;
        self.wait_for(|cluster| {
            let data_dirs = cluster.live_files("only running brokers bring their logs to the same end");
            let ends = data_dirs.iter().map(|dir| final_logs::ends(dir, first));
            let ends = ends
                .collect::<Result<Vec<_>, _>>()
                .map_err(|error| format!("a log cannot be read: {error}"))?;
            require(ends.iter().all(|end| *end == ends[0]), format!("the replicas end differently: {ends:?}"))
        });
        self.cluster.kill_all();
        check(&self.cluster);
        let logs: Vec<_> = self.cluster.data_dirs().flat_map(|dir| final_logs::read(dir, first)).collect();
        assert_eq!(logs.len(), PARTITIONS * BROKERS);
        let checked = self.workload.history().finish(logs);
        let Run { faults, name, begun, gaps, workload, queue, transactions, .. } = &mut self;
        let violations = violations(workload, [queue, transactions]);
        assert!(violations.is_empty(), "broken after {faults} {name}: {violations}");
        gaps.sort();
        let [median, longest] = [gaps[gaps.len() / 2], gaps[gaps.len() - 1]].map(|gap| gap.as_millis());
        print_always(&format!(
            "survived {faults} {name} in {:.0?}: {checked}; gaps: median {median} ms, longest {longest} ms; \
             AMQP: {}; Kafka's transactions: {}",
            begun.elapsed(),
            queue.state().judge.counts(),
            transactions.state().judge.counts()
        ));
    }
}

/// The first is the topic of gRPC's clients, whose quorums `history` knows by their order.
async fn create_topics(client: &Client) {
    for (topic, partition_count) in [(TOPIC, PARTITIONS), (transactions::TOPIC, transactions::PARTITIONS)] {
        let request = v1::CreateTopicRequest {
            topic: topic.to_owned(),
            partition_count: partition_count as i32,
            replication_factor: BROKERS as i32,
            configs: [("segment.bytes".to_owned(), "1048576".to_owned())].into(), // rolls are part of the test
            ..Default::default()
        };
        client.create_topic(request).await.expect("the topic is created");
    }
}

/// The first violations of all judges, one on each line.
fn violations(workload: &Workload, others: [&Judged; 2]) -> String {
    let mut lines = workload.history().violations().to_vec();
    for (port, judged) in ["AMQP", "Kafka"].into_iter().zip(others) {
        lines
            .extend(judged.state().judge.violations().iter().map(|violation| format!("{port}: {violation}")));
    }
    lines.join("\n")
}

fn leader(partitions: &[v1::Partition], partition: usize) -> Option<Leader> {
    let v1::Partition { leader_id, leader_epoch, .. } = partitions[partition];
    Some(Leader { partition, broker: usize::try_from(leader_id - 1).ok()?, epoch: leader_epoch })
}
