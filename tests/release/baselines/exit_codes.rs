//! The exit codes of both programs, from real runs. `json` checks those that need a broker or a data directory.

use std::process::{Command, Stdio};

use mq_tests::process::{free_address, program};

use super::baseline::Baseline;

/// `NOWHERE` is an address at which nobody listens.
const LINES: [&str; 10] = [
    "mqctl version",
    "mqctl no-such-command",
    "mqctl topic list --brokers NOWHERE",
    "mqctl topic list --brokers NOWHERE -X no.such.setting=1",
    "mqctl healthcheck --brokers NOWHERE",
    "mqd --version",
    "mqd --no-such-flag",
    "mqd --check-config",
    "mqd --check-config --broker-id 0",
    "mqd --print-config",
];

#[test]
fn the_exit_codes_keep_their_baseline() {
    let nowhere = free_address().to_string();
    let facts = LINES.map(|line| {
        let (name, words) = line.split_once(' ').expect("a program and its arguments");
        let words = words.replace("NOWHERE", &nowhere);
        let ran =
            Command::new(program(name)).env_clear().args(words.split(' ')).stdin(Stdio::null()).output();
        format!("{line}: {}", ran.expect("the program starts").status.code().expect("no signal has ended it"))
    });
    Baseline::named("exit-codes").check(&facts.into());
}
