//! Three brokers as processes, which form one cluster. They are numbered from 0; broker *n* has the id *n* + 1.

use crate::network::Network;
use crate::process::{Mqd, free_address, program};
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The size of a cluster.
pub const BROKERS: usize = 3;
/// Ends a test that hangs. Whatever a test waits for takes a few seconds.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// How much of each broker's log a failed test shows.
const SHOWN_LINES_MAX: usize = 40;

/// How a broker is started. A change takes effect at its next start.
pub struct Host {
    /// The words before the program.
    launcher: Vec<String>,
    /// The build of `mqd`.
    pub program: PathBuf,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The address of the gRPC port.
    pub grpc: SocketAddr,
    admin: SocketAddr,
    /// The address of the peer port.
    pub peer: SocketAddr,
    /// The address at which the other brokers reach the peer port.
    pub peer_advertise: SocketAddr,
    /// Further variables of the environment.
    pub environment: Vec<(&'static str, String)>,
}

/// A cluster. Its brokers are killed when it is dropped.
pub struct Cluster {
    /// How each broker is started.
    pub hosts: [Host; BROKERS],
    processes: [Option<Mqd>; BROKERS],
}

impl Cluster {
    /// A cluster on loopback addresses, with its data in `dir`. No broker runs yet.
    pub fn new(dir: &Path) -> Cluster {
        Cluster::at(dir, |_| (Vec::new(), std::array::from_fn(|_| free_address())))
    }

    /// The same as [`Cluster::new`], but with each broker on a host of this network.
    pub fn in_network(dir: &Path, network: &Network) -> Cluster {
        Cluster::at(dir, |host| {
            (network.launcher(host), [9650, 9651, 9652].map(|port| (Network::ip(host), port).into()))
        })
    }

    fn at(dir: &Path, place: impl Fn(usize) -> (Vec<String>, [SocketAddr; 3])) -> Cluster {
        let hosts = std::array::from_fn(|broker| {
            let (launcher, [grpc, peer, admin]) = place(broker);
            let data_dir = dir.join(format!("broker-{}", broker + 1));
            let (program, environment) = (program("mqd"), Vec::new());
            Host { launcher, program, data_dir, grpc, admin, peer, peer_advertise: peer, environment }
        });
        Cluster { hosts, processes: Default::default() }
    }

    /// Starts a broker, and does not wait for it.
    pub fn start(&mut self, broker: usize) {
        let host = &self.hosts[broker];
        let seeds = self.hosts.each_ref().map(|host| host.peer_advertise.to_string()).join(",");
        let words: Vec<_> = host.launcher.iter().map(OsStr::new).chain([host.program.as_os_str()]).collect();
        let mut command = Command::new(words[0]);
        command
            .args(&words[1..])
            .arg("--data-dir")
            .arg(&host.data_dir)
            .args(["--broker-id", &(broker + 1).to_string(), "--seeds", &seeds])
            .args(["--grpc-listen", &host.grpc.to_string(), "--admin-listen", &host.admin.to_string()])
            .args(["--peer-listen", &host.peer.to_string()])
            .args(["--peer-advertise", &host.peer_advertise.to_string()])
            .env("MQ__SECURITY__ALLOW_INSECURE_LISTENERS", (!host.grpc.ip().is_loopback()).to_string())
            .envs(host.environment.clone())
            .stdin(Stdio::null());
        self.processes[broker] = Some(Mqd::spawn(command, &host.data_dir, host.grpc, host.admin));
    }

    /// The process of a broker that was started.
    pub fn process(&self, broker: usize) -> &Mqd {
        self.processes[broker].as_ref().expect("the broker was started")
    }

    /// Takes the process of a broker out of the cluster, so that it may end.
    pub fn take(&mut self, broker: usize) -> Mqd {
        self.processes[broker].take().expect("the broker was started")
    }

    /// Kills a broker with SIGKILL.
    pub fn kill(&mut self, broker: usize) {
        self.assert_none_has_ended();
        self.take(broker).kill();
    }

    /// Everything that a broker has logged, in all its processes.
    pub fn log(&self, broker: usize) -> String {
        std::fs::read_to_string(self.hosts[broker].data_dir.with_extension("log")).unwrap_or_default()
    }

    /// Repeats `attempt` until it succeeds. Its error says what is still missing. Panics if that takes too long, or if a
    /// broker ends by itself.
    #[track_caller]
    #[expect(clippy::disallowed_methods, reason = "other processes can only be looked at again and again")]
    pub fn wait_for<T>(&mut self, mut attempt: impl FnMut(&Cluster) -> Result<T, String>) -> T {
        let begun = Instant::now();
        loop {
            self.assert_none_has_ended();
            match attempt(self) {
                Ok(found) => return found,
                Err(missing) => assert!(begun.elapsed() < WAIT_LIMIT, "after {WAIT_LIMIT:?}: {missing}"),
            }
            std::thread::sleep((Duration::from_millis(10) + begun.elapsed() / 16).min(POLL_INTERVAL_MAX));
        }
    }

    /// Waits until all brokers say that they are ready.
    #[track_caller]
    pub fn wait_until_ready(&mut self) {
        for broker in 0..BROKERS {
            let missing = || format!("broker {} is not ready", broker + 1);
            self.wait_for(|cluster| cluster.process(broker).is_ready().then_some(()).ok_or_else(missing));
        }
    }

    fn assert_none_has_ended(&mut self) {
        for (id, process) in (1..).zip(&mut self.processes) {
            let Some(process) = process else { continue };
            assert!(process.is_running(), "broker {id} has ended by itself, with {}", process.wait_for_end());
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for broker in 0..BROKERS {
            let log = self.log(broker);
            let lines: Vec<_> = log.lines().collect();
            let shown = lines[lines.len().saturating_sub(SHOWN_LINES_MAX)..].join("\n");
            println!("the log of broker {} ends with:\n{shown}\n", broker + 1);
        }
    }
}
