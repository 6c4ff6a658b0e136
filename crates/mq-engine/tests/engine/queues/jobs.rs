//! Jobs with names on one broker: duplicates, replacements, outcomes and waits.

use super::*;
use JobState::{
    Cancelled, Dead, Delayed, Deleted, Expired, Filtered, Purged, Running, Succeeded, Unknown, Waiting,
};
use mq_model::pressure::{Pressure, StateKind};
use mq_model::queues::{
    FoundJobs, JobChange, JobName, JobQuery, JobRef, JobResult, JobState, JobStatus, JobStatuses, NewJob,
    NewJobs, Progress, RESULT_BYTES_MAX,
};
use mq_types::batch::CallKeys;
use prost::Message;

fn job(number: u64) -> NewJob {
    NewJob { name: JobName { high: number + 1, low: 0 }, ..NewJob::default() }
}

fn replacing(number: u64) -> NewJob {
    NewJob { replaces: true, ..job(number) }
}

fn named(number: u64) -> JobRef {
    JobRef { name: Some(job(number).name), offset: None }
}

fn at(number: u64, offset: u64) -> JobRef {
    JobRef { offset: Some(offset), ..named(number) }
}

fn request(jobs: &[NewJob], record: NewRecord<'_>) -> api::Request {
    let new = NewJobs { jobs: jobs.to_vec(), owner: 7, running: Vec::new() };
    let keys = CallKeys { jobs: new.encode_to_vec(), ..CallKeys::default() };
    produce(batch(&vec![record; jobs.len()]).with_call_keys(Some(keys.into())))
}

impl Queue {
    fn without_queue() -> Queue {
        let mut queue = Queue::with(&[]);
        queue.alter(QueueAction::Delete(queue.id));
        Queue { id: 0, ..queue }
    }

    /// Whether the leader appends the job.
    fn enqueue(&mut self, new: NewJob) -> bool {
        match self.broker.call(request(&[new], PLAIN)) {
            Err(Error::KeyKnown) => false,
            outcome => outcome.map(|_| true).expect("there is room"),
        }
    }

    fn enqueue_delayed(&mut self, number: u64, delay_ms: i64) {
        let due_ms = self.broker.now.wall_ms + delay_ms;
        let text = due_ms.to_string();
        let record = NewRecord { headers: &[(DELIVER_AT_HEADER, Some(text.as_bytes()))], ..PLAIN };
        self.broker
            .call(request(&[NewJob { due_ms: Some(due_ms), ..job(number) }], record))
            .expect("it is new");
    }

    fn await_job(&mut self, job: JobRef, wait_ms: u32) -> RequestId {
        let id = self.ask(Operation::QueryJobs(JobQuery { jobs: vec![job], wait_ms, owner: None }));
        self.broker.settle();
        id
    }

    fn awaited(&mut self, id: RequestId) -> Option<JobStatus> {
        Some(self.reply(id)?.and_then(JobStatuses::try_from).expect("the queue exists").statuses.remove(0))
    }

    fn status(&mut self, job: JobRef) -> JobStatus {
        let id = self.await_job(job, 0);
        self.awaited(id).expect("it does not wait")
    }

    fn state(&mut self, job: JobRef) -> JobState {
        self.status(job).state()
    }

    fn change_job(&mut self, job: JobRef, delay_ms: Option<i64>) -> Result<Reply, Error> {
        let due_ms = delay_ms.map(|delay_ms| self.broker.now.wall_ms + delay_ms);
        self.call(Operation::ChangeJob(JobChange { job, owner: None, due_ms }))
    }

    fn succeed(&mut self, tokens: &[Token], value: &[u8]) {
        let results = tokens.iter().map(|&token| JobResult { token, value: value.to_vec() }).collect();
        let acks = vec![Ack { results, ..Ack::new(Verdict::Accept, tokens.to_vec()) }];
        self.call(Operation::Acknowledge(Acknowledge { acks })).expect("it leads");
    }

    fn run_all(&mut self, value: &[u8]) -> usize {
        let tokens = self.pull(1_000);
        self.succeed(&tokens, value);
        tokens.len()
    }
}

#[test]
fn a_name_is_taken_until_its_job_has_ended_and_a_repeat_never_runs_again() {
    let mut queue = Queue::with(&[]);
    let first = NewJob { call: 5, ..job(0) };
    let ids = [queue.broker.ask(request(&[first], PLAIN)), queue.broker.ask(request(&[job(0)], PLAIN))];
    queue.broker.settle();
    assert_eq!(ids.map(|id| queue.broker.replies[&id].is_ok()), [true, false]);

    let tokens = queue.pull(9);
    assert!(!queue.enqueue(job(0)));
    queue.succeed(&tokens, b"done");
    assert!(!queue.enqueue(first));
    assert!(queue.enqueue(job(0)));

    let lookup = Operation::FindJobs(NewJobs { jobs: vec![first, job(0), job(1)], ..NewJobs::default() });
    let found = queue.call(lookup).and_then(FoundJobs::try_from).unwrap().jobs;
    let found = Vec::from_iter(found.iter().map(|it| (it.offset, it.is_repeat)));
    assert_eq!(found, [(Some(0), true), (Some(1), false), (None, false)]);
    assert_eq!((queue.state(at(0, 0)), queue.state(named(0))), (Succeeded, Waiting));
}

#[test]
fn a_replacement_of_a_running_job_starts_when_that_has_ended() {
    for verdict in [Verdict::Accept, Verdict::Reject] {
        let mut queue = Queue::with(&[]);
        (0..2).for_each(|_| assert!(queue.enqueue(replacing(0))));
        let running = queue.pull(9);
        assert_eq!(running[..].iter().map(|token| token.offset).collect::<Vec<_>>(), [1]);

        (0..2).for_each(|_| assert!(queue.enqueue(replacing(0))));
        assert_eq!(queue.pull_all(), [0; 0]);
        let seen =
            [0, 2].map(|offset| queue.status(at(0, offset))).map(|status| (status.state(), status.offset));
        assert_eq!(seen, [(Running, Some(1)), (Waiting, Some(3))]);
        queue.ack(verdict, &running);
        assert_eq!(queue.pull_all(), [3]);
    }
}

#[test]
fn a_job_is_not_delivered_while_its_replacement_is_on_its_way() {
    let mut queue = Queue::with(&[]);
    assert!(queue.enqueue(job(0)));
    queue.broker.ask(request(&[replacing(0)], PLAIN));
    queue.broker.turn();
    assert_eq!([queue.pull_all(), queue.pull_all()].concat(), [1]);
}

#[test]
fn every_ending_has_its_own_outcome_and_ends_a_wait() {
    type Case = (&'static [(&'static str, &'static str)], fn(&mut Queue), JobState);
    let reject = |queue: &mut Queue| {
        let tokens = queue.pull(1);
        queue.ack(Verdict::Reject, &tokens);
    };
    let endings: [Case; 10] = [
        (&[], |queue| assert_eq!(queue.run_all(b""), 1), Succeeded),
        (&[], reject, Dead),
        (&[("dead.letters", "discard")], reject, Dead),
        (&[], |queue| drop(queue.change_job(named(0), None)), Cancelled),
        (&[], |queue| drop(queue.call(Operation::Settle(Offsets { offsets: vec![0] }))), Cancelled),
        (&[("ttl.ms", "500")], |queue| queue.broker.pass(700), Expired),
        (&[], |queue| drop(queue.call(Operation::Purge(false))), Purged),
        (&[], |queue| drop(queue.call(Operation::Restart(1))), Purged),
        (&[("filter", "a = 1")], |queue| drop(queue.pull(1)), Filtered),
        (&[], |queue| queue.delete_before(1), Deleted),
    ];
    for (configs, end, expected) in endings {
        let mut queue = Queue::with(configs);
        assert!(queue.enqueue(job(0)));
        let wait = queue.await_job(named(0), 3_000);
        assert_eq!(queue.awaited(wait), None, "{expected:?}");
        end(&mut queue);
        assert_eq!(queue.awaited(wait).map(|status| status.state()), Some(expected));

        queue.call(Operation::Purge(true)).unwrap();
        assert_eq!(queue.restarted().state(named(0)), expected);
    }
}

#[test]
fn a_wait_ends_at_its_deadline_or_with_its_queue() {
    let mut queue = Queue::with(&[]);
    assert!(queue.enqueue(job(0)));
    let waits = [500, 3_000].map(|wait_ms| queue.await_job(named(0), wait_ms));
    queue.broker.pass(700);
    assert_eq!(queue.awaited(waits[0]).map(|status| status.state()), Some(Waiting));

    queue.alter(QueueAction::Delete(queue.id));
    assert!(matches!(queue.reply(waits[1]), Some(Err(Error::UnknownQueue { .. }))));
}

#[test]
fn a_job_without_a_name_has_an_outcome_only_if_it_was_awaited() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN, PLAIN]);
    let position = |offset| JobRef { name: None, offset: Some(offset) };
    assert_eq!([0, 2].map(|offset| queue.state(position(offset))), [Waiting, Unknown]);
    queue.await_job(position(1), 100);
    queue.run_all(b"");
    assert_eq!([0, 1].map(|offset| queue.state(position(offset))), [Unknown, Succeeded]);
}

#[test]
fn a_redrive_starts_a_dead_job_again() {
    let mut queue = Queue::with(&[]);
    assert!(queue.enqueue(job(0)));
    let acks = vec![Ack { reason: "no such file".to_owned(), ..Ack::new(Verdict::Reject, queue.pull(1)) }];
    queue.call(Operation::Acknowledge(Acknowledge { acks })).unwrap();
    assert_eq!(queue.status(named(0)).error, "no such file");

    queue.call(Operation::Redrive(Offsets::default())).unwrap();
    assert!(!queue.enqueue(job(0)));
    queue.run_all(b"now");
    assert_eq!(queue.status(named(0)).result.unwrap(), b"now");
}

#[test]
fn a_job_is_due_at_its_last_time() {
    for (first_ms, second_ms) in [(0, 5_000), (3_000, 5_000), (60_000, 5_000)] {
        for restarts in [false, true] {
            let mut queue = Queue::with(&[("key.order", "true")]);
            queue.enqueue_delayed(0, first_ms);
            queue.change_job(named(0), Some(second_ms)).unwrap();
            let due_ms = queue.broker.now.wall_ms + second_ms;
            queue = if restarts { queue.restarted() } else { queue };

            queue.broker.pass((due_ms - 200 - queue.broker.now.wall_ms).cast_unsigned());
            let status = queue.status(named(0));
            assert_eq!((status.state(), status.due_ms, queue.pull_all()), (Delayed, Some(due_ms), vec![]));
            queue.broker.pass(400);
            assert_eq!(queue.pull_all(), [0], "{first_ms}");
            assert!(matches!(queue.change_job(named(0), Some(1)), Err(Error::JobNotPending { .. })));
        }
    }
}

#[test]
fn jobs_are_replaced_cancelled_and_moved_before_their_topic_has_a_queue() {
    let mut queue = Queue::without_queue();
    (0..3).for_each(|number| assert!(queue.enqueue(job(number))));
    assert!(!queue.enqueue(job(0)));
    assert!(queue.enqueue(replacing(0)));
    queue.change_job(named(1), None).unwrap();
    queue.change_job(named(2), Some(60_000)).unwrap();
    let mut queue = queue.restarted();
    assert_eq!([0, 1, 2].map(|number| queue.state(named(number))), [Waiting, Cancelled, Delayed]);

    let wait = queue.await_job(at(0, 0), 3_000);
    queue.configure(&[]);
    assert_eq!(queue.run_all(b""), 1);
    assert_eq!(queue.awaited(wait).map(|status| (status.state(), status.offset)), Some((Succeeded, Some(3))));
    assert_eq!(queue.state(named(1)), Cancelled);
}

#[test]
fn a_running_job_shows_its_progress_until_its_delivery_ends() {
    let mut queue = Queue::with(&[("backoff.ms", "0")]);
    assert!(queue.enqueue(job(0)));
    let token = queue.pull(1)[0];
    let report = Operation::ReportProgress(Progress { token, text: "half".to_owned() });
    queue.call(report.clone()).unwrap();
    assert_eq!(queue.status(named(0)).progress, "half");

    queue.ack(Verdict::Release, &[token]);
    queue.pull(1);
    assert!(matches!(queue.call(report), Err(Error::LockLost)));
    let status = queue.status(named(0));
    assert_eq!((status.state(), status.attempt, &*status.progress), (Running, 2, ""));
}

#[test]
fn a_result_that_is_too_large_is_an_error_and_its_job_stays_done() {
    for (size_bytes, is_kept) in [(RESULT_BYTES_MAX, true), (RESULT_BYTES_MAX + 1, false)] {
        let mut queue = Queue::with(&[]);
        assert!(queue.enqueue(job(0)));
        queue.run_all(&vec![1; size_bytes]);
        let status = queue.status(named(0));
        assert_eq!(
            (status.state(), status.result.is_some(), status.error.is_empty()),
            (Succeeded, is_kept, is_kept)
        );
        assert_eq!(queue.counts(), [0; 4]);
    }
}

#[test]
fn an_outcome_outlives_its_record_and_is_forgotten_after_its_time() {
    let mut queue = Queue::with(&[("outcome.ttl.ms", "10000")]);
    assert!(queue.enqueue(job(0)));
    queue.run_all(b"done");
    queue.delete_before(1);
    let mut queue = queue.restarted();
    queue.broker.pass(8_000);
    assert_eq!(queue.status(named(0)).result.unwrap(), b"done");

    queue.broker.pass(2_000);
    assert_eq!(queue.broker.shards[0].engine.queue_state(QUORUM).unwrap().jobs_bytes(), 0);
    assert_eq!(queue.state(at(0, 0)), Unknown);
}

#[test]
fn a_name_that_is_used_again_and_again_takes_bounded_memory() {
    let mut queue = Queue::with(&[]);
    let mut sizes_bytes = Vec::new();
    for _ in 0..40 {
        (0..2).for_each(|_| assert!(queue.enqueue(replacing(0))));
        assert_eq!(queue.run_all(b""), 1);
        sizes_bytes.push(queue.broker.shards[0].engine.queue_state(QUORUM).unwrap().jobs_bytes());
    }
    assert_eq!(sizes_bytes[20], sizes_bytes[39]);
}

#[test]
fn a_small_broker_forgets_the_oldest_outcomes_and_refuses_jobs_under_pressure() {
    let mut queue = Queue::on_small_broker(&[]);
    for number in 0..20 {
        assert!(queue.enqueue(job(number)));
        queue.run_all(&vec![0; RESULT_BYTES_MAX]);
        queue.broker.pass(100);
    }
    assert_eq!([0, 19].map(|number| queue.state(named(number))), [Unknown, Succeeded]);

    queue.press(Pressure::full(StateKind::Backlogs));
    queue.broker.call(request(&Vec::from_iter((100..2_100).map(job)), PLAIN)).unwrap();
    assert!(matches!(queue.broker.call(request(&[job(99)], PLAIN)), Err(Error::MemoryFull { .. })));
    assert!(!queue.enqueue(job(100)));
}

#[test]
fn a_later_queue_skips_the_jobs_that_were_cancelled_or_replaced() {
    let mut queue = Queue::with(&[]);
    [job(0), job(1), replacing(0)].into_iter().for_each(|new| assert!(queue.enqueue(new)));
    queue.change_job(named(1), None).unwrap();
    queue.alter(QueueAction::Delete(queue.id));
    queue.configure(&[]);
    assert_eq!(queue.pull_all(), [2]);
}

#[test]
fn a_job_without_a_name_that_ends_just_after_its_wait_began_keeps_its_outcome() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    let tokens = queue.pull(1);
    let jobs = vec![JobRef { name: None, offset: Some(0) }];
    let wait = queue.ask(Operation::QueryJobs(JobQuery { jobs, wait_ms: 3_000, owner: None }));
    (0..3).for_each(|_| queue.broker.turn()); // nothing is committed without a sync
    queue.succeed(&tokens, b"");
    assert_eq!(queue.awaited(wait).map(|status| status.state()), Some(Succeeded));
}

#[test]
fn a_replacement_keeps_a_time_that_it_gets_while_the_running_job_ends() {
    let mut queue = Queue::with(&[]);
    assert!(queue.enqueue(job(0)));
    let acks = vec![Ack::new(Verdict::Accept, queue.pull(1))];
    assert!(queue.enqueue(replacing(0)));
    queue.ask(Operation::Acknowledge(Acknowledge { acks }));
    queue.broker.turn();
    queue.change_job(named(0), Some(5_000)).unwrap();
    assert_eq!([queue.pull_all(), queue.pull_all()].concat(), [0; 0]);
    queue.broker.pass(5_100);
    assert_eq!(queue.pull_all(), [1]);
}

#[test]
fn a_job_with_its_own_outcome_never_gets_that_of_a_later_replacement() {
    let mut queue = Queue::with(&[("outcome.ttl.ms", "10000")]);
    assert!(queue.enqueue(job(0)));
    let running = queue.pull(1);
    assert!(queue.enqueue(replacing(0)));
    queue.change_job(at(0, 1), None).expect("it is pending");
    queue.ack(Verdict::Release, &running);
    let mut queue = queue.restarted();
    queue.broker.pass(11_000);

    assert!(queue.enqueue(replacing(0)));
    queue.change_job(at(0, 1), None).expect("it leads");
    assert_eq!(queue.run_all(b"done"), 1);
    assert_eq!([0, 1, 2].map(|offset| queue.state(at(0, offset))), [Cancelled, Unknown, Succeeded]);
}
