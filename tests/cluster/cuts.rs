//! A group goes on after `mqctl log repair` has cut off records that it had committed.

use mq_tests::process::Mqd;
use mq_tests::secured::{mqctl, stdout};
use mq_tests::segments::flip_bit;
use mq_wait::{require, wait_for};
use std::fs;

fn ok(mqd: &Mqd, line: &str) -> String {
    stdout(&mqctl(&format!("--brokers {} {line}", mqd.grpc)))
}

#[test]
fn a_group_reads_the_records_that_get_the_offsets_which_a_repair_has_cut_off() {
    let mut mqd = Mqd::fresh(&[]);
    ok(&mqd, "topic create t --partitions 1");
    ok(&mqd, "produce t kept");
    ok(&mqd, "produce t doomed");
    assert_eq!(ok(&mqd, "consume t -g g -n 2 --auto-ack"), "kept\ndoomed\n");
    assert!(mqd.terminate().success());

    flip_bit(mqd.data_dir(), "doomed").expect("records are stored as they are");
    let list = |path| fs::read_dir(path).expect("it exists");
    stdout(&mqctl(&format!("log repair {} --yes", mqd.data_dir().display())));
    assert_eq!(list(mqd.data_dir().join("cuts")).count(), 1);

    mqd.restart();
    ok(&mqd, "produce t first");
    ok(&mqd, "produce t second");
    let cuts = mqd.live_files("the broker deletes the note of a cut when it has reported it").join("cuts");
    wait_for(|| require(list(cuts.clone()).count() == 0, format!("the cut is not reported:\n{}", mqd.log())));
    assert_eq!(ok(&mqd, "consume t -g g -n 1"), "first\n");
    let health = ok(&mqd, "cluster health");
    assert!(health.contains("LOG_WAS_CUT") && health.contains("t/0 at offset 1"), "{health}");
}
