//! The broker under test: builds it as for a release, starts it as a process, and reads its metrics.

use crate::cluster::retry;
use anyhow::{Context, Result, bail, ensure};
use mq_tests::process::free_address;
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long the broker may take to start, or to remove deleted replicas.
const START_LIMIT: Duration = Duration::from_secs(30);
/// The time between two checks of the state of the broker.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A broker process, which is killed when this is dropped.
pub struct Mqd {
    child: Child,
    command: Command,
    /// The address of the gRPC server.
    pub grpc: SocketAddr,
    admin: SocketAddr,
    data_dir: PathBuf,
    /// The file with the output of the process.
    log: PathBuf,
}

/// The rounds of writes of a broker since its start, from its metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rounds {
    /// The number of rounds. Each waits for the disk once.
    pub count: f64,
    /// The number of bytes written.
    pub bytes: f64,
}

/// The target directory in which this program was built.
///
/// # Errors
/// The program was moved out of its target directory.
pub fn target_dir() -> Result<PathBuf> {
    let profile_dir = mq_tests::process::profile_dir();
    let target = profile_dir.as_deref().and_then(Path::parent);
    target
        .map(Path::to_owned)
        .context("this program is not in its target directory: run it with `cargo bench`")
}

/// Builds the broker and `mqctl` with the profile for releases, and returns the broker's path.
///
/// # Errors
/// The build fails.
pub fn build(target_dir: &Path) -> Result<PathBuf> {
    let status = Command::new(env!("CARGO"))
        .args(["build", "--quiet", "--profile", "dist", "--bin", "mqd", "--bin", "mqctl", "--manifest-path"])
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml"))
        .arg("--target-dir")
        .arg(target_dir)
        .status()
        .context("cannot start cargo")?;
    ensure!(status.success(), "mqd does not build: {status}");
    Ok(target_dir.join("dist").join("mqd"))
}

impl Mqd {
    /// Starts a broker with an empty data directory in `dir`, and waits until it accepts connections.
    ///
    /// # Errors
    /// The broker does not start. The message has its output.
    pub fn start(program: &Path, dir: &Path) -> Result<Mqd> {
        let mut mqd = Mqd::spawn(program, dir, &["--peer-listen", "127.0.0.1:0"])?;
        mqd.wait_until_open()?;
        Ok(mqd)
    }

    /// The same as [`Mqd::start`] for the brokers of a cluster, which get the ids from 1 on.
    ///
    /// # Errors
    /// A broker does not start. The message has its output.
    pub fn start_cluster(program: &Path, dir: &Path, size: usize) -> Result<Vec<Mqd>> {
        let seeds: Vec<_> = (0..size).map(|_| free_address().to_string()).collect();
        let mut brokers = Vec::new();
        let listed = if size > 1 { seeds.join(",") } else { String::new() };
        for (id, peer) in (1..).map(|id: u32| id.to_string()).zip(&seeds) {
            let flags = ["--broker-id", &id, "--peer-listen", peer, "--seeds", &listed];
            brokers.push(Mqd::spawn(program, &dir.join(&id), &flags)?);
        }
        brokers.iter_mut().try_for_each(Mqd::wait_until_open)?;
        Ok(brokers)
    }

    fn spawn(program: &Path, dir: &Path, flags: &[&str]) -> Result<Mqd> {
        let (grpc, admin) = (free_address(), free_address());
        let (data_dir, log) = (dir.join("data"), dir.join("mqd.log"));
        let output = std::fs::create_dir_all(dir).and_then(|()| File::create(&log));
        let output = output.with_context(|| format!("cannot write {}", log.display()))?;
        let mut command = Command::new(program);
        command
            .arg("--data-dir")
            .arg(&data_dir)
            .args(["--grpc-listen", &grpc.to_string(), "--admin-listen", &admin.to_string()])
            .args(flags)
            .env("MQ__LIMITS__CLUSTER_PARTITIONS_MAX", "1000000")
            .stdin(Stdio::null())
            .stdout(output.try_clone().context("cannot share the log file")?)
            .stderr(output);
        let child = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
        Ok(Mqd { child, command, grpc, admin, data_dir, log })
    }

    fn wait_until_open(&mut self) -> Result<()> {
        let began = Instant::now();
        while TcpStream::connect(self.grpc).is_err() {
            let ended = self.child.try_wait().context("cannot ask for the state of mqd")?;
            if ended.is_some() || began.elapsed() > START_LIMIT {
                let state = ended.map_or("still runs".to_owned(), |status| status.to_string());
                bail!("mqd ({state}) does not serve on {}; it wrote:\n{}", self.grpc, self.output());
            }
            pause();
        }
        Ok(())
    }

    /// Whether the broker says that it is ready: its replicas have caught up.
    pub fn is_ready(&self) -> bool {
        self.admin_get("/readyz").is_ok_and(|page| page.split(' ').nth(1) == Some("200"))
    }

    /// A page of the admin port, with its status line and headers.
    fn admin_get(&self, path: &str) -> Result<String> {
        let mut stream = TcpStream::connect(self.admin).context("the admin port of mqd is closed")?;
        write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
        let mut page = String::new();
        stream.read_to_string(&mut page).with_context(|| format!("cannot read {path} of mqd"))?;
        Ok(page)
    }

    /// Sends a signal to the broker. After SIGKILL and SIGTERM, waits until the process has ended.
    ///
    /// # Errors
    /// The signal cannot be sent.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        kill_process(Pid::from_child(&self.child), signal).context("cannot send a signal to mqd")?;
        if [Signal::KILL, Signal::TERM].contains(&signal) {
            self.child.wait().context("cannot wait for the end of mqd")?;
        }
        Ok(())
    }

    /// Kills the broker (`kill -9`) and waits until the process has ended.
    ///
    /// # Errors
    /// The process cannot be killed.
    pub fn kill(&mut self) -> Result<()> {
        self.signal(Signal::KILL)
    }

    /// Sets a variable in the environment of the broker's next start.
    pub fn set_variable(&mut self, name: &str, value: impl AsRef<OsStr>) {
        self.command.env(name, value);
    }

    /// Starts the broker again after [`Mqd::kill`], with the same data and addresses. Does not wait until it accepts
    /// connections.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn start_again(&mut self) -> Result<()> {
        self.child = self.command.spawn().context("cannot start mqd again")?;
        Ok(())
    }

    /// Starts the broker again with a port for AMQP, and waits until it is ready. Returns the address of that port.
    ///
    /// # Errors
    /// The broker does not start.
    pub fn restart_with_amqp(&mut self) -> Result<SocketAddr> {
        self.restart_listening("--amqp-listen", "")
    }

    /// The same for Kafka's protocol.
    ///
    /// # Errors
    /// The broker does not become ready.
    pub fn restart_with_kafka(&mut self) -> Result<SocketAddr> {
        self.restart_listening("--kafka-listen", "")
    }

    /// The same for any port, whose flag gets the address and then `suffix`.
    ///
    /// # Errors
    /// The broker does not become ready.
    pub fn restart_listening(&mut self, flag: &str, suffix: &str) -> Result<SocketAddr> {
        let address = free_address();
        self.kill()?;
        self.command.args([flag, &format!("{address}{suffix}")]);
        self.start_again()?;
        retry(|| self.is_ready().then_some(address).context("the broker is not ready"))
    }

    /// The output of the process so far.
    pub fn output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The sum over all labels of a metric.
    ///
    /// # Errors
    /// The metrics cannot be read.
    pub fn metric_sum(&self, name: &str) -> Result<f64> {
        let page = self.admin_get("/metrics")?;
        let values =
            page.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.rsplit(' ').next());
        Ok(values.map(str::parse::<f64>).sum::<Result<_, _>>()?)
    }

    /// The value of a metric without labels.
    ///
    /// # Errors
    /// The metrics cannot be read, or do not have this one.
    pub fn metric(&self, name: &str) -> Result<f64> {
        let page = self.admin_get("/metrics")?;
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.with_context(|| format!("the metrics of mqd have no {name}"))
    }

    /// The rounds of writes so far.
    ///
    /// # Errors
    /// The metrics cannot be read.
    pub fn rounds(&self) -> Result<Rounds> {
        let page = self.admin_get("/metrics")?;
        rounds_of(&page).with_context(|| format!("the metrics of mqd have no mq_round_bytes:\n{page}"))
    }

    /// The number of replicas in the data directory, including those in the trash.
    pub fn replicas_count(&self) -> usize {
        let count = |name| std::fs::read_dir(self.data_dir.join(name)).map_or(0, Iterator::count);
        count("quorums") + count("deleting")
    }

    /// Waits until only this many replicas are left on the disk, so that deleting the others does not disturb the next
    /// measurement.
    ///
    /// # Errors
    /// There are more replicas after the time limit.
    pub fn wait_for_replicas_count(&self, count: usize) -> Result<()> {
        let began = Instant::now();
        while self.replicas_count() > count {
            let left = self.replicas_count();
            ensure!(began.elapsed() < START_LIMIT, "{left} replicas are on the disk, {count} should be left");
            pause();
        }
        Ok(())
    }
}

impl Drop for Mqd {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Parses the rounds of writes out of the metrics.
pub fn rounds_of(page: &str) -> Option<Rounds> {
    let value = |name: &str| page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some(Rounds { count: value("mq_round_bytes_count ")?, bytes: value("mq_round_bytes_sum ")? })
}

#[expect(clippy::disallowed_methods, reason = "another process can only be looked at again and again")]
fn pause() {
    std::thread::sleep(POLL_INTERVAL);
}
