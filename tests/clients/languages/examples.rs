//! The steps that run the programs of `proto/examples`, unchanged, as their users would meet trouble.

use crate::program::Program;
use crate::scene::Scene;
use mq_client::{ProducerRecord, v1};
use std::process::Command;

/// The topics and the groups that the examples name.
const TOPIC: &str = "hello";
const READERS: &str = "readers";
const WORKERS: &str = "workers";
const COPIES: &str = "copies";
const COPIERS: &str = "copiers";

fn command(scene: &Scene, example: &str) -> Command {
    let mut command = scene.language.example(example);
    command.env("MQ_BROKERS", scene.endpoints.join(","));
    command
}

fn start(scene: &Scene, example: &str) -> Program {
    Program::start(command(scene, example))
}

/// Without their topic, the examples end and name it. With it, they print an old record and that of the producer, and leave
/// nothing unfinished at SIGTERM.
pub(crate) fn examples(scene: &mut Scene) {
    for example in ["consumer", "worker", "reader", "copier", "producer"] {
        let errors = Program::failure(command(scene, example));
        assert!(errors.contains(TOPIC), "{errors}");
    }

    scene.replace_topic(TOPIC, 1);
    scene.append_values(["first words"]);
    let [consumer, worker, reader] = ["consumer", "worker", "reader"].map(|example| start(scene, example));
    for program in [&consumer, &worker, &reader] {
        program.assert_prints(&["0 first words"]);
    }
    assert_eq!(start(scene, "producer").finish(), ["stored at offset 1"]);
    for program in [&consumer, &worker, &reader] {
        program.assert_prints(&[&format!("1 from {}", scene.language.name)]);
    }

    assert!(consumer.terminate().is_empty() && worker.terminate().is_empty());
    scene.wait_for_named_group(READERS, |group| {
        group.members.is_empty() && group.partitions[0].committed_offset == 2
    });
    scene.wait_for_named_queue(WORKERS, |queue| queue.oldest_offset == 2);
}

/// The examples get a record of 12 MB, and go on when the broker that they have called is killed.
pub(crate) fn failover(scene: &mut Scene) {
    let large = "x".repeat(12_000_000);
    scene.remove_members(READERS);
    scene.replace_topic(TOPIC, 1);
    scene.append(0, ProducerRecord::value(large.clone()));

    let programs = ["consumer", "worker", "reader"].map(|example| start(scene, example));
    for program in &programs {
        assert!(program.next_line() == format!("0 {large}"), "the large record is printed");
    }
    scene.wait_for_named_group(READERS, |group| group.partitions.iter().all(|it| it.lag_records == 0));
    scene.wait_for_named_queue(WORKERS, |queue| queue.oldest_offset == 1);

    scene.cluster.kill(0);
    assert_eq!(start(scene, "producer").finish(), ["stored at offset 1"]);
    for program in &programs {
        program.assert_prints(&[&format!("1 from {}", scene.language.name)]);
    }

    scene.cluster.start(0);
    scene.cluster.wait_until_ready();
}

/// Two copiers copy 100,000 records. Each time that they have begun on a further part, one of them or a broker is killed.
/// Each record arrives once, and those of one key in their order.
pub(crate) fn copy(scene: &mut Scene) {
    const PART_COUNT: usize = 20_000;
    const KEYS_COUNT: usize = 50;
    /// The broker to kill; `None`: the older copier. The copiers call broker 0 first.
    const KILLS: [Option<usize>; 5] = [None, Some(1), None, Some(0), None];

    scene.replace_topic(COPIES, 2);
    scene.replace_topic(TOPIC, 4);
    let copied = |group: &v1::DescribeGroupResponse| -> usize {
        group.partitions.iter().map(|partition| partition.committed_offset.max(0) as usize).sum()
    };

    let mut copiers = vec![start(scene, "copier"), start(scene, "copier")];
    for (part, kill) in KILLS.into_iter().enumerate() {
        let numbers = part * PART_COUNT..(part + 1) * PART_COUNT;
        let record = |number: usize| {
            ProducerRecord::value(number.to_string()).with_key((number % KEYS_COUNT).to_string())
        };
        scene.append_all(numbers.clone().map(record));

        // After the last broker's death, the copiers are behind, and any progress will do.
        let before = copied(&scene.wait_for_named_group(COPIERS, |_| true)).min(numbers.start);
        scene.wait_for_named_group(COPIERS, |group| copied(group) > before);
        if let Some(broker) = kill {
            scene.cluster.kill(broker);
            scene.cluster.start(broker);
            scene.cluster.wait_until_ready();
        } else {
            copiers.remove(0);
            copiers.push(start(scene, "copier"));
        }
    }

    let count = KILLS.len() * PART_COUNT;
    scene.wait_for_named_group(COPIERS, |group| copied(group) == count);
    let mut next_numbers = Vec::from_iter(0..KEYS_COUNT);
    for number in scene.committed_values(COPIES, count) {
        let number: usize = number.parse().expect("it is a copy");
        assert_eq!(number, next_numbers[number % KEYS_COUNT]);
        next_numbers[number % KEYS_COUNT] += KEYS_COUNT;
    }
    assert_eq!(next_numbers, Vec::from_iter(count..count + KEYS_COUNT));
}
