//! A single run of the command of `consume --exec`: its input, its end, and the last of its error output.

use std::{
    collections::VecDeque,
    ffi::OsString,
    io,
    os::unix::process::ExitStatusExt,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{Child, ChildStderr, Command},
    sync::watch,
    time::timeout,
};

/// How long a command may take to end after SIGTERM, before it is killed.
pub(super) const KILL_DELAY: Duration = Duration::from_secs(5);
/// How long the error output may stay open after the command has ended. A background process may have inherited it.
const STDERR_PATIENCE: Duration = Duration::from_millis(500);
/// How much of the end of the error output is kept. With the cause, it fits the 200 characters of a dead letter's reason.
const STDERR_KEPT_BYTES: usize = 150;
const STDERR_READ_BYTES: usize = 8 << 10;

/// A running command.
pub(super) struct Process {
    child: Child,
    group: Pid,
    /// Closed at the end of the error output.
    stderr_tail: watch::Receiver<VecDeque<u8>>,
}

impl Process {
    /// Starts a line of shell. A variable without a value is removed from the inherited environment.
    pub(super) fn start(
        line: &str,
        variables: Vec<(&str, Option<OsString>)>,
        input: Vec<u8>,
    ) -> io::Result<Process> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", line]).stdin(Stdio::piped()).stderr(Stdio::piped());
        // In its own process group, the command does not get the terminal's ctrl-C, and can be ended with its children.
        command.process_group(0);
        for (name, value) in variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }

        let mut child = command.spawn()?;
        let id = child.id().expect("the child was not waited for");
        let group = Pid::from_raw(id.cast_signed()).expect("a process id is not 0");

        // A command need not read its input, so a failed write means nothing. Only the exit status counts.
        let mut stdin = child.stdin.take().expect("stdin is piped");
        tokio::spawn(async move { stdin.write_all(&input).await });

        let (tail, stderr_tail) = watch::channel(VecDeque::new());
        tokio::spawn(forward_stderr(child.stderr.take().expect("stderr is piped"), tail));
        Ok(Process { child, group, stderr_tail })
    }

    /// Waits until the shell has ended. The future can be dropped at any time.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }

    /// Ends the command and its children, which would otherwise continue while the record is delivered again.
    pub(super) async fn end(&mut self) -> io::Result<()> {
        // Signalling fails only if all processes have ended.
        let _ = kill_process_group(self.group, Signal::TERM);
        let _ = timeout(KILL_DELAY, self.child.wait()).await;

        let _ = kill_process_group(self.group, Signal::KILL);
        self.child.wait().await.map(drop)
    }

    /// The end of the error output as one line, once all of it was forwarded.
    pub(super) async fn error_text(mut self) -> String {
        let closed = async { while self.stderr_tail.changed().await.is_ok() {} };
        let _ = timeout(STDERR_PATIENCE, closed).await;

        let tail = Vec::from(self.stderr_tail.borrow().clone());
        Vec::from_iter(String::from_utf8_lossy(&tail).split_whitespace()).join(" ")
    }
}

/// Says how a command has ended, such as "exit status 3".
pub(super) fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit status {code}"),
        (None, Some(signal)) => format!("killed by signal {signal}"),
        (None, None) => status.to_string(),
    }
}

async fn forward_stderr(mut from: ChildStderr, tail: watch::Sender<VecDeque<u8>>) {
    let mut stderr = tokio::io::stderr();
    let mut buffer = vec![0; STDERR_READ_BYTES];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        tail.send_modify(|tail| {
            tail.extend(&buffer[..count]);
            tail.drain(..tail.len().saturating_sub(STDERR_KEPT_BYTES));
        });

        // The command must not fail because nobody reads our own error output.
        let _ = stderr.write_all(&buffer[..count]).await;
        let _ = stderr.flush().await;
    }
}
