//! A driver whose threads the scenario controls step by step. `drivers/README.md` describes the steps.
//!
//! A handler runs until the scenario ends it, so a scenario orders its events without depending on their speed.

use crate::program::Program;
use crate::scene::Scene;
use mq_tests::process::{free_address, scratch};
use mq_wait::{LONG, require, wait_for};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;

/// One thread of a driver. Dropping a handler's thread lets the handler succeed.
pub(crate) struct Thread {
    pub(crate) greeting: String,
    connection: BufReader<TcpStream>,
}

impl Thread {
    fn greet(stream: TcpStream) -> Thread {
        stream.set_nonblocking(false).expect("the socket is open");
        stream.set_read_timeout(Some(LONG)).expect("the socket is open");

        let mut thread = Thread { greeting: String::new(), connection: BufReader::new(stream) };
        thread.greeting = thread.read_line("a greeting");
        thread
    }

    #[track_caller]
    fn read_line(&mut self, awaited: &str) -> String {
        let mut line = String::new();
        let read = self.connection.read_line(&mut line);
        assert!(matches!(read, Ok(1..)), "waiting for {awaited} from {:?}: {read:?}", self.greeting);
        line.trim_end().to_owned()
    }

    fn write_line(&mut self, line: &str) {
        self.connection.get_mut().write_all(format!("{line}\n").as_bytes()).expect("the thread listens");
    }

    /// Begins a step, and does not wait for its [`Thread::reply`].
    pub(crate) fn begin(&mut self, step: &str) {
        self.write_line(step);
    }

    #[track_caller]
    pub(crate) fn reply(&mut self) -> String {
        self.read_line("the reply to a step")
    }

    /// Returns the reply to a step.
    #[track_caller]
    pub(crate) fn ask(&mut self, step: &str) -> String {
        self.write_line(step);
        self.read_line(&format!("the reply to {step:?}"))
    }

    #[track_caller]
    pub(crate) fn assert_replies(&mut self, step: &str, reply: &str) {
        assert_eq!(self.ask(step), reply, "the reply of {:?} to {step:?}", self.greeting);
    }

    /// Takes a step that must succeed.
    #[track_caller]
    pub(crate) fn run(&mut self, step: &str) {
        self.assert_replies(step, "ok");
    }

    /// Ends a handler with a step that has no reply.
    pub(crate) fn end_with(mut self, step: &str) {
        self.write_line(step);
    }

    pub(crate) fn succeed(self) {
        drop(self);
    }

    /// The value of a handler's record.
    pub(crate) fn value(&self) -> &str {
        self.greeting.split(' ').nth(2).expect("the thread is a handler")
    }

    pub(crate) fn attempt(&self) -> i64 {
        self.number(3)
    }

    pub(crate) fn fencing_token(&self) -> (i64, i64) {
        (self.number(4), self.number(5))
    }

    fn number(&self, index: usize) -> i64 {
        let word = self.greeting.split(' ').nth(index);
        word.and_then(|word| word.parse().ok()).expect("the thread runs a job")
    }
}

/// The threads of a driver that have connected, and that the scenario has not taken yet.
struct Arrivals {
    listener: TcpListener,
    threads: Vec<Thread>,
    /// The driver's standard error.
    log: PathBuf,
    dir: tempfile::TempDir,
}

impl Arrivals {
    fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            self.threads.push(Thread::greet(stream));
        }
    }

    #[track_caller]
    fn take(&mut self, words: &str) -> Thread {
        let prefix = format!("{words} ");
        wait_for(|| {
            self.accept();
            let index = self.threads.iter().position(|it| format!("{} ", it.greeting).starts_with(&prefix));
            index.map(|index| self.threads.remove(index)).ok_or(format!("no thread says {words:?}"))
        })
    }

    fn greetings(&mut self) -> Vec<String> {
        self.accept();
        self.threads.iter().map(|thread| thread.greeting.clone()).collect()
    }

    fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }
}

impl Drop for Arrivals {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let greetings = Vec::from_iter(self.threads.iter().map(|thread| &thread.greeting));
            println!("the driver's waiting threads are {greetings:?}, and it has logged:\n{}", self.log());
        }
    }
}

/// A driver that runs `obey`. It is killed when dropped.
pub(crate) struct Remote {
    pub(crate) program: Program,
    pub(crate) main: Thread,
    arrivals: Arrivals,
}

impl Remote {
    pub(crate) fn start(scene: &Scene) -> Remote {
        Remote::start_with(scene, |command| command)
    }

    pub(crate) fn start_with(scene: &Scene, configure: impl FnOnce(&mut Command) -> &mut Command) -> Remote {
        let address = free_address();
        let listener = TcpListener::bind(address).expect("the address is free");
        listener.set_nonblocking(true).expect("the socket is open");
        let dir = scratch();
        let mut arrivals = Arrivals { listener, threads: Vec::new(), log: dir.path().join("log"), dir };

        let mut command = scene.driver();
        command.args(["obey", &address.to_string()]);
        command.stderr(File::create(&arrivals.log).expect("the directory is writable"));
        // A killed driver cannot remove its temporary files.
        command.env("TMPDIR", arrivals.dir.path());
        configure(&mut command);
        let program = Program::start(command);

        let main = arrivals.take("main");
        Remote { program, main, arrivals }
    }

    /// Starts a driver with a worker that has four handlers and the default times.
    pub(crate) fn worker(scene: &Scene) -> Remote {
        let mut remote = Remote::start(scene);
        remote.main.run(&format!("work {} 4 0 0", scene.topic));
        remote
    }

    /// Waits for a thread whose greeting begins with these words.
    #[track_caller]
    pub(crate) fn next(&mut self, words: &str) -> Thread {
        self.arrivals.take(words)
    }

    #[track_caller]
    pub(crate) fn start_caller(&mut self) -> Thread {
        self.main.run("caller");
        self.next("caller")
    }

    /// Takes all threads that have connected so far.
    pub(crate) fn arrived(&mut self) -> Vec<Thread> {
        self.arrivals.accept();
        std::mem::take(&mut self.arrivals.threads)
    }

    /// Asserts that no handler has begun besides those that the scenario has taken.
    #[track_caller]
    pub(crate) fn assert_no_other_handler(&mut self) {
        assert_eq!(self.arrivals.greetings(), [""; 0], "these handlers should not run");
    }

    /// How many lines of the log have all of these parts.
    pub(crate) fn count_logged(&self, parts: &[&str]) -> usize {
        self.arrivals.log().lines().filter(|line| parts.iter().all(|part| line.contains(part))).count()
    }

    #[track_caller]
    pub(crate) fn wait_until_logged(&self, parts: &[&str], count: usize) {
        wait_for(|| require(self.count_logged(parts) >= count, format!("too few lines have {parts:?}")));
    }
}
