//! Brokers as processes, which form one cluster. They are numbered from 0; broker *n* has the id *n* + 1.
//!
//! As with a single [`Mqd`], the files of a broker are given out only while it is stopped.

use crate::network::Network;
use crate::process::{Mqd, free_address, program};
use mq_wait::require;
use std::ffi::OsStr;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

/// The size of a cluster, unless a test chooses another.
pub const BROKERS: usize = 3;
/// How much of each broker's log a failed test shows.
const SHOWN_LINES_MAX: usize = 40;

/// A port for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// gRPC, which is always open.
    Grpc,
    /// AMQP 0-9-1.
    Amqp,
    /// The separate port for HTTP.
    Http,
    /// Kafka.
    Kafka,
    /// RocketMQ over gRPC.
    RocketMq,
    /// ZeroMQ, for the topic `zeromq`.
    ZeroMq,
}

impl Port {
    /// The variable that opens this port, and its value.
    fn setting(self, address: SocketAddr) -> (String, String) {
        let topic = if self == Port::ZeroMq { "=zeromq" } else { "" };
        (format!("MQ__{self:?}__LISTEN").to_uppercase(), format!("{address}{topic}"))
    }
}

/// How a broker is started. A change takes effect at its next start.
pub struct Host {
    /// The words before the program.
    pub launcher: Vec<String>,
    /// The build of `mqd`.
    pub program: PathBuf,
    data_dir: PathBuf,
    /// The address of the gRPC port.
    pub grpc: SocketAddr,
    admin: SocketAddr,
    /// The address of the peer port.
    pub peer: SocketAddr,
    /// The address at which the other brokers reach the peer port.
    pub peer_advertise: SocketAddr,
    /// The ports that [`Cluster::listen`] has added.
    ports: Vec<(Port, SocketAddr)>,
    /// Further variables of the environment, which override those of the cluster.
    pub environment: Vec<(&'static str, String)>,
}

impl Host {
    /// The address of a port. Panics if the broker does not have it.
    pub fn address(&self, port: Port) -> SocketAddr {
        if port == Port::Grpc {
            return self.grpc;
        }
        let found = self.ports.iter().find(|(open, _)| *open == port);
        found.unwrap_or_else(|| panic!("the cluster does not listen for {port:?}")).1
    }
}

/// A cluster. Its brokers are killed when it is dropped.
pub struct Cluster {
    /// How each broker is started.
    pub hosts: Vec<Host>,
    /// Variables for the next start of every broker.
    pub environment: Vec<(&'static str, String)>,
    /// How many of the first brokers are seeds. Default: all.
    pub seed_count: usize,
    processes: Vec<Option<Mqd>>,
}

impl Cluster {
    /// A cluster on loopback addresses, with its data in `dir`. No broker runs yet.
    pub fn new(dir: &Path) -> Cluster {
        Cluster::of(dir, BROKERS)
    }

    /// The same as [`Cluster::new`], with any number of brokers.
    pub fn of(dir: &Path, count: usize) -> Cluster {
        Cluster::on_ip(dir, count, free_address().ip())
    }

    /// The same as [`Cluster::of`], on a loopback address of the test's choice.
    pub fn on_ip(dir: &Path, count: usize, ip: IpAddr) -> Cluster {
        Cluster::at(dir, count, &|_| {
            (Vec::new(), std::array::from_fn(|_| (ip, free_address().port()).into()))
        })
    }

    /// The same as [`Cluster::new`], but with each broker on a host of this network.
    pub fn in_network(dir: &Path, network: &Network) -> Cluster {
        Cluster::at(dir, BROKERS, &|host| {
            (network.launcher(host), [9650, 9651, 9652].map(|port| (Network::ip(host), port).into()))
        })
    }

    fn at(dir: &Path, count: usize, place: &dyn Fn(usize) -> (Vec<String>, [SocketAddr; 3])) -> Cluster {
        let hosts = (0..count).map(|broker| {
            let (launcher, [grpc, peer, admin]) = place(broker);
            let data_dir = dir.join(format!("broker-{}", broker + 1));
            let (program, environment) = (program("mqd"), Vec::new());
            Host {
                launcher,
                program,
                data_dir,
                grpc,
                admin,
                peer,
                peer_advertise: peer,
                ports: Vec::new(),
                environment,
            }
        });
        Cluster {
            hosts: hosts.collect(),
            environment: Vec::new(),
            seed_count: count,
            processes: (0..count).map(|_| None).collect(),
        }
    }

    /// The number of brokers, running or not.
    pub fn count(&self) -> usize {
        self.hosts.len()
    }

    /// Sets a variable for the next start of every broker.
    pub fn set(&mut self, name: &'static str, value: &str) {
        self.environment.push((name, value.to_owned()));
    }

    /// Chooses the build of `mqd` for the next start of every broker.
    pub fn set_program(&mut self, mqd: &Path) {
        self.hosts.iter_mut().for_each(|host| host.program = mqd.to_owned());
    }

    /// Gives every broker these further ports from its next start on.
    pub fn listen(&mut self, ports: &[Port]) {
        for host in &mut self.hosts {
            host.ports
                .extend(ports.iter().map(|port| (*port, (host.grpc.ip(), free_address().port()).into())));
        }
    }

    /// The address of a port on each broker.
    pub fn addresses(&self, port: Port) -> Vec<SocketAddr> {
        self.hosts.iter().map(|host| host.address(port)).collect()
    }

    /// [`Cluster::addresses`] as text.
    pub fn endpoints(&self, port: Port) -> Vec<String> {
        self.hosts.iter().map(|host| host.address(port).to_string()).collect()
    }

    /// The option that leads `mqctl` to the admin socket of a broker.
    pub fn local_option(&self, broker: usize) -> String {
        format!("--local {}", self.hosts[broker].data_dir.display())
    }

    /// The data directory of a broker. Panics if the broker runs.
    #[track_caller]
    pub fn data_dir(&self, broker: usize) -> &Path {
        assert!(
            !self.is_started(broker),
            "broker {} still runs: stop it before touching its files",
            broker + 1
        );
        &self.hosts[broker].data_dir
    }

    /// The data directories of all brokers. Panics if one of them runs.
    pub fn data_dirs(&self) -> impl Iterator<Item = &Path> {
        (0..self.count()).map(|broker| self.data_dir(broker))
    }

    /// The data directories, for a test whose purpose is to watch or damage them while the brokers run.
    pub fn live_files(&self, _reason: &str) -> Vec<PathBuf> {
        self.hosts.iter().map(|host| host.data_dir.clone()).collect()
    }

    /// A path for a file of the test, beside the data directories.
    pub fn scratch_path(&self, name: &str) -> PathBuf {
        self.hosts[0].data_dir.with_file_name(name)
    }

    /// Starts the brokers that do not run, and waits until all are ready.
    #[track_caller]
    pub fn start_all(&mut self) {
        self.start_first(self.count());
    }

    /// Starts those of the first `count` brokers that do not run, and waits until these `count` are ready.
    #[track_caller]
    pub fn start_first(&mut self, count: usize) {
        for broker in 0..count {
            if !self.is_started(broker) {
                self.start(broker);
            }
        }
        self.wait_for_first(count);
    }

    /// Starts a broker, and does not wait for it.
    pub fn start(&mut self, broker: usize) {
        let host = &self.hosts[broker];
        let words: Vec<_> = host.launcher.iter().map(OsStr::new).chain([host.program.as_os_str()]).collect();
        let mut command = Command::new(words[0]);
        command
            .args(&words[1..])
            .arg("--data-dir")
            .arg(&host.data_dir)
            .args(["--broker-id", &(broker + 1).to_string()])
            .args(["--grpc-listen", &host.grpc.to_string(), "--admin-listen", &host.admin.to_string()])
            .args(["--peer-listen", &host.peer.to_string()])
            .args(["--peer-advertise", &host.peer_advertise.to_string()])
            .env("MQ__SECURITY__ALLOW_INSECURE_LISTENERS", (!host.grpc.ip().is_loopback()).to_string())
            .envs(host.ports.iter().map(|(port, address)| port.setting(*address)))
            .envs(self.environment.clone())
            .envs(host.environment.clone());
        if self.count() > 1 {
            let seeds = &self.hosts[..self.seed_count];
            let seeds = Vec::from_iter(seeds.iter().map(|host| host.peer_advertise.to_string()));
            command.args(["--seeds", &seeds.join(",")]);
        }

        self.processes[broker] = Some(Mqd::spawn(command, &host.data_dir, host.grpc, host.admin));
    }

    /// The process of a broker that was started.
    pub fn process(&self, broker: usize) -> &Mqd {
        self.processes[broker].as_ref().expect("the broker was started")
    }

    /// Whether a broker was started, and not stopped since.
    pub fn is_started(&self, broker: usize) -> bool {
        self.processes[broker].is_some()
    }

    /// Stops a broker with SIGTERM, as an operator would. It must end without an error.
    #[track_caller]
    pub fn stop(&mut self, broker: usize) {
        assert_eq!(self.take(broker).terminate().code(), Some(0));
    }

    /// Stops the brokers that run, one after the other.
    pub fn stop_all(&mut self) {
        for broker in 0..self.count() {
            if self.is_started(broker) {
                self.stop(broker);
            }
        }
    }

    /// Whether a broker that was started has ended by itself. From then on, it counts as stopped.
    pub fn has_ended(&mut self, broker: usize) -> bool {
        self.processes[broker].take_if(|process| !process.is_running()).is_some()
    }

    /// Waits until a broker has ended by itself.
    pub fn wait_for_end(&mut self, broker: usize) -> ExitStatus {
        self.take(broker).wait_for_end()
    }

    /// Kills all brokers with SIGKILL.
    pub fn kill_all(&mut self) {
        (0..self.count()).for_each(|broker| self.kill(broker));
    }

    fn take(&mut self, broker: usize) -> Mqd {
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
    pub fn wait_for<T>(&mut self, mut attempt: impl FnMut(&Cluster) -> Result<T, String>) -> T {
        mq_wait::wait_for(|| {
            self.assert_none_has_ended();
            attempt(self)
        })
    }

    /// Waits until all brokers say that they are ready.
    #[track_caller]
    pub fn wait_until_ready(&mut self) {
        self.wait_for_first(self.count());
    }

    #[track_caller]
    fn wait_for_first(&mut self, count: usize) {
        for broker in 0..count {
            let missing = format!("broker {} is not ready", broker + 1);
            self.wait_for(|cluster| require(cluster.process(broker).is_ready(), &missing));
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
        for broker in 0..self.count() {
            let log = self.log(broker);
            let lines: Vec<_> = log.lines().collect();
            let shown = lines[lines.len().saturating_sub(SHOWN_LINES_MAX)..].join("\n");
            println!("the log of broker {} ends with:\n{shown}\n", broker + 1);
        }
    }
}
