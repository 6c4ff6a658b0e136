//! Records that a consumer cannot process, and results that are too large for one call.

use crate::remote::Remote;
use crate::scene::Scene;
use mq_client::{ProducerRecord, v1};

/// A handler's error names its record. An error handler can retry, skip or dead-letter the record instead.
pub(crate) fn consumer_errors(scene: &mut Scene) {
    scene.create_refusing_topic("poison-refusing");
    scene.on_topic("poison-dead", |scene| scene.create_topic(1));
    scene.create_topic(3);
    let own_header = v1::Header { key: "h".into(), value: Some("1".into()) };
    scene.append_all(["good", "skipped", "dead", "last"].map(|value| ProducerRecord {
        partition: Some(2),
        headers: vec![own_header.clone()],
        ..ProducerRecord::value(value)
    }));
    let mut remote = Remote::start(scene);

    remote.main.run("consume poison");
    remote.next("record poison good").succeed();
    remote.next("record poison skipped").end_with("fail no use");
    assert_ends_at(&remote, 1);
    scene.wait_until_committed(1);

    remote.main.run("consume poison ask");
    fail(&mut remote, "skipped", 1, "retry 10");
    fail(&mut remote, "skipped", 2, "skip");
    fail(&mut remote, "dead", 1, "dead poison-dead");
    fail(&mut remote, "last", 1, "stop");
    assert_ends_at(&remote, 3);
    scene.wait_until_committed(3);
    assert_dead_letter(&scene.on_topic("poison-dead", |scene| scene.records(0)));

    // Neither a dead letter that cannot be stored nor a shutdown during the delay may commit the record.
    remote.main.run("consume poison ask");
    fail(&mut remote, "last", 1, "dead poison-refusing");
    let ended = remote.program.next_line();
    assert!(ended.starts_with("ended poison "), "{ended}");

    remote.main.run("consume poison ask");
    fail(&mut remote, "last", 1, "retry 600000");
    remote.main.run("stop");
    remote.program.assert_prints(&["ended poison"]);
    scene.wait_until_committed(3);
    remote.assert_no_other_handler();
}

/// Fails the next record, and gives the error handler's decision.
#[track_caller]
fn fail(remote: &mut Remote, value: &str, failure_count: usize, decision: &str) {
    remote.next(&format!("record poison {value}")).end_with("fail no use");

    let failure = remote.next(&format!("failure poison {value} {failure_count}"));
    assert!(failure.greeting.contains("no use"), "{}", failure.greeting);
    failure.end_with(decision);
}

#[track_caller]
fn assert_ends_at(remote: &Remote, offset: i64) {
    let ended = remote.program.next_line();
    let text = ended.strip_prefix(&format!("ended poison 2 {offset} ")).unwrap_or_default();
    let parts = ["poison", "2", &offset.to_string(), "no use"];
    assert!(parts.iter().all(|part| text.contains(part)), "{ended}");
}

#[track_caller]
fn assert_dead_letter(records: &[v1::Record]) {
    let [letter] = records else { panic!("the dead letters are {records:?}") };
    assert_eq!(letter.value(), b"dead");

    let shown = |header: &v1::Header| format!("{}={}", header.key, String::from_utf8_lossy(header.value()));
    let mut headers = Vec::from_iter(letter.headers.iter().map(shown));
    headers.sort();
    let reason = headers.pop().unwrap_or_default();
    assert!(reason.starts_with("mq-dead-reason=") && reason.contains("no use"), "{reason}");
    assert_eq!(
        headers,
        ["h=1", "mq-dead-cause=rejected", "mq-dead-group=poison", "mq-dead-origin=poison/2@2"]
    );
}

/// Batches grow while the results are small. When the results of a batch exceed an atomic call, `process` shrinks it.
pub(crate) fn large_results(scene: &mut Scene) {
    // An atomic call has at most 16 batches for a partition, and two of the large results do not fit into one batch.
    scene.on_topic("large-out", |scene| scene.create_topic_with(1, 0, &[("max.message.bytes", "4096")]));
    scene.create_topic(1);
    let sizes = [vec![1; 150], Vec::from_iter(3_000..3_060)].concat();
    scene.append_all(sizes.iter().map(|size: &usize| ProducerRecord::value(size.to_string())));

    let mut remote = Remote::start(scene);
    remote.main.run("process large large-out");
    // Batches stay small on a slow machine, so the deadline applies to each commit and not to all of them.
    let mut committed = 0;
    while committed < sizes.len() as i64 {
        let group = scene.wait_for_group(|group| {
            assert_eq!(remote.program.printed().next(), None);
            group.partitions.iter().any(|it| it.committed_offset > committed)
        });
        committed = group.partitions[0].committed_offset;
    }

    let results = scene.committed_values("large-out", sizes.len());
    assert_eq!(Vec::from_iter(results.iter().map(String::len)), sizes);
}
