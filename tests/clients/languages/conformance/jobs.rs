//! The control that a handler has over its running job, and what becomes of a job whose handler or broker hangs.

use super::now_ms;
use crate::remote::{Remote, Thread};
use crate::scene::Scene;
use mq_client::v1::RecordState;
use mq_wait::wait_for;
use rustix::process::Signal;

/// A handler learns that its job was lost or cancelled. The next delivery has a greater fencing token.
pub(crate) fn signals(scene: &mut Scene) {
    scene.create_topic(1);
    scene.append_values(["a"]);
    let mut remote = Remote::worker(scene);

    let mut stale = remote.next("job signals a 1");
    scene.release_locks();
    stale.assert_replies("signal", "lost");
    stale.assert_replies("extend 60000", "failed LOCK_LOST");

    let mut current = remote.next("job signals a 1");
    assert!(stale.fencing_token() < current.fencing_token(), "{}, {}", stale.greeting, current.greeting);
    stale.end_with("fail abandoned");
    current.run("extend 600000");

    scene.cancel(0);
    current.assert_replies("signal", "cancelled");
    current.end_with("fail abandoned");

    remote.main.run("stop");
    remote.program.assert_prints(&["ended signals"]);
    remote.assert_no_other_handler();
    assert_eq!(remote.count_logged(&["abandoned"]), 0, "a handler that obeys its signal has not failed");
}

/// A job that hangs in every attempt takes half of the handlers, each of which is told and is logged once. Meanwhile, a job
/// that was extended outlasts its hold time.
pub(crate) fn hold_time(scene: &mut Scene) {
    const OVERDUE: [&str; 2] = ["hold-time", "hold time"];
    scene.create_topic(1);
    scene.configure_queue(&[("attempts.max", "-1"), ("backoff.ms", "1"), ("backoff.max.ms", "1")]);
    scene.append_values(["hang"]);
    let mut remote = Remote::start(scene);
    remote.main.run("work hold-time 4 1000 0");
    let mut first = remote.next("job hold-time hang");

    let mut extended = scene.on_topic("extended", |scene| {
        scene.create_topic(1);
        scene.configure_queue(&[("backoff.ms", "300000")]);
        remote.main.run("work extended 4 8000 0");
        scene.append_values(["long"]);
        let mut extended = remote.next("job extended long");
        extended.run("extend 600000");
        scene.append_values(["clock"]);
        extended
    });
    let mut clock = remote.next("job extended clock");

    first.assert_replies("signal", "timed-out");
    let mut second = remote.next("job hold-time hang");
    second.assert_replies("signal", "timed-out");
    remote.wait_until_logged(&OVERDUE, 2);
    scene.wait_for_queue(|queue| queue.delivered_count >= 5);

    // This job began after the extended one, so the original hold time of that has passed too.
    clock.assert_replies("signal", "timed-out");
    scene.on_topic("extended", |scene| scene.cancel(0));
    extended.assert_replies("signal", "cancelled");

    remote.assert_no_other_handler();
    assert_eq!(remote.count_logged(&OVERDUE), 2);
    scene.append_values(["later"]);
    remote.next("job hold-time later").succeed();
}

/// A job that an operator has released, or that has failed, goes to the other worker, although its own has room.
pub(crate) fn elsewhere(scene: &mut Scene) {
    const ROUND_COUNT: usize = 12;
    /// The leader does not see a worker's room during the moment in which that renews its pull.
    const STAYS_MAX: usize = 3;
    scene.create_topic(1);
    scene.configure_queue(&[("attempts.max", "-1"), ("backoff.ms", "1"), ("backoff.max.ms", "1")]);
    scene.append_values(["a"]);
    let mut workers = [Remote::worker(scene), Remote::worker(scene)];
    let (mut holder, mut job) = next_job(&mut workers);

    for is_released in [true, false] {
        let mut holders = vec![holder];
        for _ in 0..ROUND_COUNT {
            // Workers take turns. After this job, it would be the holder's turn again.
            scene.append_values(["between"]);
            next_job(&mut workers).1.succeed();
            // Until that job's acknowledgement is stored, the operator would release it too.
            scene.wait_for_queue(|queue| {
                queue.locked_count == 1 && queue.consumers.iter().filter(|it| it.waiting).count() == 2
            });
            if is_released {
                scene.release_locks();
            }
            job.end_with("fail a planned failure");

            (holder, job) = next_job(&mut workers);
            holders.push(holder);
        }
        let stay_count = holders.windows(2).filter(|pair| pair[0] == pair[1]).count();
        assert!(stay_count <= STAYS_MAX, "released: {is_released}; the job's workers were {holders:?}");
    }
}

/// Waits for the next job, and returns it with the index of its worker.
fn next_job(workers: &mut [Remote]) -> (usize, Thread) {
    wait_for(|| {
        let mut jobs = workers.iter_mut().map(|worker| worker.arrived().pop()).enumerate();
        jobs.find_map(|(index, job)| Some((index, job?))).ok_or("no worker has the job".to_owned())
    })
}

/// Postponing uses no attempt, however often and for however long. A job that fails leaves its error on the dead letter.
pub(crate) fn postponing(scene: &mut Scene) {
    /// More milliseconds than 32 bits hold.
    const DELAY_MS: u128 = 60 * 24 * 3600 * 1000;
    scene.create_topic(1);
    scene.configure_queue(&[("attempts.max", "2"), ("backoff.ms", "1")]);
    scene.append_values(["patient", "broken"]);
    let mut remote = Remote::worker(scene);

    // If postponing raised the backoff, the retry after these would take minutes.
    for delay_ms in 0..20 {
        remote.next("job postpone patient 1").end_with(&format!("postpone {delay_ms}"));
    }
    remote.next("job postpone patient 1").end_with("fail a planned failure");
    let before_ms = now_ms();
    remote.next("job postpone patient 2").end_with(&format!("postpone {DELAY_MS}"));

    remote.next("job postpone broken 1").end_with("fail the first error");
    remote.next("job postpone broken 2").end_with(&format!("fail the last error {}", "é😀".repeat(200)));
    scene.wait_for_queue(|queue| queue.dead_count == 1 && queue.parked_count == 1);

    let [patient, broken] = &scene.unsettled()[..] else { panic!("two records are left") };
    assert_eq!((patient.state(), patient.failed_attempts), (RecordState::Parked, 1));
    let postponed_at_s = patient.due_at.expect("the record is parked").seconds as u128 - DELAY_MS / 1000;
    assert!((before_ms / 1000 - 1..=now_ms() / 1000 + 1).contains(&postponed_at_s), "{patient:?}");

    assert!(broken.death_reason.contains("the last error é😀"), "{broken:?}");
    assert!(broken.death_reason.ends_with(['é', '😀']), "{broken:?}");
    remote.assert_no_other_handler();
}

/// At a stop's deadline, a running job is signalled and handed back without using an attempt. Before that, it can finish.
pub(crate) fn stop_deadline(scene: &mut Scene) {
    for topic in ["deadline", "deadline-far"] {
        scene.on_topic(topic, |scene| {
            scene.create_topic(1);
            scene.configure_queue(&[("attempts.max", "1")]);
            scene.append_values(["a"]);
        });
    }
    let mut remote = Remote::start(scene);
    remote.main.run("work deadline 4 0 300");
    remote.main.run("work deadline-far 4 0 600000");
    let mut unfinished = remote.next("job deadline a 1");
    let finishing = remote.next("job deadline-far a 1");

    remote.main.run("stop");
    unfinished.assert_replies("signal", "stopping");
    remote.program.assert_prints(&["ended deadline"]);
    let left = Vec::from_iter(scene.unsettled().iter().map(|it| (it.state(), it.failed_attempts)));
    assert_eq!(left, [(RecordState::Ready, 0)]);

    finishing.succeed();
    remote.program.assert_prints(&["ended deadline-far"]);
    scene.on_topic("deadline-far", |scene| scene.wait_until_settled(1));
    remote.assert_no_other_handler();
}

/// A worker's broker freezes during a job. The worker resumes elsewhere before its session ends, and so keeps the lock.
pub(crate) fn silent_broker(scene: &mut Scene) {
    let leader = scene.create_topic(1);
    scene.append_values(["a"]);
    // The partition keeps its leader, because an election would give the worker more time.
    let mut endpoints = scene.endpoints.clone();
    let frozen = (leader + 1) % endpoints.len();
    endpoints.rotate_left(frozen);
    let mut remote = Remote::start_with(scene, |command| command.env("MQ_BROKERS", endpoints.join(",")));
    remote.main.run("work silent 4 0 0");
    let mut job = remote.next("job silent a 1");

    scene.cluster.process(frozen).signal(Signal::STOP);
    job.run("extend 600000");
    scene.cluster.process(frozen).signal(Signal::CONT);
    scene.cluster.wait_until_ready();

    job.run("extend 600000");
    job.succeed();
    scene.wait_until_settled(1);
    remote.assert_no_other_handler();
}
