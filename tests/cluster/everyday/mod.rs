//! Ordinary clients with their defaults, against three brokers with theirs. These tests are in the long tier.

mod azurite;
mod churn;
mod proxies;
mod versions;

use mq_tests::cluster::{BROKERS, Cluster, Port};
use mq_tests::process::{free_address, program, run};
use mq_tests::toolchain::{run_to_success, shell};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The second Kafka listener of a broker, and the address of the proxy that it advertises.
struct ProxiedListener {
    listen: SocketAddr,
    proxy: SocketAddr,
}

/// Starts a cluster with all ports. The first brokers get these memory limits.
fn start_cluster(dir: &Path, memory_limits: &[&str]) -> (Cluster, [ProxiedListener; BROKERS]) {
    let mut cluster = Cluster::new(dir);
    cluster.listen(&[Port::Kafka, Port::Amqp, Port::RocketMq, Port::ZeroMq]);
    let proxied = std::array::from_fn(|_| ProxiedListener { listen: free_address(), proxy: free_address() });
    for (host, ProxiedListener { listen, proxy }) in cluster.hosts.iter_mut().zip(&proxied) {
        let direct = host.address(Port::Kafka);
        host.environment = vec![
            ("MQ__KAFKA__LISTEN", format!("{direct},{listen}")),
            ("MQ__KAFKA__ADVERTISE", format!("{direct},{proxy}")),
        ];
    }
    for (host, limit) in cluster.hosts.iter_mut().zip(memory_limits) {
        host.environment.push(("MQ__LIMITS__MEMORY_BYTES_MAX", (*limit).to_owned()));
    }

    cluster.start_all();
    (cluster, proxied)
}

fn mqctl(cluster: &Cluster, line: &str) {
    let mut mqctl = Command::new(program("mqctl"));
    run(mqctl.args(["--brokers", &cluster.hosts[0].grpc.to_string()]).args(line.split(' '))).expect(line);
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
        let mut command = shell(line);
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
