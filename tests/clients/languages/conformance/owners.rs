//! One caller's trouble stays with that caller: which job waits for a send, and who is told of its failure.

use super::keys::StalledCalls;
use crate::remote::{Remote, Thread};
use crate::scene::Scene;

const REFUSED: &str = "failed INVALID_REQUEST";

/// A send that fails unobserved repeats the job or ends the consumer that has made it, and disturbs no other handler.
pub(crate) fn failed_sends(scene: &mut Scene) {
    const UNOBSERVED: [&str; 3] = ["forget", "success", "other"];
    scene.create_refusing_topic("owners-refusing");
    scene.on_topic("owners-log", |scene| {
        scene.create_topic(1);
        scene.append_values(["bystander", "careless"]);
    });
    scene.create_topic(1);
    scene.configure_queue(&[("backoff.ms", "1")]);
    scene.append_values(["bystander"]);

    let mut remote = Remote::worker(scene);
    remote.main.run("consume owners-log");
    let mut other_job = remote.next("job owners bystander 1");
    let other_record = remote.next("record owners-log bystander");
    let mut caller = remote.start_caller();
    caller.run("send owners-refusing x forget");

    for how in UNOBSERVED {
        scene.append_values([how]);
        let mut job = remote.next(&format!("job owners {how} 1"));
        job.run(&format!("send owners-refusing x {how}"));
        job.succeed();
        remote.next(&format!("job owners {how} 2")).succeed();
    }

    other_record.succeed();
    let mut record = remote.next("record owners-log careless");
    record.run("send owners-refusing x forget");
    record.succeed();
    let ended = remote.program.next_line();
    assert!(ended.starts_with("ended owners-log "), "{ended}");
    scene.on_topic("owners-log", |scene| scene.wait_until_committed(1));

    other_job.run("flush");
    other_job.succeed();
    scene.wait_until_settled(1 + UNOBSERVED.len() as i64);
    remote.assert_no_other_handler();

    // The handlers' failures have been reported through their jobs and the consumer, so only the caller's is left.
    caller.assert_replies("flush", REFUSED);
    remote.main.run("stop");
    remote.program.assert_prints(&["ended owners"]);
    remote.main.run("close");
}

/// A failure is reported to its sender exactly once: by the send, or else by `flush`, or else by `close`.
pub(crate) fn reports(scene: &mut Scene) {
    scene.create_refusing_topic("reports-refusing");
    scene.on_topic("reports-out", |scene| scene.create_topic(1));
    scene.create_topic(1);
    scene.append_values(["a"]);
    let mut remote = Remote::worker(scene);

    let mut job = remote.next("job reports a 1");
    assert_reported_once(&mut job);
    job.run("caller");
    let mut survivor = remote.next("caller");
    job.succeed();
    scene.wait_until_settled(1);
    remote.assert_no_other_handler();

    // A task that outlives its handler has no job to fail, and its failure must not vanish with that job.
    survivor.run("send reports-refusing x forget");
    survivor.assert_replies("flush", REFUSED);

    let mut unlucky = remote.start_caller();
    let mut lucky = remote.start_caller();
    assert_reported_once(&mut unlucky);
    unlucky.run("send reports-refusing x forget");
    // The records of a partition are settled in order, so the first failure is known after this one.
    lucky.assert_replies("send reports-refusing x wait", REFUSED);
    lucky.run("send reports-out x forget");
    let reply = lucky.ask("flush");
    // Node.js cannot tell another caller's send from one in a function that this caller has awaited.
    assert!(reply == "ok" || scene.language.name == "Node", "{reply}");
    unlucky.assert_replies("flush", REFUSED);
    lucky.run("flush");

    unlucky.run("send reports-refusing x forget");
    remote.main.run("stop");
    remote.program.assert_prints(&["ended reports"]);
    remote.main.assert_replies("close", REFUSED);
}

#[track_caller]
fn assert_reported_once(sender: &mut Thread) {
    for how in ["wait", "callback"] {
        sender.assert_replies(&format!("send reports-refusing x {how}"), REFUSED);
        sender.run("flush");
    }
    for how in ["forget", "success"] {
        sender.run(&format!("send reports-refusing x {how}"));
        sender.assert_replies("flush", REFUSED);
        sender.run("flush");
    }
}

/// Sends that wait for an unavailable partition delay the job that has made them, and no other job or commit. Neither
/// they nor keyed calls to that partition delay sends and keyed calls to a healthy one.
pub(crate) fn stalled_sends(scene: &mut Scene) {
    let holder = scene.on_topic("stalled-out", |scene| scene.create_topic_with(1, 1, &[]));
    scene.on_topic("stalled-healthy", |scene| scene.create_topic(1));
    scene.create_topic(1);
    scene.cluster.stop(holder);
    scene.append_values(["sender", "bystander"]);

    let mut remote = Remote::worker(scene);
    remote.start_caller().run("send stalled-out caller forget");
    let mut sender = remote.next("job stalled sender 1");
    sender.run("send stalled-out job forget");
    sender.succeed();

    let mut bystander = remote.next("job stalled bystander 1");
    bystander.run("flush");
    bystander.succeed();
    remote.main.run("consume stalled");
    remote.next("record stalled sender").succeed();
    remote.next("record stalled bystander").succeed();
    scene.wait_until_committed(2);
    scene.wait_for_queue(|queue| queue.locked_count == 1 && queue.oldest_offset == 0);
    let calls = StalledCalls::begin(&mut remote, "stalled-out", "stalled-healthy");

    scene.cluster.start_all();
    calls.finish();
    scene.wait_until_settled(2);
    let count = 2 + StalledCalls::COUNT;
    assert_eq!(scene.committed_values("stalled-out", count).len(), count);
    remote.assert_no_other_handler();
}
