//! The processes of an original broker, which end with the test.

use mq_tests::process::pause;
use rustix::process::{Pid, Signal, kill_process_group};
use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const START_WAIT_MAX: Duration = Duration::from_secs(180);

pub(crate) struct Server {
    /// Where it serves clients.
    pub(crate) address: SocketAddr,
    /// Each leads a process group, since start scripts leave children.
    processes: Vec<Child>,
    dir: tempfile::TempDir,
}

impl Server {
    /// A server without processes, with an empty directory.
    pub(crate) fn new(address: SocketAddr) -> Server {
        Server { address, processes: Vec::new(), dir: mq_tests::process::scratch() }
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Writes a file into the server's directory, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir().join(name);
        fs::write(&path, text).expect("the scratch directory is writable");
        path
    }

    /// Starts a process, and waits until it listens at `address`.
    pub(crate) fn run(&mut self, command: &mut Command, address: SocketAddr) {
        let path = self.dir().join(format!("output-{}", self.processes.len()));
        let output = File::create(&path).expect("the scratch directory is writable");
        command.stdin(Stdio::null()).stderr(output.try_clone().expect("it is open")).stdout(output);
        let process = command.current_dir(self.dir()).process_group(0).spawn().expect("it is installed");
        self.processes.push(process);
        let begun = Instant::now();
        while TcpStream::connect(address).is_err() {
            let runs = self.processes.iter_mut().all(|process| matches!(process.try_wait(), Ok(None)));
            let printed = || fs::read_to_string(&path).unwrap_or_default();
            assert!(runs && begun.elapsed() < START_WAIT_MAX, "{command:?} does not start:\n{}", printed());
            pause();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().rev() {
            let _ = kill_process_group(Pid::from_child(process), Signal::KILL);
            let _ = process.wait();
        }
    }
}
