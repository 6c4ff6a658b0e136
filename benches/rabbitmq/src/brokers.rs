//! Starts the two brokers with their default configurations, each on free ports of the loopback interface.

use crate::Result;
use lapin::{Connection, ConnectionProperties};
use std::fs::{self, File};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Where Debian's package has the server. The script in `/usr/sbin` would switch to the system's user and directories.
pub(crate) const RABBITMQ_SERVER: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";
const START_TIME_MAX: Duration = Duration::from_secs(120);
/// The unit of the times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// A broker that runs. Dropping it kills it, and deletes its data.
pub(crate) struct Broker {
    /// The broker itself is the last.
    processes: Vec<Child>,
    dir: PathBuf,
    port: u16,
}

impl Broker {
    pub(crate) async fn mq(mqd: &Path, dir: &Path) -> Result<Broker> {
        let mut broker = Broker::new(dir, "mq")?;
        let mut command = Command::new(mqd);
        command.arg("--data-dir").arg(broker.dir.join("data"));
        command.args(["--amqp-listen", &format!("127.0.0.1:{}", broker.port)]);
        for flag in ["--grpc-listen", "--admin-listen"] {
            command.args([flag, "127.0.0.1:0"]);
        }
        broker.spawn(&mut command)?;
        broker.wait_until_listening().await
    }

    pub(crate) async fn rabbitmq(dir: &Path) -> Result<Broker> {
        let mut broker = Broker::new(dir, "rabbitmq")?;
        // Erlang would start this name server by itself, and leave it running.
        let epmd =
            [("ERL_EPMD_ADDRESS", "127.0.0.1".to_owned()), ("ERL_EPMD_PORT", free_port()?.to_string())];
        broker.spawn(Command::new("epmd").envs(epmd.clone()))?;
        let mut command = Command::new(RABBITMQ_SERVER);
        command.envs(epmd).env("HOME", &broker.dir).envs([
            // With this the script replaces itself with the server, whose CPU time can then be read.
            ("RABBITMQ_ALLOW_INPUT", "true"),
            ("RABBITMQ_DIST_PORT", &free_port()?.to_string()),
            ("RABBITMQ_NODENAME", "bench@localhost"),
            ("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1"),
            ("RABBITMQ_NODE_PORT", &broker.port.to_string()),
            ("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "-kernel inet_dist_use_interface {127,0,0,1}"),
        ]);
        for name in ["CONFIG_FILE", "ENABLED_PLUGINS_FILE", "LOG_BASE", "MNESIA_BASE"] {
            command.env(format!("RABBITMQ_{name}"), broker.dir.join(name.to_lowercase()));
        }
        broker.spawn(&mut command)?;
        broker.wait_until_listening().await
    }

    fn new(parent: &Path, name: &str) -> Result<Broker> {
        let dir = std::path::absolute(parent)?.join(format!("{name}-{}", std::process::id()));
        fs::create_dir_all(parent)?;
        fs::create_dir(&dir)?;
        Ok(Broker { processes: Vec::new(), dir, port: free_port()? })
    }

    fn spawn(&mut self, command: &mut Command) -> Result<()> {
        let log = File::create(self.dir.join("log"))?;
        let child = command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).spawn();
        self.processes.push(child.map_err(|error| format!("{}: {error}", command.get_program().display()))?);
        Ok(())
    }

    async fn wait_until_listening(mut self) -> Result<Broker> {
        let begun = Instant::now();
        while TcpStream::connect(("127.0.0.1", self.port)).is_err() {
            let has_ended = self.processes.iter_mut().any(|child| !matches!(child.try_wait(), Ok(None)));
            if has_ended || begun.elapsed() > START_TIME_MAX {
                let log = fs::read_to_string(self.dir.join("log"))?;
                return Err(format!("a broker does not start; its log:\n{log}").into());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(self)
    }

    pub(crate) async fn connect(&self) -> Result<Connection> {
        let address = format!("amqp://127.0.0.1:{}", self.port);
        Ok(Connection::connect(&address, ConnectionProperties::default()).await?)
    }

    pub(crate) fn cpu_time(&self) -> Result<Duration> {
        cpu_time(self.processes.last().ok_or("the broker was not started")?.id())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        for child in self.processes.iter_mut().rev() {
            let _ = child.kill().and_then(|()| child.wait());
        }
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// The user and system time of a process so far.
pub(crate) fn cpu_time(process: u32) -> Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    let (_, after_name) = stat.rsplit_once(") ").ok_or("/proc has an unknown format")?;
    after_name.split(' ').skip(11).take(2).map(|ticks| Ok(TICK * ticks.parse()?)).sum()
}

fn free_port() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}
