//! Runs RocketMQ's clients and ZeroMQ's sockets against real brokers. README.md says what is checked.
//!
//! Since packages are installed, a language runs only if it is named: `cargo test -p mq-tests --test rocketmq python`, or
//! `all`. One whose toolchain is missing is skipped.

mod kills;
mod remoting;

use mq_tests::process::{self, Mqd, free_address};
use mq_tests::secured::{mqctl, stdout};
use mq_tests::toolchain::{run_to_success, shell, why_skipped};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use std::{fs, thread};

/// The secret of the access key `app`, and the password of its user.
const SECRET: &str = "only-for-tests";
/// The topics of the ports for ZeroMQ.
const SOCKET_TOPICS: [&str; 5] = ["python-jobs", "python-news", "mixed", "node-jobs", "node-news"];
const PROGRAM_SECONDS_MAX: u32 = 300;

struct Language {
    name: &'static str,
    probes: &'static [&'static str],
    installs: &'static [&'static str],
    /// Prints `expected.txt`.
    checks: &'static str,
    /// These need only succeed. `@TOPIC` is the address of a topic's port.
    others: &'static [&'static str],
}

const PYTHON: Language = Language {
    name: "python",
    probes: &["python3 -c 'import pip, sys; assert sys.version_info >= (3, 11)'"],
    installs: &[
        "python3 -m venv --without-pip .venv",
        "python3 -m pip --python .venv install --no-compile --no-deps -r requirements.txt",
    ],
    checks: ".venv/bin/python checks.py",
    others: &[
        ".venv/bin/python descriptors.py ../descriptors.bin",
        ".venv/bin/python sockets.py @python-jobs @python-news @mixed $KAFKA",
    ],
};
const NODE: Language = Language {
    name: "node",
    probes: &["npm --version"],
    installs: &["npm ci --ignore-scripts --no-audit"],
    checks: "node checks.mjs",
    others: &["node sockets.mjs @node-jobs @node-news"],
};
const JAVA: Language = Language {
    name: "java",
    probes: &["javac --version", "mvn --version"],
    installs: &[
        "mvn --quiet dependency:copy-dependencies",
        "javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -proc:none -cp 'target/dependency/*' -d target Checks.java",
    ],
    checks: "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Duser.home=. -cp 'target:target/dependency/*' Checks",
    others: &[],
};

fn work_dir() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("rocketmq")
}

impl Language {
    fn command(&self, line: &str) -> Command {
        let mut command = shell(line);
        command.current_dir(work_dir().join(self.name));
        command
    }

    /// The clients write logs into their home directory.
    fn program(&self, line: &str) -> Command {
        let mut command = self.command(&format!("timeout --signal KILL {PROGRAM_SECONDS_MAX} {line}"));
        command.env("HOME", work_dir());
        command
    }

    fn install(&self) {
        fs::create_dir_all(work_dir().join(self.name)).expect("the target directory is writable");
        run_to_success(self.command(&format!(
            "cp -R '{}/clients/rocketmq/{}/.' .",
            env!("CARGO_MANIFEST_DIR"),
            self.name
        )));
        self.installs.iter().for_each(|line| run_to_success(self.command(line)));
    }
}

fn main() {
    let is_named = |name| std::env::args().skip(1).any(|word| word == "all" || word == name);
    let can_run =
        |it: &Language| why_skipped(it.probes).inspect(|why| println!("{}: {why}", it.name)).is_none();
    let languages =
        Vec::from_iter([PYTHON, NODE, JAVA].into_iter().filter(|it| is_named(it.name) && can_run(it)));
    if is_named("remoting") {
        remoting::run();
    }
    if languages.is_empty() {
        return eprintln!("to run RocketMQ's clients for gRPC, name their languages, or `all`");
    }
    thread::scope(|scope| {
        languages
            .iter()
            .for_each(|it| drop(scope.spawn(|| timed(&format!("installing {}", it.name), || it.install()))));
    });
    fs::write(work_dir().join("descriptors.bin"), mq_rocketmq::DESCRIPTORS)
        .expect("the target directory is writable");
    run_programs(&languages);
    if languages[0].name == PYTHON.name {
        timed("kills", || kills::run(PYTHON.program(".venv/bin/python kills.py")));
    }
}

fn timed(what: &str, work: impl FnOnce()) {
    let begun = Instant::now();
    work();
    println!("ok {:>5.1} s  {what}", begun.elapsed().as_secs_f64());
}

/// Enforces rules on a new broker, whose administrator `app` has a password and an access key.
fn enforce_rules(mqd: &Mqd, dir: &Path) {
    let run = |line: &str| stdout(&mqctl(&format!("{} {line}", mqd.local_option())));
    stdout(&mqctl(&format!("--brokers {} healthcheck --timeout 1m", mqd.grpc)));
    let secret = dir.join("secret");
    fs::write(&secret, SECRET).expect("the directory is writable");
    run(&format!("user create app --role admin --new-password-file {}", secret.display()));
    run(&format!("key create app --id app --secret-file {}", secret.display()));
}

/// Runs all programs side by side, against a broker that has no certificates and enforces rules.
fn run_programs(languages: &[Language]) {
    let (dir, [kafka, rocketmq]) = (process::scratch(), std::array::from_fn(|_| free_address()));
    let ports = SOCKET_TOPICS.map(|topic| (topic, free_address()));
    let mut mqd = Mqd::fresh(&[
        ("MQ__KAFKA__LISTEN", &kafka.to_string()),
        ("MQ__ROCKETMQ__LISTEN", &rocketmq.to_string()),
        ("MQ__ZEROMQ__LISTEN", &ports.map(|(topic, address)| format!("{address}={topic}")).join(",")),
    ]);
    let run = |line: &str| stdout(&mqctl(&format!("{} {line}", mqd.local_option())));
    enforce_rules(&mqd, dir.path());
    let program = |language: &Language, line: &str| {
        let fill_in = |line: String, (topic, address): &(&str, std::net::SocketAddr)| {
            line.replace(&format!("@{topic}"), &address.to_string())
        };
        let mut program = language.program(&ports.iter().fold(line.to_owned(), fill_in));
        program
            .envs([("ROCKETMQ", rocketmq.to_string()), ("KAFKA", kafka.to_string())])
            .envs([("KEY", "app"), ("SECRET", SECRET)]);
        program
    };
    thread::scope(|scope| {
        for language @ Language { name, checks, others, .. } in languages {
            run(&format!("topic create {name}-dead"));
            run(&format!("queue alter {name}-dead {name}-dead --set attempts.max=2"));
            let printed = || stdout(&program(language, checks).output().expect("there is a shell"));
            scope.spawn(move || {
                timed(checks, || assert_eq!(printed(), include_str!("expected.txt"), "{name}"));
            });
            others.iter().for_each(|line| {
                drop(scope.spawn(|| timed(line, || run_to_success(program(language, line)))));
            });
        }
    });
    if languages[0].name == PYTHON.name {
        let queue: serde_json::Value =
            serde_json::from_str(&run("queue describe mixed billing -o json")).expect("it is JSON");
        assert_eq!(
            queue["partitions"][0]["oldest_offset"], 1,
            "RocketMQ's consumer has settled the record: {queue}"
        );
    }
    assert!(mqd.is_running(), "{}", mqd.log());
}
