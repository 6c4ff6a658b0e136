//! Runs both Compose files of `deploy/` as the manual says, and uses their brokers from the host. Then runs the image in
//! the services of `tests/compose`, which were written for Kafka and RabbitMQ.
//!
//! The files are copied, and the project and its network get another name, so the volumes and certificates of a
//! developer's own cluster are never touched. The published ports must be free.

use std::{
    fs,
    io::{ErrorKind, Read},
    net::{Ipv4Addr, TcpStream},
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Metadata;

use crate::{
    cargo::{execute, output_of},
    static_build::{self, Architecture},
};

const OPEN_FILE: &str = "deploy/compose.yaml";
const SECURE_FILE: &str = "deploy/compose.secure.yaml";
/// A second Compose file, which renames the network.
const NETWORK_FILE: &str = "deploy/network.yaml";
const PROJECT: &str = "mq-long-tier";

const BROKERS: &str = "127.0.0.1:9650,127.0.0.1:9660,127.0.0.1:9670";
/// The published ports for the admin API, Kafka, AMQP and RocketMQ.
const OTHER_PORTS: [u16; 12] = [9652, 9662, 9672, 9092, 9093, 9094, 5672, 5673, 5674, 8081, 8082, 8083];
const TRUST: &str = "--ca deploy/certs/ca.crt";
const LOGIN: &str = "--user admin --password-file deploy/certs/admin.password";

const WAIT_MAX: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Why the files cannot be run on this machine.
pub(crate) fn missing() -> Option<&'static str> {
    if output_of(Command::new("docker").arg("info")).is_err() {
        return Some("Docker is not running");
    }
    installed_composes().is_empty().then_some("Docker Compose is not installed")
}

/// Builds the static programs with this profile, and runs both files with each Compose that is installed.
pub(crate) fn run(metadata: &Metadata, profile: &str) -> Result<bool> {
    static_build::build(metadata, profile, Architecture::NATIVE)?;
    let dir = copy_files(metadata)?;

    for compose in installed_composes() {
        for file in [OPEN_FILE, SECURE_FILE] {
            Cluster { dir: &dir, compose, file }.run().with_context(|| format!("{compose} -f {file}"))?;
            println!("{compose} -f {file}: the records have survived a killed broker and new containers");
        }
        replace_services(metadata, &dir, compose).with_context(|| format!("{compose} with tests/compose"))?;
    }
    Ok(true)
}

fn replace_services(metadata: &Metadata, dir: &Path, compose: &str) -> Result<()> {
    let tests = metadata.workspace_root.join("tests/compose");
    execute(
        command_line(&format!("docker build -q -f deploy/Dockerfile -t {PROJECT} target/static"))
            .current_dir(dir),
    )?;
    execute(command_line("python3 -m venv python").current_dir(dir))?;
    let python = || Command::new(dir.join("python/bin/python"));
    execute(python().args(["-m", "pip", "install", "--quiet", "-r"]).arg(tests.join("requirements.txt")))?;
    execute(python().arg("-B").arg(tests.join("drop_in.py")).arg(PROJECT).args(compose.split(' ')))
}

fn installed_composes() -> Vec<&'static str> {
    let is_installed = |compose: &&str| output_of(command_line(compose).arg("version")).is_ok();
    ["docker compose", "docker-compose"].into_iter().filter(is_installed).collect()
}

fn command_line(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().expect("a line begins with its program"));
    command.args(words);
    command
}

/// Returns a directory that has what the Compose files need, at the same paths as in a clone.
fn copy_files(metadata: &Metadata) -> Result<PathBuf> {
    let dir = metadata.target_directory.join("compose").into_std_path_buf();
    if dir.exists() {
        fs::remove_dir_all(&dir).with_context(|| format!("cannot delete {}", dir.display()))?;
    }
    fs::create_dir_all(dir.join("deploy"))?;
    fs::create_dir_all(dir.join("target/static"))?;

    for file in [OPEN_FILE, SECURE_FILE, "deploy/Dockerfile"] {
        fs::copy(metadata.workspace_root.join(file), dir.join(file)).context(file)?;
    }
    for program in ["static/mqd", "static/mqctl"] {
        fs::copy(metadata.target_directory.join(program), dir.join("target").join(program))
            .context(program)?;
    }
    fs::write(dir.join(NETWORK_FILE), format!("networks:\n  default:\n    name: {PROJECT}\n"))?;

    output_of(&mut mqctl(&dir, "generate certs deploy/certs --brokers mq1,mq2,mq3 --for-containers"))?;
    Ok(dir)
}

/// An `mqctl` that knows none of the developer's profiles and variables.
fn mqctl(dir: &Path, arguments: &str) -> Command {
    let mut command = Command::new(dir.join("target/static/mqctl"));
    command.args(arguments.split_whitespace()).current_dir(dir).env_clear().env("HOME", dir);
    command
}

/// The three brokers of one file.
struct Cluster<'a> {
    dir: &'a Path,
    compose: &'a str,
    file: &'a str,
}

impl Cluster<'_> {
    fn run(&self) -> Result<()> {
        // An interrupted run leaves its containers and volumes behind.
        self.compose("down --volumes")?;

        let checked = self.check();
        if checked.is_err() {
            println!("{}", self.compose("logs --no-color --tail 30").unwrap_or_default());
        }

        // The images stay: with `--rmi`, Compose deletes the one image of three services in parallel, which can fail.
        let removed = self.compose("down --volumes");
        checked.and(removed.map(drop))
    }

    fn check(&self) -> Result<()> {
        self.start()?;
        for port in OTHER_PORTS {
            check_port(port).with_context(|| format!("no broker is behind port {port}"))?;
        }
        if self.file == SECURE_FILE {
            self.check_refusals()?;
        }

        self.mqctl("topic create orders --partitions 1 --replication-factor 3")?;
        self.mqctl("produce orders first")?;
        self.compose("kill mq1")?;
        self.mqctl("produce orders second")?;

        self.compose("down")?;
        self.start()?;
        let records = self.mqctl("consume orders -o start:end")?;
        ensure!(records == "first\nsecond\n", "the volumes have kept {records:?}");
        Ok(())
    }

    /// Returns when the image's health check passes in all containers, and the host reaches each broker.
    fn start(&self) -> Result<()> {
        self.compose("up -d --build")?;
        let containers = self.compose("ps -q")?;

        wait_for(|| {
            let mut inspect = command_line("docker inspect --format {{.State.Health.Status}}");
            let health = output_of(inspect.args(containers.lines()))?;
            ensure!(health.lines().eq(["healthy"; 3]), "the containers are {health:?}");

            self.mqctl("healthcheck")?;
            self.mqctl("cluster health").map(drop)
        })
    }

    fn check_refusals(&self) -> Result<()> {
        for (flags, cause) in [("", "needs TLS"), (TRUST, "log in")] {
            let ran =
                mqctl(self.dir, &format!("topic create refused --brokers {BROKERS} {flags}")).output()?;
            let said = String::from_utf8_lossy(&ran.stderr);
            ensure!(
                !ran.status.success() && said.contains(cause),
                "expected a refusal with {cause:?}: {said}"
            );
        }
        Ok(())
    }

    fn compose(&self, arguments: &str) -> Result<String> {
        let line = format!("{} -p {PROJECT} -f {} -f {NETWORK_FILE} {arguments}", self.compose, self.file);
        output_of(command_line(&line).current_dir(self.dir)).context(line)
    }

    /// Runs `mqctl` on the host, as the administrator.
    fn mqctl(&self, arguments: &str) -> Result<String> {
        let mut line = format!("{arguments} --brokers {BROKERS}");
        if self.file == SECURE_FILE {
            line += &format!(" {TRUST} {LOGIN}");
        }
        output_of(&mut mqctl(self.dir, &line)).context(line)
    }
}

/// Docker accepts connections on every published port, and closes them if nothing listens in the container. A broker
/// waits for the client, or greets it.
fn check_port(port: u16) -> Result<()> {
    let mut socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    socket.set_read_timeout(Some(POLL_INTERVAL))?;
    match socket.read_exact(&mut [0]) {
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error.into()),
        _ => Ok(()),
    }
}

#[expect(clippy::disallowed_methods, reason = "containers can only be polled")]
fn wait_for(attempt: impl Fn() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => thread::sleep(POLL_INTERVAL),
            outcome => return outcome,
        }
    }
}
