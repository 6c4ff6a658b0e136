//! A broker with TLS and an administrator, set up with the commands that a user would type.

use crate::process::{Mqd, free_address, program};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

/// A single broker that requires TLS and enforces rules.
pub struct Secured {
    /// The process.
    pub mqd: Mqd,
    /// The address of the peer port.
    pub peer: SocketAddr,
    /// What `mqctl generate certs` has made.
    pub certs: PathBuf,
}

impl Secured {
    /// Starts the broker in `dir`, with these further variables in its environment.
    pub fn start(dir: &Path, environment: &[(&str, &str)]) -> Secured {
        let (certs, data_dir) = (generate_certs(dir, "certs", "--brokers mq1"), dir.join("data"));
        let [grpc, peer, admin] = std::array::from_fn(|_| free_address());
        let mut command = Command::new(program("mqd"));
        command.arg("--data-dir").arg(&data_dir).arg("--tls-dir").arg(certs.join("mq1")).stdin(Stdio::null());
        for (flag, address) in [("--grpc-listen", grpc), ("--peer-listen", peer), ("--admin-listen", admin)] {
            command.args([flag, &address.to_string()]);
        }
        command
            .env("MQ__SECURITY__ADMIN_PASSWORD_FILE", certs.join("admin.password"))
            .envs(environment.iter().copied());
        let mut mqd = Mqd::spawn(command, &data_dir, grpc, admin);
        mqd.ready_line();
        Secured { mqd, peer, certs }
    }

    /// Runs `mqctl` with TLS and without a login.
    pub fn mqctl(&self, line: &str) -> Output {
        mqctl(&format!("--brokers {} --ca {}/ca.crt {line}", self.mqd.grpc, self.certs.display()))
    }

    /// Runs `mqctl` as the administrator.
    pub fn admin_output(&self, line: &str) -> Output {
        self.mqctl(&format!("--user admin --password-file {}/admin.password {line}", self.certs.display()))
    }

    /// The stdout of a command of the administrator, which must succeed.
    #[track_caller]
    pub fn admin(&self, line: &str) -> String {
        stdout(&self.admin_output(line))
    }
}

/// Runs `mqctl generate certs` for the directory `name` in `dir`, and for the address of this process's brokers.
pub fn generate_certs(dir: &Path, name: &str, options: &str) -> PathBuf {
    let certs = dir.join(name);
    stdout(&mqctl(&format!("generate certs {} --hosts {} {options}", certs.display(), free_address().ip())));
    certs
}

/// Runs `mqctl` with the words of a line, and without the logins and profiles of whoever runs the tests.
pub fn mqctl(line: &str) -> Output {
    let mut command = Command::new(program("mqctl"));
    command.env_clear().args(line.split(' ')).stdin(Stdio::null()).output().expect("mqctl starts")
}

/// The stdout of a command that must have succeeded.
#[track_caller]
pub fn stdout(ran: &Output) -> String {
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8_lossy(&ran.stdout).into_owned()
}

/// The stderr of a command that must have failed.
#[track_caller]
pub fn stderr(ran: &Output) -> String {
    assert!(!ran.status.success(), "{}", String::from_utf8_lossy(&ran.stdout));
    String::from_utf8_lossy(&ran.stderr).into_owned()
}
