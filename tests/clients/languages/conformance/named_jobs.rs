//! Jobs with an ID: uniqueness, statuses and results, waits, and who may see them.

use super::{logins, now_ms};
use crate::remote::{Remote, Thread};
use crate::scene::Scene;
use mq_tests::process::scratch;
use mq_tests::secured::Secured;
use mq_wait::{require, wait_for};

const HOUR_MS: u128 = 3_600_000;
const RESULT_BYTES_MAX: usize = 65_536;

/// A driver's `STATUS`.
#[derive(Debug)]
struct Status {
    state: String,
    offset: i64,
    attempt: i32,
    worker: String,
    progress: String,
    due_ms: u128,
    result: String,
    error: String,
}

#[track_caller]
fn parse_status(reply: &str) -> Status {
    let parse = || {
        let mut fields = reply.splitn(8, '|').map(str::to_owned);
        Some(Status {
            state: fields.next()?,
            offset: fields.next()?.parse().ok()?,
            attempt: fields.next()?.parse().ok()?,
            worker: fields.next()?,
            progress: fields.next()?,
            due_ms: fields.next()?.parse().ok()?,
            result: fields.next()?,
            error: fields.next()?,
        })
    };
    parse().unwrap_or_else(|| panic!("{reply:?} is not a status"))
}

/// `expected` is a state, which may follow `failed JOB_FAILED`.
#[track_caller]
fn assert_state(reply: &str, expected: &str) -> Status {
    assert!(reply.starts_with(&format!("{expected}|")), "the reply is {reply:?} instead of {expected}");
    parse_status(reply.trim_start_matches("failed JOB_FAILED "))
}

/// Takes the step `status` until its reply meets the condition.
#[track_caller]
fn wait_for_status(thread: &mut Thread, job: &str, condition: impl Fn(&Status) -> bool) -> Status {
    wait_for(|| {
        let status = parse_status(&thread.ask(&format!("status {job}")));
        require(condition(&status), format!("the status is {status:?}")).map(|()| status)
    })
}

/// Enqueues a job that must be new. Returns the reply that a duplicate of it gets.
#[track_caller]
fn enqueue(thread: &mut Thread, arguments: &str) -> String {
    let reply = thread.ask(&format!("enqueue {arguments}"));
    let position = reply.strip_suffix(" false").unwrap_or_else(|| panic!("{arguments}: {reply}"));
    format!("{position} true")
}

/// Returns a caller whose wait for an unfinished job has reached the broker.
#[track_caller]
fn begin_wait(remote: &mut Remote, topic: &str, job: &str) -> Thread {
    let mut caller = remote.start_caller();
    caller.begin(&format!("wait {topic} {job} 60000"));

    // The first of these gives the caller time to send its wait, and the second follows that on the shared stream.
    remote.main.assert_replies(&format!("wait {topic} {job} 300"), "failed TIMEOUT");
    assert_state(&remote.main.ask(&format!("wait {topic} missing 60000")), "UNKNOWN");
    caller
}

fn create_queue(scene: &mut Scene, partition_count: i32) -> usize {
    let leader = scene.create_topic(partition_count);
    scene.configure_queue(&[("attempts.max", "2"), ("backoff.ms", "1")]);
    leader
}

/// An ID has one unfinished job, which can be replaced, rescheduled and cancelled.
pub(crate) fn ids(scene: &mut Scene) {
    create_queue(scene, 3);
    let mut remote = Remote::start(scene);
    check_concurrent_duplicates(&mut remote);
    check_pending_job(&mut remote.main);

    remote.main.run("work job-ids 4 0 0");
    let mut running = remote.next("job job-ids replacement 1");
    running.assert_replies("id", "a");
    assert!(remote.main.ask("enqueue job-ids a duplicate 0").ends_with(" true"));
    remote.main.assert_replies("reschedule job-ids a 0", "failed JOB_NOT_PENDING");

    enqueue(&mut remote.main, "job-ids a successor 0 replace");
    remote.main.assert_replies("wait job-ids ^ 300", "failed TIMEOUT");
    assert_state(&remote.main.ask("status job-ids a"), "WAITING");
    remote.assert_no_other_handler();
    running.end_with("return old 1");
    remote.next("job job-ids successor 1").end_with("return new 1");
    remote.main.assert_replies("result job-ids ^ 60000", "=new");
    remote.main.assert_replies("cancel job-ids a", "false");

    enqueue(&mut remote.main, "job-ids a again 0");
    let mut running = remote.next("job job-ids again 1");
    remote.main.assert_replies("cancel job-ids a", "true");
    running.assert_replies("signal", "cancelled");
    running.end_with("return ignored 1");
    remote.main.run("stop");
    remote.program.assert_prints(&["ended job-ids"]);
    assert_state(&remote.main.ask("result job-ids a 60000"), "failed JOB_FAILED CANCELLED");
    remote.assert_no_other_handler();
}

/// These jobs can share requests, also with one that the broker refuses.
fn check_concurrent_duplicates(remote: &mut Remote) {
    let too_long = "x".repeat(256);
    let ids = ["b", "c", "b", &too_long, "c", "b"];
    let mut callers = ids.map(|_| remote.start_caller());
    for (caller, id) in callers.iter_mut().zip(ids) {
        caller.begin(&format!("enqueue job-ids {id} later {HOUR_MS}"));
    }
    let replies = callers.each_mut().map(Thread::reply);

    assert_eq!(replies[3], "failed INVALID_REQUEST");
    for id in ["b", "c"] {
        let duplicate = remote.main.ask(&format!("enqueue job-ids {id} now 0"));
        let own = replies.iter().zip(ids).filter(|(_, other)| *other == id).map(|(reply, _)| reply);
        let new = Vec::from_iter(own.filter(|reply| **reply != duplicate));
        assert_eq!(new, [&duplicate.replace("true", "false")], "{replies:?}");
    }
}

/// Leaves the job `a` due, with the value `replacement`.
fn check_pending_job(main: &mut Thread) {
    assert_eq!(assert_state(&main.ask("status job-ids a"), "UNKNOWN").offset, -1);
    main.assert_replies("cancel job-ids a", "false");
    main.assert_replies("reschedule job-ids a 0", "failed JOB_NOT_PENDING");
    main.assert_replies("enqueue job-ids - nameless 0 replace", "failed INVALID_REQUEST");

    let first = enqueue(main, &format!("job-ids a first {HOUR_MS}"));
    main.assert_replies("enqueue job-ids a duplicate 0", &first);
    let replacement = enqueue(main, &format!("job-ids a replacement {HOUR_MS} replace"));
    assert_ne!(replacement, first);
    main.assert_replies("enqueue job-ids a duplicate 0", &replacement);

    // More milliseconds than 32 bits hold.
    let delay_ms = 60 * 24 * HOUR_MS;
    let before_ms = now_ms();
    main.run(&format!("reschedule job-ids a {delay_ms}"));
    let delayed = assert_state(&main.ask("status job-ids a"), "DELAYED");
    assert!((before_ms - 1_000..now_ms() + 1_000).contains(&(delayed.due_ms - delay_ms)), "{delayed:?}");
    main.run("reschedule job-ids ^ 0");
}

/// Each ending has its own outcome, which a later wait finds until it is forgotten.
pub(crate) fn outcomes(scene: &mut Scene) {
    create_queue(scene, 1);
    let mut remote = Remote::start(scene);
    enqueue(&mut remote.main, "job-results purged unwanted 0");
    assert_state(&remote.main.ask("status job-results purged"), "WAITING");
    let mut waiting = begin_wait(&mut remote, scene.topic, "purged");
    scene.purge_queue();
    assert_state(&waiting.reply(), "PURGED");

    remote.main.run("work job-results 4 0 0");
    check_running_job(&mut remote);
    check_results(&mut remote);

    enqueue(&mut remote.main, "job-results dead broken 0");
    remote.next("job job-results broken 1").end_with("fail the first error");
    remote.next("job job-results broken 2").end_with("fail the last error");
    let dead = assert_state(&remote.main.ask("result job-results ^ 60000"), "failed JOB_FAILED DEAD");
    assert!(dead.error.contains("the last error"), "{dead:?}");

    // A job without an ID keeps its outcome because it is awaited.
    enqueue(&mut remote.main, "job-results - nameless 0");
    let mut nameless = remote.next("job job-results nameless 1");
    nameless.assert_replies("id", "-");
    let mut waiting = begin_wait(&mut remote, scene.topic, "^");
    nameless.end_with("return unwanted 1");
    assert_eq!(assert_state(&waiting.reply(), "SUCCEEDED").result, "none");

    scene.configure_queue(&[("outcome.ttl.ms", "1000")]);
    enqueue(&mut remote.main, "job-results forgotten brief 0");
    remote.next("job job-results brief 1").end_with("return brief 1");
    wait_for_status(&mut remote.main, "job-results forgotten", |status| status.state == "UNKNOWN");
    assert_state(&remote.main.ask("result job-results ^ 60000"), "failed JOB_FAILED UNKNOWN");
    remote.assert_no_other_handler();
}

fn check_running_job(remote: &mut Remote) {
    enqueue(&mut remote.main, "job-results long work 0");
    remote.next("job job-results work 1").end_with("fail a planned failure");
    let mut job = remote.next("job job-results work 2");
    for step in 1..=3 {
        job.run(&format!("progress {step}/3"));
    }

    let running = wait_for_status(&mut remote.main, "job-results long", |status| status.progress == "3/3");
    assert_eq!((running.state.as_str(), running.offset, running.attempt), ("RUNNING", 1, 2));
    assert!(!running.worker.is_empty(), "{running:?}");
    remote.main.assert_replies("result job-results long 100", "failed TIMEOUT");

    job.end_with("return é 2");
    wait_for_status(&mut remote.main, "job-results long", |status| status.state == "SUCCEEDED");
    remote.main.assert_replies("result job-results long 60000", "=éé");
}

fn check_results(remote: &mut Remote) {
    let mut caller = remote.start_caller();
    let mut call = |value: &str, result_bytes: Option<usize>| {
        caller.begin(&format!("call job-results {value} 60000"));
        let job = remote.next(&format!("job job-results {value} 1"));
        match result_bytes {
            Some(count) => job.end_with(&format!("return x {count}")),
            None => job.succeed(),
        }
        caller.reply()
    };

    assert_eq!(call("absent", None), "none");
    assert_eq!(call("empty", Some(0)), "=");
    assert_eq!(call("largest", Some(RESULT_BYTES_MAX)), format!("={}", "x".repeat(RESULT_BYTES_MAX)));

    // The second result would not even fit into a message.
    for result_bytes in [RESULT_BYTES_MAX + 1, 20 << 20] {
        let status = assert_state(&call("large", Some(result_bytes)), "failed JOB_FAILED SUCCEEDED");
        assert!(status.result == "none" && !status.error.is_empty(), "{status:?}");
    }
}

/// Waits and results outlast the broker that has both their streams and their partition.
pub(crate) fn waits(scene: &mut Scene) {
    const CALLS_COUNT: usize = 50;
    scene.on_topic("job-calls", |scene| create_queue(scene, 3));
    let leader = create_queue(scene, 1);
    let mut endpoints = scene.endpoints.clone();
    endpoints.rotate_left(leader);
    let mut remote = Remote::start_with(scene, |command| command.env("MQ_BROKERS", endpoints.join(",")));

    remote.main.run("work job-waits 4 0 0");
    enqueue(&mut remote.main, "job-waits early early 0");
    remote.next("job job-waits early 1").end_with("return early 1");
    remote.main.assert_replies("result job-waits early 60000", "=early");

    let late = enqueue(&mut remote.main, "job-waits late late 0");
    let running = remote.next("job job-waits late 1");
    let mut calling = remote.start_caller();
    calling.begin(&format!("calls job-calls {CALLS_COUNT}"));
    scene.committed_values("job-calls", CALLS_COUNT);
    let mut waiting = begin_wait(&mut remote, scene.topic, "late");

    scene.cluster.kill(leader);
    remote.main.assert_replies("enqueue job-waits late duplicate 0", &late);
    running.end_with("return late 1");
    assert_eq!(assert_state(&waiting.reply(), "SUCCEEDED").result, "=late");
    remote.main.assert_replies("result job-waits early 60000", "=early");

    remote.main.run("echo job-calls");
    assert_eq!(calling.reply(), CALLS_COUNT.to_string());
    assert_eq!(scene.committed_values("job-calls", CALLS_COUNT).len(), CALLS_COUNT);

    scene.cluster.start_all();
    scene.on_topic("job-queues", |scene| check_deletion_and_close(scene, &mut remote));
}

fn check_deletion_and_close(scene: &mut Scene, remote: &mut Remote) {
    create_queue(scene, 1);
    enqueue(&mut remote.main, "job-queues a a 0");
    let mut waiting = begin_wait(remote, scene.topic, "a");
    scene.delete_queue();
    assert_state(&waiting.reply(), "DELETED");

    // The Rust client has no `close`: dropping a future ends its wait.
    if scene.language.name != "Rust" {
        enqueue(&mut remote.main, &format!("job-waits open open {HOUR_MS}"));
        let mut waiting = begin_wait(remote, "job-waits", "open");
        remote.main.run("close");
        let reply = waiting.reply();
        assert!(reply.starts_with("failed") && reply != "failed TIMEOUT", "{reply}");
    }
}

/// A user who may only write sees its own jobs and no others. With several queues, a status needs a group.
pub(crate) fn permissions(scene: &mut Scene) {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[]);
    broker.admin("topic create job-access");
    broker.admin("queue alter job-access job-access --set attempts.max=1");
    let start = |user: &str, roles: &str| {
        let password = broker.admin(&format!("user create {user} {roles} --generate-password"));
        Remote::start_with(scene, |command| {
            logins::point_at(command, &broker).env("MQ_USER", user).env("MQ_PASSWORD", password.trim())
        })
    };
    let mut shop = start("shop", "--role writer");
    let mut staff = start("staff", "--role writer --role reader");

    staff.main.run("echo job-access");
    enqueue(&mut shop.main, "job-access own mine 0");
    shop.main.assert_replies("result job-access own 60000", "=mine");
    staff.main.assert_replies("result job-access own 60000", "=mine");

    enqueue(&mut staff.main, "job-access foreign secret 0");
    staff.main.assert_replies("result job-access foreign 60000", "=secret");
    shop.main.assert_replies("status job-access foreign", "failed FORBIDDEN");
    shop.main.assert_replies("result job-access foreign 60000", "failed FORBIDDEN");
    shop.main.assert_replies("call job-access more 60000", "=more");

    broker.admin("queue alter job-access audit --set attempts.max=1");
    shop.main.assert_replies("status job-access own", "failed INVALID_REQUEST");
    assert_state(&shop.main.ask("status job-access own job-access"), "SUCCEEDED");
}
