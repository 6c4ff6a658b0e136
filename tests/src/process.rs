//! A broker as a process of its own, with its data on the real file system.

use rustix::process::{Pid, Signal};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};
use tonic::transport::Channel;

/// How long a broker may take until it serves. It takes far less; this only ends a hung test.
const START_LIMIT: Duration = Duration::from_secs(60);

/// The first port for brokers under test. It is far below those that the system gives to outgoing connections.
const FIRST_PORT: u16 = 20_000;

/// A running broker. Killed when dropped.
pub struct Mqd {
    child: Child,
    /// The address of the gRPC port.
    pub grpc: SocketAddr,
    /// The address of the admin port (HTTP).
    pub admin: SocketAddr,
    log: PathBuf,
}

/// Finds a program under test: in `MQ_BIN_DIR`, or beside the program of this test.
pub fn program(name: &str) -> PathBuf {
    let dir = std::env::var_os("MQ_BIN_DIR").map(PathBuf::from).unwrap_or_else(|| {
        let own = std::env::current_exe().expect("a process knows its program");
        own.parent().and_then(Path::parent).expect("tests run from target/<profile>/deps").to_owned()
    });
    let path = dir.join(name);
    assert!(path.exists(), "{} is missing: build it first (cargo build --bins)", path.display());
    path
}

/// The `mqd` of another build, in the directory that this variable names. Without one, prints that the test is skipped.
pub fn other_mqd(variable: &str) -> Option<PathBuf> {
    let dir = std::env::var_os(variable);
    if dir.is_none() {
        crate::print_always(&format!("skipped: {variable} names no other build of mqd"));
    }
    Some(Path::new(&dir?).join("mqd"))
}

/// A new directory on the real file system, removed when dropped.
pub fn scratch() -> tempfile::TempDir {
    let target = std::env::current_exe().expect("a process knows its program");
    let target = target
        .ancestors()
        .find(|dir| dir.ends_with("target"))
        .map_or_else(std::env::temp_dir, Path::to_owned);
    let tmp = target.join("tmp");
    std::fs::create_dir_all(&tmp).expect("the target directory is writable");
    tempfile::tempdir_in(tmp).expect("the target directory is writable")
}

/// A loopback address that nobody listens on. No other test takes it, not even while its broker is down: each process
/// has an IP address of its own, and gives out each port once.
pub fn free_address() -> SocketAddr {
    static NEXT_PORT: AtomicU16 = AtomicU16::new(FIRST_PORT);
    // Process ids have at most 22 bits.
    let ip = Ipv4Addr::from_bits(Ipv4Addr::new(127, 64, 0, 0).to_bits() + std::process::id());
    loop {
        let address = SocketAddr::from((ip, NEXT_PORT.fetch_add(1, Ordering::Relaxed)));
        // Another program may listen on this port of all addresses.
        if TcpStream::connect(address).is_err() {
            return address;
        }
    }
}

/// The command that starts a broker on this directory and at these addresses.
pub fn command(data_dir: &Path, grpc: SocketAddr, admin: SocketAddr) -> Command {
    command_of(&program("mqd"), data_dir, grpc, admin)
}

/// The same as [`command`], with another build of `mqd`.
pub fn command_of(mqd: &Path, data_dir: &Path, grpc: SocketAddr, admin: SocketAddr) -> Command {
    let mut command = Command::new(mqd);
    command
        .arg("--data-dir")
        .arg(data_dir)
        .args(["--grpc-listen", &grpc.to_string(), "--admin-listen", &admin.to_string()])
        .args(["--peer-listen", "127.0.0.1:0"])
        .stdin(Stdio::null())
        .env_remove("MQ_BROKERS");
    command
}

impl Mqd {
    /// Starts a broker on this directory, and returns when it serves. The ports are open during recovery already,
    /// which can take longer than a client waits for its first answer.
    pub fn start(data_dir: &Path) -> Mqd {
        let mut mqd = Mqd::start_at(data_dir, free_address(), free_address());
        mqd.wait_during_start(|mqd| {
            TcpStream::connect(mqd.admin).is_ok() && mqd.admin_get("/log-level").0.contains("200")
        });
        mqd
    }

    /// Starts a broker on this directory and at these addresses, and returns when its gRPC port is open.
    pub fn start_at(data_dir: &Path, grpc: SocketAddr, admin: SocketAddr) -> Mqd {
        Mqd::start_by(command(data_dir, grpc, admin), data_dir, grpc, admin)
    }

    /// The same as [`Mqd::start_at`], but with another command. Its process must become the broker.
    pub fn start_by(command: Command, data_dir: &Path, grpc: SocketAddr, admin: SocketAddr) -> Mqd {
        let mut mqd = Mqd::spawn(command, data_dir, grpc, admin);
        mqd.wait_during_start(|_| TcpStream::connect(grpc).is_ok());
        mqd
    }

    fn wait_during_start(&mut self, is_reached: impl Fn(&Mqd) -> bool) {
        let begun = Instant::now();
        while !is_reached(self) {
            if let Some(status) = self.child.try_wait().expect("a child can be asked") {
                panic!("mqd ended with {status} before it served; its log:\n{}", self.log());
            }
            assert!(begun.elapsed() < START_LIMIT, "mqd does not serve; its log:\n{}", self.log());
            pause();
        }
    }

    /// The same as [`Mqd::start_by`], but returns at once.
    pub fn spawn(mut command: Command, data_dir: &Path, grpc: SocketAddr, admin: SocketAddr) -> Mqd {
        let log = data_dir.with_extension("log");
        let file =
            File::options().create(true).append(true).open(&log).expect("the scratch directory is writable");
        let child = command
            .stdout(file.try_clone().expect("a file handle can be cloned"))
            .stderr(file)
            .spawn()
            .expect("mqd starts");
        Mqd { child, grpc, admin, log }
    }

    /// Everything that brokers on this directory have logged.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Waits until the broker says that it is ready, and returns the address of the Kafka port that it names there.
    pub fn kafka_address(&self) -> SocketAddr {
        let begun = Instant::now();
        loop {
            let log = self.log();
            let since_ready = log.rsplit_once(" is ready: ").and_then(|(_, rest)| rest.split_once('\n'));
            if let Some((line, _)) = since_ready {
                let port = line.split_once(", Kafka ").and_then(|(_, rest)| rest.split([' ', ',']).next());
                return port
                    .and_then(|port| port.parse().ok())
                    .unwrap_or_else(|| panic!("no Kafka port: {line}"));
            }
            assert!(begun.elapsed() < START_LIMIT, "mqd does not get ready; its log:\n{log}");
            pause();
        }
    }

    /// A new gRPC connection to the broker.
    pub async fn channel(&self) -> Channel {
        let endpoint =
            Channel::from_shared(format!("http://{}", self.grpc)).expect("an address is a valid URI");
        endpoint.connect().await.expect("the broker accepts connections")
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The most memory that the process has had so far, in bytes (VmHWM: what the kernel counted as resident).
    pub fn memory_peak_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("Linux tells");
        let kib: u64 = line.trim().trim_end_matches(" kB").parse().expect("a number of KiB");
        kib << 10
    }

    /// Whether the process still runs.
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("a child can be asked").is_none()
    }

    /// Kills the process with SIGKILL, so that it can do nothing before it ends.
    pub fn kill(&mut self) {
        self.child.kill().expect("a running child can be killed");
        self.child.wait().expect("a killed child ends");
    }

    /// Sends SIGTERM and waits until the process has ended.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_for_end()
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: Signal) {
        rustix::process::kill_process(Pid::from_child(&self.child), signal)
            .expect("a running child can be signalled");
    }

    /// Whether SIGSTOP has taken effect. A thread may still be in a system call, but will not see its result.
    pub fn is_paused(&self) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).expect("it runs");
        status.contains("State:\tT")
    }

    /// Whether `/readyz` says that the broker is ready.
    pub fn is_ready(&self) -> bool {
        TcpStream::connect(self.admin).is_ok() && self.admin_get("/readyz").0.contains("200")
    }

    /// Waits until the process has ended by itself.
    pub fn wait_for_end(&mut self) -> ExitStatus {
        let begun = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().expect("a child can be asked") {
                return status;
            }
            assert!(begun.elapsed() < START_LIMIT, "mqd does not stop; its log:\n{}", self.log());
            pause();
        }
    }

    /// Gets a page from the admin port: the status line and the body.
    pub fn admin_get(&self, path: &str) -> (String, String) {
        use std::io::Write;
        let mut stream = TcpStream::connect(self.admin).expect("the admin port is open");
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .expect("it reads");
        let mut reader = BufReader::new(stream);
        let mut status = String::new();
        reader.read_line(&mut status).expect("it answers");
        let mut rest = String::new();
        reader.read_to_string(&mut rest).expect("it answers in UTF-8");
        let body = rest.split_once("\r\n\r\n").map_or(String::new(), |(_, body)| body.to_owned());
        (status.trim().to_owned(), body)
    }
}

impl Drop for Mqd {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a program to its end.
pub fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{name}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}

/// A short pause between two checks of another process.
#[expect(clippy::disallowed_methods, reason = "another process can only be looked at again and again")]
pub fn pause() {
    std::thread::sleep(Duration::from_millis(2));
}
