//! The steps that run the programs of `proto/examples`, unchanged, as their users would meet trouble.
//!
//! An example's work is to print a record. So a test makes it slow by reading its output slowly: the records are large
//! enough to fill the pipe.

use crate::driver::Driver;
use crate::program::Program;
use mq_client::{ProducerRecord, v1};
use std::collections::BTreeSet;
use std::time::Duration;

/// The topic and the groups that the examples name.
const TOPIC: &str = "hello";
const READERS: &str = "readers";
const WORKERS: &str = "workers";
const COPIES: &str = "copies";
const COPIERS: &str = "copiers";

fn start(driver: &Driver, example: &str) -> Program {
    Program::start(driver.language.example(example, &driver.endpoints.join(",")))
}

/// Reads nothing for so long, which holds an example up in its work.
#[expect(clippy::disallowed_methods, reason = "the time stands for slow work, and no event is awaited")]
fn hold_up(time: Duration) {
    std::thread::sleep(time);
}

/// Without their topic, the examples end and name it.
pub(crate) fn typo(driver: &mut Driver) {
    for example in ["consumer", "worker", "reader", "copier", "producer"] {
        let errors = Program::failure(driver.language.example(example, &driver.endpoints[0]));
        assert!(errors.contains(TOPIC), "{errors}");
    }
}

/// A second consumer joins while the first is far behind. It gets a share, and no record is printed twice.
pub(crate) fn backlog(driver: &mut Driver) {
    const PARTITION_COUNT: i32 = 4;
    const RECORD_COUNT: usize = 2_000;
    driver.remove_members(READERS);
    driver.replace_topic(TOPIC, PARTITION_COUNT);
    driver.append_all((0..RECORD_COUNT).map(|number| ProducerRecord {
        partition: Some(number as i32 % PARTITION_COUNT),
        ..ProducerRecord::value(format!("{number:04096}"))
    }));

    let first = start(driver, "consumer");
    let mut printed = vec![first.next_line()];
    let second = start(driver, "consumer");
    let mut of_second = Vec::new();
    while of_second.is_empty() {
        assert!(printed.len() < RECORD_COUNT / 2, "the second consumer has got nothing");
        hold_up(Duration::from_millis(20));
        printed.extend(first.line_within(Duration::from_millis(20)));
        of_second.extend(second.line_within(Duration::ZERO));
    }

    printed.append(&mut of_second);
    driver.wait_for_group(READERS, |group| {
        printed.extend(first.lines_until_pause());
        printed.extend(second.lines_until_pause());
        group.partitions.iter().all(|partition| partition.lag_records == 0)
    });
    assert_eq!((printed.len(), BTreeSet::from_iter(&printed).len()), (RECORD_COUNT, RECORD_COUNT));
}

/// The worker's broker restarts during a job that outlasts a session's grace period. The job stays locked, and each job runs
/// once.
pub(crate) fn jobs(driver: &mut Driver) {
    const JOB_COUNT: i64 = 5;
    const BEYOND_GRACE_PERIOD: Duration = Duration::from_secs(12);
    driver.replace_topic(TOPIC, 1);
    for _ in 0..JOB_COUNT {
        driver.append(0, ProducerRecord::value("j".repeat(200_000)));
    }

    let worker = start(driver, "worker");
    let mut printed = vec![worker.next_line()];
    // The test's reader takes one more line, so it is the third job that blocks.
    driver.wait_until_settled(WORKERS, 2);
    hold_up(Duration::from_millis(500));
    driver.cluster.stop(0);
    driver.cluster.start_all();
    hold_up(BEYOND_GRACE_PERIOD);
    driver.wait_for_queue(WORKERS, |queue| queue.locked_count > 0);

    printed.extend((1..JOB_COUNT).map(|_| worker.next_line()));
    driver.wait_until_settled(WORKERS, JOB_COUNT);
    printed.extend(worker.lines_until_pause());

    let offsets = Vec::from_iter(printed.iter().map(|line| &line[..1]));
    assert_eq!(offsets, ["0", "1", "2", "3", "4"]);
}

/// The consumer and the worker get SIGTERM in the middle of their work, and their successors when they are idle. Each
/// record is printed once.
pub(crate) fn sigterm(driver: &mut Driver) {
    const RECORD_COUNT: usize = 40;
    driver.remove_members(READERS);
    driver.replace_topic(TOPIC, 1);
    // A job that is neither finished nor returned would not come again.
    driver.configure_queue(WORKERS, "attempts.max", "1");
    driver.append_all((0..RECORD_COUNT).map(|_| ProducerRecord::value("s".repeat(20_000))));

    let examples = ["consumer", "worker"];
    let busy = examples.map(|example| start(driver, example));
    let printed = busy.map(|program| [vec![program.next_line()], program.terminate()].concat());

    // The successors have a record to print even if the signal was noticed late.
    driver.append(0, ProducerRecord::value("last"));
    let successors = examples.map(|example| start(driver, example));
    for (mut printed, successor) in printed.into_iter().zip(successors) {
        while printed.len() <= RECORD_COUNT {
            printed.push(successor.next_line());
        }
        printed.extend(successor.terminate());
        let offsets = printed.iter().filter_map(|line| line.split_once(' ')?.0.parse::<usize>().ok());
        assert_eq!(Vec::from_iter(offsets), Vec::from_iter(0..=RECORD_COUNT));
    }

    driver.wait_for_group(READERS, |group| {
        group.members.is_empty() && group.partitions.iter().all(|partition| partition.lag_records == 0)
    });
    driver.wait_until_settled(WORKERS, RECORD_COUNT as i64 + 1);
}

/// The examples get a record of 12 MB, and go on when the broker that they have called is killed.
pub(crate) fn failover(driver: &mut Driver) {
    let large = "x".repeat(12_000_000);
    driver.remove_members(READERS);
    driver.replace_topic(TOPIC, 1);
    driver.append(0, ProducerRecord::value(large.clone()));

    let programs = ["consumer", "worker", "reader"].map(|example| start(driver, example));
    for program in &programs {
        assert!(program.next_line() == format!("0 {large}"), "the large record is printed");
    }
    driver.wait_for_group(READERS, |group| group.partitions.iter().all(|it| it.lag_records == 0));
    driver.wait_until_settled(WORKERS, 1);

    driver.cluster.kill(0);
    assert_eq!(start(driver, "producer").finish(), ["stored at offset 1"]);
    let mut from_offset = driver.language.example("reader", &driver.endpoints.join(","));
    from_offset.arg("1");
    for program in programs.iter().chain([&Program::start(from_offset)]) {
        program.assert_prints(&[&format!("1 from {}", driver.language.name)]);
    }

    driver.cluster.start(0);
    driver.cluster.wait_until_ready();
}

/// Two copiers copy 100,000 records. Each time that they have begun on a further part, one of them or a broker is killed.
/// Each record arrives once, and those of one key in their order.
pub(crate) fn copy(driver: &mut Driver) {
    const PART_COUNT: usize = 20_000;
    const KEYS_COUNT: usize = 50;
    /// The broker to kill; `None`: the older copier. The copiers call broker 0 first.
    const KILLS: [Option<usize>; 5] = [None, Some(1), None, Some(0), None];

    driver.topic = COPIES;
    driver.create_topic(2);
    driver.replace_topic(TOPIC, 4);
    let copied = |group: &v1::DescribeGroupResponse| -> usize {
        group.partitions.iter().map(|partition| partition.committed_offset.max(0) as usize).sum()
    };

    let mut copiers = vec![start(driver, "copier"), start(driver, "copier")];
    for (part, kill) in KILLS.into_iter().enumerate() {
        let numbers = part * PART_COUNT..(part + 1) * PART_COUNT;
        let record = |number: usize| {
            ProducerRecord::value(number.to_string()).with_key((number % KEYS_COUNT).to_string())
        };
        driver.append_all(numbers.clone().map(record));

        // After the last broker's death, the copiers are behind, and any progress will do.
        let before = copied(&driver.wait_for_group(COPIERS, |_| true)).min(numbers.start);
        driver.wait_for_group(COPIERS, |group| copied(group) > before);
        if let Some(broker) = kill {
            driver.cluster.kill(broker);
            driver.cluster.start(broker);
            driver.cluster.wait_until_ready();
        } else {
            copiers.remove(0);
            copiers.push(start(driver, "copier"));
        }
    }

    let count = KILLS.len() * PART_COUNT;
    driver.wait_for_group(COPIERS, |group| copied(group) == count);
    let mut next_numbers = Vec::from_iter(0..KEYS_COUNT);
    for number in driver.committed_values(COPIES, count) {
        let number: usize = number.parse().expect("it is a copy");
        assert_eq!(number, next_numbers[number % KEYS_COUNT]);
        next_numbers[number % KEYS_COUNT] += KEYS_COUNT;
    }
    assert_eq!(next_numbers, Vec::from_iter(count..count + KEYS_COUNT));
}
