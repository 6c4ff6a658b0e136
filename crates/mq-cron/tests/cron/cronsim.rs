//! Compares random expressions with cronsim, a Python implementation of Debian's cron. `cases.py` generates the cases.

use std::{
    env,
    path::Path,
    process::{Command, Stdio},
};

use mq_cron::{Cron, CronError};

use crate::assert_ticks_ms;

const CASES_COUNT: usize = 10_000;

/// Runs Python in the directory of this file, and returns its output.
fn python(arguments: &[&str], packages: &Path) -> String {
    let mut command = Command::new("python3");
    command.arg("-B").args(arguments).env("PYTHONPATH", packages);
    command.env("PIP_TARGET", packages).env("PIP_ROOT_USER_ACTION", "ignore");
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cron"));

    let output = command.stderr(Stdio::inherit()).output().expect("python3 is installed");
    assert!(output.status.success(), "{command:?} has failed");
    String::from_utf8(output.stdout).expect("the output is text")
}

#[test]
#[ignore = "needs Python: cargo xtask ci"]
fn random_expressions_tick_as_in_cronsim() {
    let seed = env::var("MQ_SEED").unwrap_or_else(|_| "1".to_owned());
    println!("repeat with: MQ_SEED={seed} cargo xtask ci cronsim::");

    let packages = Path::new(env!("CARGO_TARGET_TMPDIR")).join("cronsim");
    python(&["-m", "pip", "install", "--quiet", "--upgrade", "-r", "requirements.txt"], &packages);
    let cases = python(&["cases.py", &seed, &CASES_COUNT.to_string()], &packages);
    assert_eq!(cases.lines().count(), CASES_COUNT);

    for case in cases.lines() {
        let columns: Vec<&str> = case.split('\t').collect();
        let [expression, zone, times @ ..] = &columns[..] else { panic!("too few columns: {case}") };
        let times: Vec<i64> = times.iter().map(|time| time.parse().unwrap()).collect();
        let (start_ms, ticks) = times.split_first().unwrap();

        if ticks.is_empty() {
            assert!(matches!(Cron::parse(expression, zone), Err(CronError::Expression(_))), "{case}");
        } else {
            assert_ticks_ms(expression, zone, *start_ms, ticks);
        }
    }
}
