//! The scenarios that every client library must pass. `docs/use/client-contract.md` has the rules that they check, and
//! `drivers/README.md` says what the programs do and print.

pub(crate) mod calls;
pub(crate) mod faults;
pub(crate) mod handlers;
pub(crate) mod hosts;
pub(crate) mod jobs;
pub(crate) mod keys;
pub(crate) mod links;
mod load;
pub(crate) mod logins;
pub(crate) mod named_jobs;
pub(crate) mod outages;
pub(crate) mod owners;
pub(crate) mod poison;
pub(crate) mod schedules;
pub(crate) mod shop;

use crate::program::Program;
use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

/// Lets time pass in which something must not happen, or in which a deadline runs out.
#[expect(clippy::disallowed_methods, reason = "no event is awaited")]
pub(crate) fn let_pass(time: Duration) {
    std::thread::sleep(time);
}

fn now_ms() -> u128 {
    UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis()
}

/// The number at the beginning of a consumer's or worker's line.
fn number_of(line: &str) -> Option<usize> {
    line.split(' ').next()?.parse().ok()
}

/// Reads lines of these programs until `printed` has each number below `count`.
#[track_caller]
fn collect_numbers(programs: &[&Program], printed: &mut Vec<String>, count: usize) {
    mq_wait::wait_for(|| {
        printed.extend(programs.iter().flat_map(|program| program.printed()));
        let seen = BTreeSet::from_iter(printed.iter().filter_map(|line| number_of(line)));
        let missing = Vec::from_iter((0..count).filter(|number| !seen.contains(number)).take(10));
        let errors = Vec::from_iter(printed.iter().filter(|line| line.starts_with("error")));
        assert!(errors.is_empty(), "{errors:?}");
        mq_wait::require(missing.is_empty(), format!("{missing:?} and perhaps more are missing"))
    });
}

/// Asserts that no value was printed twice, and that no job has used up an attempt.
#[track_caller]
fn assert_each_once(printed: &[String]) {
    let mut seen = BTreeSet::new();
    for line in printed {
        let (value, attempt) = line.split_once(' ').unwrap_or((line, "1"));
        assert!(seen.insert(value) && attempt == "1", "the line {line:?} is a repeat");
    }
}
