//! All troubles at once: a shared client, failing sends, hung handlers, and brokers that are frozen and killed in turn.

use super::let_pass;
use crate::remote::{Remote, Thread};
use crate::scene::Scene;
use mq_tests::cluster::BROKERS;
use mq_wait::{require, wait_for};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Longer than the other brokers need to notice a fault and to end a session that has not been resumed.
const OUTAGE: Duration = Duration::from_secs(15);
/// A leader that fails can lose the locks of its last 100 ms, so no job begins for this long before a fault.
const CALM: Duration = Duration::from_secs(1);
const HELD_COUNT: usize = 6;

/// Two programs, each with a worker and a caller on one client. The first word of a job's value says what its handler does.
struct Shop {
    programs: [(Remote, Thread); 2],
    sent_count: usize,
    /// The jobs whose handlers have succeeded or will succeed.
    succeeded: BTreeSet<String>,
    held: Vec<Thread>,
    hung: Vec<Thread>,
}

impl Shop {
    fn start(scene: &Scene) -> Shop {
        let programs = [(); 2].map(|()| {
            let mut remote = Remote::start(scene);
            remote.main.run("work shop 16 0 0");
            let caller = remote.start_caller();
            (remote, caller)
        });
        Shop { programs, sent_count: 0, succeeded: BTreeSet::new(), held: Vec::new(), hung: Vec::new() }
    }

    /// Sends a job, and beside it a record that fails unobserved.
    fn send(&mut self, kind: &str) {
        let (_, caller) = &mut self.programs[self.sent_count % 2];
        caller.run(&format!("send shop {kind}-{} forget", self.sent_count));
        caller.run("send shop-refusing x forget");
        self.sent_count += 1;
    }

    /// Runs the handlers that have begun.
    fn serve(&mut self) {
        for mut job in self.programs.iter_mut().flat_map(|(remote, _)| remote.arrived()) {
            let value = job.value().to_owned();
            if value == "hang" {
                // The shorter hold time brings the job back to hang again. The lock may already be lost.
                job.ask("extend 1000");
                self.hung.push(job);
            } else if value.starts_with("careless") && job.attempt() == 1 {
                job.run("send shop-refusing x forget");
            } else {
                assert!(self.succeeded.insert(value.clone()), "{:?} is a repeat", job.greeting);
                if value.starts_with("held") {
                    self.held.push(job);
                }
            }
        }
    }

    fn serve_until_all_have_begun(&mut self) {
        wait_for(|| {
            self.serve();
            let missing_count = self.sent_count - self.succeeded.len();
            require(missing_count == 0, format!("{missing_count} jobs are missing"))
        });
    }

    /// Half of the held jobs end at the beginning of the outage, and the others outlast it.
    fn work_through(&mut self, inject_fault: impl FnOnce()) {
        (0..HELD_COUNT).for_each(|_| self.send("held"));
        self.serve_until_all_have_begun();
        let_pass(CALM);

        inject_fault();
        self.held.drain(..HELD_COUNT / 2).for_each(Thread::succeed);
        let began = Instant::now();
        while began.elapsed() < OUTAGE {
            self.send("quick");
            self.send("careless");
            self.serve();
            let_pass(Duration::from_millis(300));
        }
        self.serve_until_all_have_begun();
        self.held.drain(..).for_each(Thread::succeed);
    }
}

/// No successful job runs twice while its worker lives.
pub(crate) fn all_troubles(scene: &mut Scene) {
    scene.create_refusing_topic("shop-refusing");
    scene.create_topic(BROKERS as i32);
    scene.configure_queue(&[("attempts.max", "-1"), ("backoff.ms", "100"), ("backoff.max.ms", "100")]);
    let mut shop = Shop::start(scene);
    scene.append_values(["hang"]);

    for broker in 0..BROKERS {
        shop.work_through(|| scene.cluster.process(broker).signal(Signal::STOP));
        scene.cluster.process(broker).signal(Signal::CONT);
        scene.cluster.wait_until_ready();
        scene.wait_until_in_sync();

        shop.work_through(|| scene.cluster.kill(broker));
        scene.cluster.start_all();
        scene.wait_until_in_sync();
    }

    assert!(shop.hung.len() > 1, "the hung job was not retried");
    scene.cancel(0);
    wait_for(|| {
        shop.serve();
        let partitions = scene.describe_queue().partitions;
        let is_empty = partitions
            .iter()
            .all(|it| it.error.is_none() && it.ready_count + it.locked_count + it.parked_count == 0);
        require(is_empty, format!("the queue is {partitions:?}"))
    });
    shop.serve();
}
