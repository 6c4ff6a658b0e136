//! A client program that runs, and the lines that it prints. Its standard error is that of the test.

use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, Write, read_to_string};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

/// Ends a test that hangs. Whatever a program waits for takes a few seconds.
const SILENCE_LIMIT: Duration = Duration::from_secs(60);

/// How many lines a program can print before the test reads them.
const LINES_MAX: usize = 1 << 15;

/// How a JVM ends after SIGTERM, when its shutdown hooks have run. A program that the signal kills has no exit code.
const JVM_TERMINATED: i32 = 143;

/// Killed with SIGKILL when dropped.
pub(crate) struct Program {
    child: Child,
    lines: Receiver<String>,
}

impl Program {
    pub(crate) fn start(mut command: Command) -> Program {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let output = BufReader::new(child.stdout.take().expect("it is a pipe"));
        let (sender, lines) = sync_channel(LINES_MAX);
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Program { child, lines }
    }

    /// Runs a program that must fail by itself, and returns its standard error.
    pub(crate) fn failure(mut command: Command) -> String {
        command.stderr(Stdio::piped());
        let mut program = Program::start(command);
        assert_eq!(program.lines.recv_timeout(SILENCE_LIMIT), Err(RecvTimeoutError::Disconnected));

        let errors = read_to_string(program.child.stderr.take().expect("it is a pipe")).expect("it is text");
        assert!(!program.child.wait().expect("a child can be waited for").success(), "{errors}");
        errors
    }

    #[track_caller]
    pub(crate) fn next_line(&self) -> String {
        self.lines.recv_timeout(SILENCE_LIMIT).expect("the program prints a line")
    }

    /// The lines that have been printed so far.
    pub(crate) fn printed(&self) -> impl Iterator<Item = String> {
        self.lines.try_iter()
    }

    pub(crate) fn write_line(&mut self, line: &str) {
        // A program that has ended early is noticed by what it has printed.
        let _ = self.child.stdin.as_mut().expect("it is a pipe").write_all(format!("{line}\n").as_bytes());
    }

    /// Waits for the next lines, which must be these.
    #[track_caller]
    pub(crate) fn assert_prints(&self, lines: &[&str]) {
        for &line in lines {
            assert_eq!(self.lines.recv_timeout(SILENCE_LIMIT).as_deref(), Ok(line));
        }
    }

    /// Closes the program's input, waits until it has ended with success, and returns its remaining lines.
    #[track_caller]
    pub(crate) fn finish(mut self) -> Vec<String> {
        self.child.stdin = None;
        self.wait_for_exit(&[0])
    }

    /// Sends SIGTERM, waits until the program has shut down by itself, and returns its remaining lines.
    #[track_caller]
    pub(crate) fn terminate(self) -> Vec<String> {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("the child has not been waited for");
        self.wait_for_exit(&[0, JVM_TERMINATED])
    }

    /// Sends SIGKILL, and returns the program's remaining lines.
    pub(crate) fn kill(mut self) -> Vec<String> {
        self.child.kill().expect("the child has not been waited for");
        self.lines.iter().collect()
    }

    #[track_caller]
    fn wait_for_exit(mut self, codes: &[i32]) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            match self.lines.recv_timeout(SILENCE_LIMIT) {
                Ok(line) => lines.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => panic!("the program hangs; it has printed {lines:?}"),
            }
        }
        let status = self.child.wait().expect("a child can be waited for");
        let is_expected = status.code().is_some_and(|code| codes.contains(&code));
        assert!(is_expected, "the program has ended with {status}; it has printed {lines:?}");
        lines
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
