//! The handlers of consumers and workers: their outcomes, results, shutdown, and slowness.

use super::{assert_each_once, collect_numbers, let_pass};
use crate::program::Program;
use crate::scene::Scene;
use mq_client::{ProducerRecord, v1};
use std::time::Duration;

const KINDS: [&str; 2] = ["consume", "work"];

fn append_numbers(scene: &Scene, count: usize, partition_count: i32) {
    scene.append_all((0..count).map(|number| ProducerRecord {
        partition: Some(number as i32 % partition_count),
        ..ProducerRecord::value(number.to_string())
    }));
}

pub(crate) fn outcomes(scene: &mut Scene) {
    scene.create_topic(1);
    scene.configure_queue(&[("backoff.max.ms", "1000")]);
    scene.append_values(["reject", "fail", "later", "good"]);

    let worker = scene.spawn("work", &["0"]);
    let mut printed = [(); 3].map(|()| worker.next_line());
    printed.sort();
    assert_eq!(printed, ["fail 2", "good 1", "later 2"]);
    assert!(worker.terminate().is_empty());

    let left =
        Vec::from_iter(scene.unsettled().into_iter().map(|it| (it.offset, it.state(), it.death_reason)));
    assert_eq!(left, [(0, v1::RecordState::Dead, "no use".to_owned())]);
}

/// Received records are sent again as they are. While their copies cannot be stored, nothing is committed or accepted.
pub(crate) fn forward(scene: &mut Scene) {
    let holder = scene.on_topic("forward-out", |scene| scene.create_topic_with(1, 1, &[]));
    scene.create_topic(1);
    let programs = KINDS.map(|kind| scene.spawn(kind, &["0", "forward-out"]));
    scene.append_values(["first"]);
    scene.wait_until_committed(1);
    scene.wait_until_settled(1);

    scene.cluster.stop(holder);
    let headers =
        [Some("1".into()), None, Some("".into())].map(|value| v1::Header { key: "h".into(), value }).into();
    let keyed = ProducerRecord::value(vec![0, 255]).with_key("a");
    scene.append_all([
        ProducerRecord { headers, timestamp_ms: Some(1_234_567_890_123), ..keyed },
        ProducerRecord::value(""),
        ProducerRecord::default().with_key(""),
    ]);
    for program in &programs {
        program.next_line();
        program.next_line();
    }
    let_pass(Duration::from_secs(3));
    scene.wait_until_committed(1);
    assert_eq!(scene.unsettled().len(), 3);

    scene.cluster.start_all();
    scene.wait_until_committed(4);
    scene.wait_until_settled(4);
    let contents = |records: Vec<v1::Record>| {
        let mut shown =
            Vec::from_iter(records.into_iter().map(|it| format!("{:?}", v1::Record { offset: 0, ..it })));
        shown.sort();
        shown
    };
    let copies = scene.on_topic("forward-out", |scene| scene.records(0));
    assert_eq!(contents(copies), contents([scene.records(0), scene.records(0)].concat()));
}

/// A handler's send fails, and the program never looks at the result. Its input must not count as processed.
pub(crate) fn lost_send(scene: &mut Scene) {
    scene.create_refusing_topic("lost-send-out");
    scene.create_topic(1);
    scene.configure_queue(&[("attempts.max", "1")]);
    scene.append_values(["a"]);

    let [consumer, _worker] = KINDS.map(|kind| scene.spawn(kind, &["0", "lost-send-out"]));
    assert_eq!(consumer.finish(), ["a", "error INVALID_REQUEST"]);
    scene.wait_until_committed(0);
    scene.wait_for_queue(|queue| queue.dead_count == 1);
}

/// The consumer and the worker get SIGTERM in the middle of their work, and their successors when they are idle.
pub(crate) fn sigterm(scene: &mut Scene) {
    const COUNT: usize = 60;
    scene.create_topic(1);
    // A job that is neither finished nor returned would not come again.
    scene.configure_queue(&[("attempts.max", "1")]);
    append_numbers(scene, COUNT, 1);

    for kind in KINDS {
        let busy = scene.spawn(kind, &["300"]);
        let mut printed = [vec![busy.next_line()], busy.terminate()].concat();
        assert!(printed.len() < COUNT, "{kind} has not stopped");

        let successor = scene.spawn(kind, &["0"]);
        collect_numbers(&[&successor], &mut printed, COUNT);
        printed.extend(successor.terminate());
        assert_each_once(&printed);
    }
    assert!(scene.wait_until_committed(COUNT as i64).members.is_empty());
    assert!(scene.unsettled().is_empty());
}

/// A second consumer and a second worker join while the first ones are far behind. They get a share, and repeat nothing.
pub(crate) fn scale_out(scene: &mut Scene) {
    const COUNT: usize = 400;
    scene.create_topic(4);
    append_numbers(scene, COUNT, 4);

    let slow = KINDS.map(|kind| scene.spawn(kind, &["500"]));
    let first_lines = slow.each_ref().map(Program::next_line);
    let fast = KINDS.map(|kind| scene.spawn(kind, &["0"]));
    for ((slow, fast), first_line) in slow.into_iter().zip(&fast).zip(first_lines) {
        let mut printed = vec![first_line, fast.next_line()];
        printed.extend(slow.terminate());
        collect_numbers(&[fast], &mut printed, COUNT);
        assert_each_once(&printed);
    }
}

/// The records of a handler that never returns go to another consumer or worker, which the first does not disturb again.
pub(crate) fn hung(scene: &mut Scene) {
    const COUNT: usize = 20;
    let start_hung = |scene: &Scene, kind| {
        let mut command = scene.command(kind, &["0"]);
        command.env("HANG", "1").env("PATIENCE_MS", "3000");
        Program::start(command)
    };
    let owner_of = |group: &v1::DescribeGroupResponse, partition: usize| {
        group.partitions.get(partition).map(|it| it.member_id.clone()).unwrap_or_default()
    };

    // A member is removed only while another one waits for the partition of its record. So the records go to the partition
    // that a second member has been seen to get.
    scene.create_topic(2);
    let consumer = start_hung(scene, "consume");
    // Members that join before the first assignment would get their partitions by the order of their random ids.
    let is_assigned = |group: &_| (0..2).all(|it| !owner_of(group, it).is_empty());
    let first = scene.wait_for_group(is_assigned).members.remove(0).member_id;
    let probe = scene.spawn("consume", &["0"]);
    let is_shared = |group: &_| is_assigned(group) && owner_of(group, 0) != owner_of(group, 1);
    let contested = i32::from(owner_of(&scene.wait_for_group(is_shared), 0) == first);
    assert!(probe.terminate().is_empty());

    let record = |number: usize| ProducerRecord {
        partition: Some(contested),
        ..ProducerRecord::value(number.to_string())
    };
    scene.append_all((0..COUNT).map(record));
    let worker = start_hung(scene, "work");
    consumer.assert_prints(&["hanging"]);
    worker.assert_prints(&["hanging"]);

    let healthy = KINDS.map(|kind| scene.spawn(kind, &["0"]));
    for program in &healthy {
        collect_numbers(&[program], &mut Vec::new(), COUNT);
    }
    let_pass(Duration::from_secs(2));
    assert_eq!(scene.wait_until_committed(COUNT as i64).members.len(), 1);
}
