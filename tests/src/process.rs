//! A broker as a process of its own, with its data on the real file system.
//!
//! A broker creates, renames and deletes files at any time, so a test that reads them meanwhile fails now and then.
//! [`Mqd::data_dir`] therefore gives them out only after the process has ended.

pub use mq_wait::profile_dir;
use mq_wait::{LONG, require, wait_for};
use rustix::process::{Pid, Signal};
use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;
use tonic::transport::Channel;

/// The first port for brokers under test. It is far below those that the system gives to outgoing connections.
const FIRST_PORT: u16 = 20_000;

/// A broker. Killed when dropped.
pub struct Mqd {
    child: Child,
    /// The address of the gRPC port.
    pub grpc: SocketAddr,
    /// The address of the admin port (HTTP).
    pub admin: SocketAddr,
    command: Command,
    data_dir: PathBuf,
    /// Whether the test has seen the process end.
    has_ended: bool,
    /// Holds the data directory, unless the test has brought its own.
    scratch: Option<tempfile::TempDir>,
}

/// Finds a program under test: in `MQ_BIN_DIR`, or among those of this test's profile.
pub fn program(name: &str) -> PathBuf {
    let dir = std::env::var_os("MQ_BIN_DIR").map(PathBuf::from).or_else(profile_dir);
    let path = dir.expect("a test outside its target directory needs MQ_BIN_DIR").join(name);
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
    /// Starts a broker on a new directory, with these further variables, and returns when it is ready.
    pub fn fresh(environment: &[(&str, &str)]) -> Mqd {
        let scratch = scratch();
        let mut mqd = Mqd::spawn_with(&scratch.path().join("data"), environment);
        mqd.scratch = Some(scratch);
        mqd.ready_line();
        mqd
    }

    /// Starts a broker on this directory, and returns when it serves. The ports are open during recovery already,
    /// which can take longer than a client waits for its first answer.
    pub fn start(data_dir: &Path) -> Mqd {
        let mut mqd = Mqd::spawn_with(data_dir, &[]);
        mqd.wait_during_start(Mqd::serves);
        mqd
    }

    /// Starts a broker with a command that chooses the ports, and returns when it is ready. The log begins anew.
    pub fn start_command(data_dir: &Path, command: Command) -> Mqd {
        File::create(data_dir.with_extension("log")).expect("the scratch directory is writable");
        let unknown = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let mut mqd = Mqd::spawn(command, data_dir, unknown, unknown);

        let line = mqd.ready_line();
        mqd.grpc = address_after("gRPC ", &line);
        mqd.admin = address_after("://", &line);
        mqd
    }

    /// Runs a command whose process becomes a broker at these addresses, and returns when its gRPC port is open.
    pub fn start_by(command: Command, data_dir: &Path, grpc: SocketAddr, admin: SocketAddr) -> Mqd {
        let mut mqd = Mqd::spawn(command, data_dir, grpc, admin);
        mqd.wait_until_listening();
        mqd
    }

    /// Starts a broker on this directory, with these further variables, and returns at once.
    pub fn spawn_with(data_dir: &Path, environment: &[(&str, &str)]) -> Mqd {
        let (grpc, admin) = (free_address(), free_address());
        let mut command = command(data_dir, grpc, admin);
        command.envs(environment.iter().copied());
        Mqd::spawn(command, data_dir, grpc, admin)
    }

    /// The same as [`Mqd::start_by`], but returns at once.
    pub fn spawn(mut command: Command, data_dir: &Path, grpc: SocketAddr, admin: SocketAddr) -> Mqd {
        let child = spawn_logged(&mut command, data_dir);
        Mqd { child, grpc, admin, command, data_dir: data_dir.to_owned(), has_ended: false, scratch: None }
    }

    /// Runs the command of a broker that has ended once more, and returns when it serves.
    pub fn restart(&mut self) {
        assert!(self.has_ended, "the broker still runs");
        self.child = spawn_logged(&mut self.command, &self.data_dir);
        self.has_ended = false;
        self.wait_during_start(Mqd::serves);
    }

    /// Waits until the gRPC port is open, which it is during recovery already.
    pub fn wait_until_listening(&mut self) {
        self.wait_during_start(|mqd| TcpStream::connect(mqd.grpc).is_ok());
    }

    /// Waits until `/readyz` says that the broker is ready.
    pub fn wait_until_ready(&mut self) {
        self.wait_during_start(Mqd::is_ready);
    }

    /// Waits for the line on stdout by which the broker says that it is ready.
    pub fn ready_line(&mut self) -> String {
        self.wait_during_start(|mqd| mqd.stdout().ends_with('\n'));
        self.stdout()
    }

    fn wait_during_start(&mut self, is_reached: fn(&Mqd) -> bool) {
        wait_for(|| {
            if is_reached(self) {
                return Ok(());
            }
            assert!(self.is_running(), "mqd ended with {}; its log:\n{}", self.wait_for_end(), self.log());
            Err(format!("mqd does not serve; its log:\n{}", self.log()))
        });
    }

    fn serves(&self) -> bool {
        TcpStream::connect(self.admin).is_ok() && self.admin_get("/log-level").0.contains("200")
    }

    fn stdout(&self) -> String {
        std::fs::read_to_string(self.data_dir.with_extension("stdout")).unwrap_or_default()
    }

    /// The data directory of a broker that has ended. Panics if it may still run.
    #[track_caller]
    pub fn data_dir(&self) -> &Path {
        assert!(self.has_ended, "the broker still runs: stop it before touching its files");
        &self.data_dir
    }

    /// The data directory, for a test whose purpose is to watch or damage it while the broker runs.
    pub fn live_files(&self, _reason: &str) -> &Path {
        &self.data_dir
    }

    /// The option that leads `mqctl` to the admin socket.
    pub fn local_option(&self) -> String {
        format!("--local {}", self.data_dir.display())
    }

    /// Everything that brokers on this directory have logged.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.data_dir.with_extension("log")).unwrap_or_default()
    }

    /// Waits until the log has this text.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        wait_for(|| {
            let log = self.log();
            require(log.contains(text), format!("{text:?} is not in:\n{log}"))
        });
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
        self.has_ended = true;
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
        let status = wait_for(|| {
            let status = self.child.try_wait().expect("a child can be asked");
            status.ok_or_else(|| format!("mqd does not stop; its log:\n{}", self.log()))
        });
        self.has_ended = true;
        status
    }

    /// Gets a page from the admin port: the status line and the body.
    pub fn admin_get(&self, path: &str) -> (String, String) {
        self.admin_get_as(path, "")
    }

    /// The same with this value of the header `authorization`. An empty one is no login.
    pub fn admin_get_as(&self, path: &str, authorization: &str) -> (String, String) {
        let headers = format!("Host: localhost\r\nAuthorization: {authorization}\r\nConnection: close");
        let response = self.exchange(&format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n"));
        let status = response.lines().next().unwrap_or_default();
        let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        (status.to_owned(), body.to_owned())
    }

    /// Sends a request to the admin port. Returns the status and the body.
    pub fn http(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let (status, response) = self.http_with_head(method, path, body);
        let body = response.split_once("\r\n\r\n").map(|(_, body)| body.to_owned());
        (status, body.unwrap_or_else(|| panic!("no body in {response:?}")))
    }

    /// Like [`Mqd::http`], but returns the whole response, headers included.
    pub fn http_with_head(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let head = format!("{method} {path} HTTP/1.1\r\nhost: mq\r\nconnection: close\r\n");
        let response = self.exchange(&format!("{head}content-length: {}\r\n\r\n{body}", body.len()));
        let status = response.split(' ').nth(1).and_then(|status| status.parse().ok());
        (status.unwrap_or_else(|| panic!("no status in {response:?}")), response)
    }

    fn exchange(&self, request: &str) -> String {
        let mut stream = TcpStream::connect(self.admin).expect("the admin port is open");
        stream.set_read_timeout(Some(LONG)).expect("the socket is open");
        stream.write_all(request.as_bytes()).expect("it reads");

        let mut response = String::new();
        stream.read_to_string(&mut response).expect("it answers in UTF-8");
        response
    }
}

/// The output goes beside the data directory, so that it stays writable when a test fills or freezes that disk.
fn spawn_logged(command: &mut Command, data_dir: &Path) -> Child {
    let stdout = File::create(data_dir.with_extension("stdout"));
    let log = File::options().create(true).append(true).open(data_dir.with_extension("log"));
    let [stdout, log] = [stdout, log].map(|file| file.expect("the scratch directory is writable"));
    command.stdin(Stdio::null()).stdout(stdout).stderr(log).spawn().expect("mqd starts")
}

fn address_after(label: &str, ready_line: &str) -> SocketAddr {
    let word = ready_line.split_once(label).and_then(|(_, rest)| rest.split([' ', ',']).next());
    word.and_then(|word| word.parse().ok()).unwrap_or_else(|| panic!("no {label:?} in {ready_line:?}"))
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

/// Lets the clock advance by more than a millisecond. To wait for a condition, use [`wait_for`].
#[expect(clippy::disallowed_methods, reason = "the passing of time is what is waited for")]
pub fn pause() {
    std::thread::sleep(Duration::from_millis(2));
}
