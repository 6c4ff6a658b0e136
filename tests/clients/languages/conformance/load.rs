//! A producer, two consumers and two workers that keep running while a scenario injects faults.

use super::{assert_each_once, collect_numbers, let_pass};
use crate::program::Program;
use crate::scene::Scene;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const PARTITION_COUNT: i32 = 4;
const SEND_INTERVAL: Duration = Duration::from_millis(40);
/// Ends the feeding if a scenario has failed.
const SEND_COUNT_MAX: usize = 10_000;

pub(super) struct Load {
    /// The consumers and the workers, each kind with what it has printed.
    kinds: [(&'static str, Vec<Program>, Vec<String>); 2],
    is_ending: Arc<AtomicBool>,
    /// Returns the sender, and how many numbers it was given.
    feeding: JoinHandle<(Program, usize)>,
}

/// Whether records may be processed again.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Repeats {
    None,
    Allowed,
}

impl Load {
    /// Returns when records flow. The topic has these values first.
    pub(super) fn start(scene: &mut Scene, first_values: &[&'static str]) -> Load {
        scene.create_topic(PARTITION_COUNT);
        scene.configure_queue(&[("backoff.max.ms", "1000"), ("attempts.max", "100")]);
        let mut sender = scene.spawn("send", &[]);
        let mut kinds = ["consume", "work"].map(|kind| (kind, start_two(scene, kind), Vec::new()));
        scene.wait_for_group(|group| {
            let has_share = |member: &&_| group.partitions.iter().any(|it| it.member_id == **member);
            group.members.iter().map(|it| &it.member_id).filter(has_share).count() == 2
        });
        scene.append_values(first_values.iter().copied());

        let is_ending = Arc::new(AtomicBool::new(false));
        let must_end = Arc::clone(&is_ending);
        let feeding = std::thread::spawn(move || {
            let mut count = 0;
            while !must_end.load(Ordering::Relaxed)
                && count < SEND_COUNT_MAX
                && Arc::strong_count(&must_end) > 1
            {
                sender.write_line(&format!("k{} {count}", count % 16));
                count += 1;
                let_pass(SEND_INTERVAL);
            }
            (sender, count)
        });
        let (_, workers, printed) = &mut kinds[1];
        collect_numbers(&[&workers[0], &workers[1]], printed, 1);
        Load { kinds, is_ending, feeding }
    }

    /// Kills `count` consumers and as many workers.
    pub(super) fn kill(&mut self, count: usize) {
        for (_, programs, printed) in &mut self.kinds {
            printed.extend(programs.drain(..count).flat_map(Program::kill));
        }
    }

    pub(super) fn start_again(&mut self, scene: &Scene) {
        for (kind, programs, _) in &mut self.kinds {
            programs.extend(start_two(scene, kind));
        }
    }

    /// Every record must be stored once and in order, and be processed by a consumer and by a worker.
    pub(super) fn finish(self, scene: &mut Scene, repeats: Repeats) {
        let_pass(10 * SEND_INTERVAL);
        self.is_ending.store(true, Ordering::Relaxed);
        let (sender, count) = self.feeding.join().expect("the sender reads");
        let sent = sender.finish();
        let failed = Vec::from_iter(sent.iter().filter(|line| !line.starts_with("stored")));
        assert!(failed.is_empty() && sent.len() == count, "{} of {count}: {failed:?}", sent.len());

        let logs = Vec::from_iter((0..PARTITION_COUNT).map(|partition| scene.numbers(partition)));
        assert!(logs.iter().all(|log| log.is_sorted_by(|one, next| one < next)), "{logs:?}");
        assert_eq!(logs.concat().len(), count);

        for (_, programs, mut printed) in self.kinds {
            collect_numbers(&Vec::from_iter(&programs), &mut printed, count);
            printed.extend(programs.into_iter().flat_map(Program::terminate));
            if repeats == Repeats::None {
                assert_each_once(&printed);
            }
        }
    }
}

fn start_two(scene: &Scene, kind: &str) -> Vec<Program> {
    vec![scene.spawn(kind, &["20"]), scene.spawn(kind, &["20"])]
}
