//! Ordinary clients with their defaults, against three brokers with theirs. These tests are in the long tier.

mod azurite;
mod churn;
mod proxies;
mod versions;

use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::{free_address, program, run};
use mq_tests::toolchain::{run_to_success, shell};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The addresses of one port on all brokers, or of its proxies.
type Addresses = [SocketAddr; BROKERS];

/// A cluster with all ports. Those for ZeroMQ have the topic `zeromq`.
struct Brokers {
    cluster: Cluster,
    grpc: Addresses,
    kafka: Addresses,
    /// Kafka's second listeners, and the addresses that they advertise.
    kafka_behind_proxy: Addresses,
    kafka_proxies: Addresses,
    amqp: Addresses,
    rocketmq: Addresses,
    zeromq: Addresses,
}

impl Brokers {
    fn start(dir: &Path) -> Brokers {
        let mut cluster = Cluster::new(dir);
        let [kafka, kafka_behind_proxy, kafka_proxies, amqp, rocketmq, zeromq]: [Addresses; 6] =
            std::array::from_fn(|_| std::array::from_fn(|_| free_address()));
        for at in 0..BROKERS {
            cluster.hosts[at].environment = vec![
                ("MQ__KAFKA__LISTEN", format!("{},{}", kafka[at], kafka_behind_proxy[at])),
                ("MQ__KAFKA__ADVERTISE", format!("{},{}", kafka[at], kafka_proxies[at])),
                ("MQ__AMQP__LISTEN", amqp[at].to_string()),
                ("MQ__ROCKETMQ__LISTEN", rocketmq[at].to_string()),
                ("MQ__ZEROMQ__LISTEN", format!("{}=zeromq", zeromq[at])),
            ];
            cluster.start(at);
        }
        cluster.wait_until_ready();
        let grpc = cluster.hosts.each_ref().map(|host| host.grpc);
        Brokers { cluster, grpc, kafka, kafka_behind_proxy, kafka_proxies, amqp, rocketmq, zeromq }
    }

    fn mqctl(&self, line: &str) {
        let mut mqctl = Command::new(program("mqctl"));
        run(mqctl.args(["--brokers", &self.grpc[0].to_string()]).args(line.split(' '))).expect(line);
    }
}

fn source(path: &str) -> String {
    format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))
}

/// A directory in which clients are installed and run.
struct Workshop(PathBuf);

impl Workshop {
    fn new(name: &str) -> Workshop {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("everyday").join(name);
        std::fs::create_dir_all(&dir).expect("the target directory is writable");
        Workshop(dir)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = shell(line, Path::new(env!("CARGO_TARGET_TMPDIR")));
        command.current_dir(&self.0).env("PYTHONPATH", format!(".:{}", source("clients/rocketmq/python")));
        command
    }

    fn run(&self, line: &str) {
        run_to_success(self.command(line));
    }

    fn install_python(&self, packages: &[&str]) {
        self.run("python3 -m venv --without-pip .venv");
        self.run(&format!("python3 -m pip --python .venv install --no-compile {}", packages.join(" ")));
    }

    /// RocketMQ's client writes its log to the home directory.
    fn python(&self, script: &str) -> Command {
        let mut command = self.command(".venv/bin/python -B");
        command.arg(source(&format!("cluster/everyday/{script}"))).env("HOME", &self.0);
        command
    }
}
