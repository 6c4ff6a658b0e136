//! A cluster of mq and one of Kafka, of the same size, and the tools that load them.

use crate::java::{Java, last_numbers, output_of};
use crate::turns::{Records, Round, by_turns};
use anyhow::{Context, Result, bail, ensure};
use mq_benches::bench::Run;
use mq_benches::cluster::Cluster;
use mq_benches::mqd::Mqd;
use mq_tests::originals::{Server, kafka};
use mq_tests::process::free_address;
use mq_tls::{BrokerName, Holder, Issuer};
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

/// The settings of a Java producer that is tuned for throughput.
pub(crate) const LARGE_BATCHES: &str = "batch.size=262144 linger.ms=5";
/// The partitions of a topic for Java's clients.
pub(crate) const PARTITIONS_COUNT: u32 = 12;
const TOOLS: &str = "org.apache.kafka.tools";

pub(crate) struct Pair<'run> {
    pub(crate) run: &'run Run,
    pub(crate) java: Java,
    pub(crate) mq: Side,
    pub(crate) kafka: Side,
    pub(crate) cluster: Cluster,
    /// The certificate of the CA that has signed those of all brokers.
    pub(crate) ca_file: PathBuf,
    /// Whether the round under way is one whose results are discarded.
    pub(crate) is_warming_up: Cell<bool>,
    _server: Server,
}

/// When Kafka syncs its logs. mq always does before it acknowledges.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KafkaSyncs {
    BeforeAck,
    /// Its default.
    Never,
}

/// One of the two clusters.
pub(crate) struct Side {
    /// Where it serves Kafka's clients.
    pub(crate) address: SocketAddr,
    pub(crate) tls_address: SocketAddr,
    pub(crate) processes: Vec<u32>,
    pub(crate) dir: PathBuf,
}

impl<'run> Pair<'run> {
    pub(crate) fn start(
        run: &'run Run,
        mqd: &Path,
        brokers_count: usize,
        syncs: KafkaSyncs,
    ) -> Result<Pair<'run>> {
        let java =
            Java::install(".", &["Copy.java", "Latency.java"], run.target.join("tmp/originals/benches"))?;
        let mut cluster = Cluster::start(run, mqd, brokers_count)?;
        let (ca_file, key_store) = issue_certificates(&mut cluster)?;
        let majority = brokers_count / 2 + 1;
        let flush = if syncs == KafkaSyncs::BeforeAck { "log.flush.interval.messages=1" } else { "" };
        let settings = format!(
            "{flush}\n\
             min.insync.replicas={majority}\n\
             transaction.state.log.min.isr={majority}\n\
             transaction.state.log.num.partitions=2\n\
             transaction.state.log.replication.factor={brokers_count}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL\n\
             ssl.keystore.type=PEM\n\
             ssl.keystore.location={}\n",
            key_store.display()
        );
        let tls = Vec::from_iter((0..brokers_count).map(|_| free_address()));
        let server =
            kafka::start_with_tls(|| java.for_broker(), run.new_dir()?, brokers_count, &settings, &tls);
        let addresses: Vec<_> =
            cluster.brokers.iter_mut().map(Mqd::restart_with_kafka).collect::<Result<_>>()?;
        let mq = Side {
            address: addresses[0],
            tls_address: addresses[0],
            processes: cluster.process_ids(),
            dir: cluster.dir.path().into(),
        };
        let kafka = Side {
            address: server.address,
            tls_address: tls[0],
            processes: server.process_ids.clone(),
            dir: server.dir().into(),
        };
        Ok(Pair { run, java, mq, kafka, cluster, ca_file, is_warming_up: Cell::new(false), _server: server })
    }

    /// Creates a topic in both clusters, with a replica on each broker.
    pub(crate) fn create_topic(&self, topic: &str, partitions_count: u32) -> Result<()> {
        self.cluster.create_topic(topic, partitions_count)?;
        let (address, replicas_count) = (self.kafka.address, self.kafka.processes.len());
        self.java.run(&format!(
            "{TOOLS}.TopicCommand --bootstrap-server {address} --create --topic {topic} \
             --partitions {partitions_count} --replication-factor {replicas_count}"
        ))?;
        self.cluster.leaders(topic).map(drop)
    }

    pub(crate) fn by_turns<T, const N: usize>(
        &self,
        loads: [&dyn Fn() -> Result<T>; N],
    ) -> Result<[Vec<T>; N]> {
        let loads = loads.map(|load| {
            let is_first = Cell::new(true);
            move || {
                self.is_warming_up.set(is_first.replace(false));
                load()
            }
        });
        by_turns(self.run, &self.mq.dir, loads.each_ref().map(|load| load as &dyn Fn() -> Result<T>))
    }

    /// Gives the same load to mq and to Kafka by turns.
    pub(crate) fn on_both<T>(&self, load: impl Fn(&Side) -> Result<T>) -> Result<[Vec<T>; 2]> {
        self.by_turns([&|| load(&self.mq), &|| load(&self.kafka)])
    }

    pub(crate) fn java_produces(
        &self,
        side: &Side,
        topic: &str,
        records: Records,
        settings: &str,
    ) -> Result<Round> {
        let (Records { count, size_bytes }, address) = (records, side.address);
        Round::of(&side.processes, records, || {
            let printed = self.java.run(&format!(
                "{TOOLS}.ProducerPerformance --topic {topic} --record-size {size_bytes} --num-records {count} \
                 --throughput -1 --producer-props bootstrap.servers={address} acks=all {settings}"
            ))?;
            match last_numbers(&printed)[..] {
                [sent, per_second, ..] if sent == count as f64 => Ok(per_second),
                _ => bail!("not all of {count} records were sent:\n{printed}"),
            }
        })
    }

    /// The rate leaves out the time for joining the group.
    pub(crate) fn java_consumes(&self, side: &Side, topic: &str, records: Records) -> Result<Round> {
        let (count, address) = (records.count, side.address);
        Round::of(&side.processes, records, || {
            let printed = self.java.run(&format!(
                "{TOOLS}.ConsumerPerformance --bootstrap-server {address} --topic {topic} --num-records {count}"
            ))?;
            match last_numbers(&printed)[..] {
                [_, _, read, .., per_second] if read == count as f64 => Ok(per_second),
                _ => bail!("not all of {count} records were read:\n{printed}"),
            }
        })
    }

    pub(crate) fn mqctl_produces(&self, topic: &str, records: Records) -> Result<Round> {
        self.mqctl_bench(&format!("produce {topic} --record-size {}B", records.size_bytes), records)
    }

    pub(crate) fn mqctl_bench(&self, words: &str, records: Records) -> Result<Round> {
        mqctl_bench(&self.cluster, words, records)
    }
}

/// Lets mq's brokers accept TLS beside plaintext from their next start. Returns the CA's file, and a key store for Kafka.
fn issue_certificates(cluster: &mut Cluster) -> Result<(PathBuf, PathBuf)> {
    let issuer = Issuer::generate()?;
    let expires_at = SystemTime::now() + Duration::from_secs(365 * 24 * 3600);
    let hosts = [cluster.brokers[0].grpc.ip().to_string()];
    let issue = |id| {
        let name = &BrokerName { cluster: "bench".to_owned(), id };
        issuer.issue(Holder::Broker { name, hosts: &hosts }, expires_at)
    };
    for (id, broker) in (1..).zip(&mut cluster.brokers) {
        let dir = cluster.dir.path().join(format!("tls-{id}"));
        issuer.write_directory(&dir, &issue(id)?, 0o600)?;
        broker.set_variable("MQ__TLS__DIR", &dir);
        broker.set_variable("MQ__TLS__ALLOW_PLAINTEXT", "true");
    }

    let ca_file = cluster.dir.path().join("ca.crt");
    std::fs::write(&ca_file, &issuer.key_pair().certificate)?;
    let key_store = cluster.dir.path().join("kafka.pem");
    let of_kafka = issue(1)?;
    std::fs::write(&key_store, format!("{}{}", of_kafka.key, of_kafka.certificate))?;
    Ok((ca_file, key_store))
}

pub(crate) fn mqctl_bench(cluster: &Cluster, words: &str, records: Records) -> Result<Round> {
    let mut mqctl = Command::new(cluster.program.with_file_name("mqctl"));
    mqctl.args(["--brokers", &cluster.brokers[0].grpc.to_string(), "bench"]).args(words.split(' '));
    mqctl.args(["-n", &records.count.to_string(), "-q", "-o", "json"]);
    Round::of(&cluster.process_ids(), records, || {
        let report: serde_json::Value = serde_json::from_str(&output_of(&mut mqctl)?)?;
        ensure!(report["records"] == records.count, "expected {} records: {report}", records.count);
        report["records_per_second"].as_f64().context("mqctl has printed no rate")
    })
}
