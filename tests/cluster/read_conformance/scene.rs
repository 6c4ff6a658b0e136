//! A cluster with all ports, the user `ada`, and one topic that is also an AMQP stream.

use super::reader::Reader;
use crate::chaos::amqp_client::declare;
use mq_tests::cluster::{Cluster, Port};
use mq_tests::process::{free_address, scratch};
use mq_tests::secured::{mqctl, stdout};
use mq_wait::{require, within};
use std::fs;
use std::net::SocketAddr;

/// The topic of [`Port::ZeroMq`].
pub(super) const TOPIC: &str = "zeromq";
pub(super) const PASSWORD: &str = "a password for reading";

/// How clients reach broker 1.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub(super) grpc: SocketAddr,
    pub(super) kafka: SocketAddr,
    pub(super) amqp: SocketAddr,
    pub(super) rocketmq: SocketAddr,
    pub(super) zeromq: SocketAddr,
    /// Whether `Read` is called again after a transient error. A bare offset cannot reveal a truncation.
    pub(super) resumes_by_offset: bool,
}

pub(super) struct Scene {
    pub(super) cluster: Cluster,
    pub(super) target: Target,
    _dir: tempfile::TempDir,
}

pub(super) fn values(text: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number} Grüße, 世界 \u{2028}\u{1f980} {text}")).collect()
}

impl Scene {
    pub(super) async fn start(brokers_count: usize) -> Scene {
        let dir = scratch();
        let mut cluster = Cluster::of(dir.path(), brokers_count);
        cluster.set("MQ__BROKER__SHARDS", "1");
        cluster.set("MQ__LIMITS__DISK_BALLAST_BYTES", "1MiB");
        cluster.set("MQ__LOG__SYNCFS", "false");
        cluster.set("MQ__RETENTION__INTERVAL", "1s");
        cluster.set("MQ__SECURITY__ALLOW_INSECURE_LISTENERS", "true"); // for SASL/PLAIN
        cluster.listen(&[Port::Kafka, Port::Amqp, Port::ZeroMq]);
        let rocketmq = free_address();
        cluster.hosts[0].environment.push(("MQ__ROCKETMQ_REMOTING__LISTEN", rocketmq.to_string()));
        cluster.start_all();

        let [grpc, kafka, amqp, zeromq] =
            [Port::Grpc, Port::Kafka, Port::Amqp, Port::ZeroMq].map(|port| cluster.hosts[0].address(port));
        let target = Target { grpc, kafka, amqp, rocketmq, zeromq, resumes_by_offset: true };
        let scene = Scene { cluster, target, _dir: dir };
        let password = scene.file(PASSWORD);
        scene.run(&format!("user create admin --role admin --new-password-file {password}"));
        scene.run(&format!("user create ada --new-password-file {password}"));
        scene.run(&format!("key create ada --id ada-key --secret-file {password}"));
        scene.run("acl allow ada all topic:* group:*");
        scene.run("auth enforce");

        let mut client = within(super::sockets::open_amqp(target)).await;
        within(client.ok(&declare(TOPIC, false, &[("x-queue-type", "stream".into())]))).await;
        scene
    }

    /// Readers of all ports, which have received the offsets 0 and 1.
    pub(super) async fn readers(&mut self) -> Vec<Reader> {
        // Until then a quorum may have too few voters to survive the loss of a broker.
        let health = format!("{} cluster health", self.cluster.local_option(0));
        self.cluster.wait_for(|_| {
            let ran = mqctl(&health);
            let said = String::from_utf8_lossy(&ran.stdout);
            require(ran.status.success() && !said.contains("REPLICA"), said)
        });

        let mut readers = within(Reader::all(self.target)).await;
        self.deliver(&mut readers, &values("first", 2)).await;
        readers
    }

    /// Produces values, and lets one reader after the other receive them.
    pub(super) async fn deliver(&self, readers: &mut [Reader], values: &[String]) {
        self.produce(values);
        for reader in readers {
            for value in values {
                assert_eq!(reader.next().await.as_ref(), Ok(value), "{:?}", reader.api);
            }
        }
    }

    pub(super) fn produce(&self, values: &[String]) {
        self.run(&format!(
            "produce {TOPIC} --compression none --file {}",
            self.file(&(values.join("\n") + "\n"))
        ));
    }

    #[track_caller]
    pub(super) fn run(&self, line: &str) {
        stdout(&mqctl(&format!("{} {line}", self.cluster.local_option(0))));
    }

    pub(super) fn run_until_done(&mut self, line: &str) {
        self.cluster.wait_for(|cluster| {
            let ran = mqctl(&format!("{} {line}", cluster.local_option(0)));
            require(ran.status.success(), String::from_utf8_lossy(&ran.stderr))
        });
    }

    fn file(&self, contents: &str) -> String {
        let path = self.cluster.scratch_path("input");
        fs::write(&path, contents).expect("the directory is writable");
        path.display().to_string()
    }
}
