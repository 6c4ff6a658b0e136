//! Setting a cluster up from its configuration and from state files.

mod apply;
mod changes;
mod complete_entries;
mod first_start;
mod replaced_service;
mod restarts;
mod round_trip;
mod schedules;

use mq_tests::process::{Mqd, program};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

const PASSWORD: &str = "correct horse";

/// Runs `mqctl` with these arguments, and with [`PASSWORD`] in the variable `SECRET`.
fn run<'a>(arguments: impl IntoIterator<Item = &'a str>, password: &str) -> Output {
    let mut command = Command::new(program("mqctl"));
    command.args(arguments).env_clear().env("SECRET", PASSWORD).stdin(Stdio::null());
    command.envs((!password.is_empty()).then_some(("MQ_PASSWORD", password)));
    command.output().expect("mqctl starts")
}

/// The exit code of a command through the local socket, and all that it has printed.
fn try_local(mqd: &Mqd, line: &str) -> (i32, String) {
    let data_dir = mqd.live_files("mqctl uses the socket").to_str().expect("the path is text");
    let ran = run(["--local", data_dir].into_iter().chain(line.split(' ')), "");
    (
        ran.status.code().expect("it has exited"),
        String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned(),
    )
}

#[track_caller]
fn local(mqd: &Mqd, line: &str) -> String {
    let (code, printed) = try_local(mqd, line);
    assert_eq!(code, 0, "{line}: {printed}");
    printed
}

/// Whether a client with this login can list topics.
fn has_access(mqd: &Mqd, user: &str, password: &str) -> bool {
    run(["--brokers", &mqd.grpc.to_string(), "--user", user, "topic", "list"], password).status.success()
}

fn write(directory: &Path, name: &str, contents: impl AsRef<[u8]>) -> PathBuf {
    std::fs::write(directory.join(name), contents).expect("the scratch directory is writable");
    directory.join(name)
}

/// A file with an item of each kind.
const STATE: &str = r#"
[[topics]]
name = "orders"
partitions = 2
configs = { retention.ms = "30d", "max.message.bytes" = 2000 }

[[topics]]
name = "orders.dead"

[[queues]]
topic = "orders"
group = "mailers"
configs = { attempts.max = 3, dead.letter.topic = "orders.dead" }

[[roles]]
name = "shop"

[[users]]
name = "root"
password_env = "SECRET"
roles = ["admin", "shop"]

[[users]]
name = "billing"
password_env = "SECRET"
roles = ["shop"]
quota = { bytes_in = "1MiB" }

[[acls]]
principal = "role:shop"
resource = "topic:orders*"
allow = ["read", "write"]

[[acls]]
principal = "billing"
resource = "topic:orders.dead"
deny = ["write"]
"#;
