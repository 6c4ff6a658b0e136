//! Bytes flip anywhere in the directories of three brokers under load, and the cluster must become sound without a command.
//!
//! A round flips ten bytes. In two rounds of three, one to three brokers restart: they are stopped or killed before the
//! flips, or killed soon after them, perhaps while they heal. The round ends when health is clean and the flipped logs,
//! indexes and snapshots verify. Only a replica that was *at risk* (see below) may have been replaced.
//!
//! `MQ_FLIPS` sets the number of flips. `MQ_SEED` repeats the choices, but not the timing, and so not the same files.
//!
//! The flips hold back only where a cluster needs its operator, and where the test cannot know what it hits:
//!
//! - Each entry, each quorum's snapshot and each block of a state log keeps one good copy. A broker that lacks an entry
//!   is no copy of it.
//! - Of each quorum, at most one replica in a round is at risk: it restarts with damage that may make it lost, which
//!   `Round::may_be_lost` lists. That replica counts as no copy of anything. Two lost replicas are a lost majority.
//! - `broker.meta`, `roster` and `clock` get one flip each between two starts, since a checksum corrects one byte.
//! - A flip in a journal puts all replicas of its broker at risk, since the test does not know whose append it hits.
//! - The zeros after the end of a log are flipped only while the broker is stopped. A running broker may be writing an
//!   entry there, and the test could not tell whose last copy that is.
//!
//! Only a start writes a bad copy of a state log again. So a broker that has one restarts once more before
//! `mqctl log verify`.

mod clients;
mod damage;
mod survey;

use super::history::{PARTITIONS, quorum};
use super::processes::stop;
use super::run::Run;
use clients::MoreClients;
use damage::{Damage, Flip, Kind};
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::print_always;
use mq_tests::process::scratch;
use mq_tests::secured::mqctl;
use mq_wait::require;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use survey::Directory;

const FLIPS_COUNT: usize = 200;
const ROUND_FLIPS_COUNT: usize = 10;
/// From this many flips on, every kind must have been hit.
const ALL_KINDS_FLIPS_MIN: usize = 100;
/// The scrub finds a flip within a second, so a kill within this time comes before, during or after the healing.
const KILL_DELAY_MS_MAX: u64 = 1_500;

/// The findings about the machine that runs the tests, which no broker can heal.
const MACHINE_CODES: [&str; 2] = ["DISK_NEARLY_FULL", "LOW_OPEN_FILES_LIMIT"];

/// What happens to a broker in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Runs,
    IsStoppedBefore,
    IsKilledBefore,
    IsKilledAfter,
}

impl Fate {
    fn is_down_for_flips(self) -> bool {
        matches!(self, Fate::IsStoppedBefore | Fate::IsKilledBefore)
    }
}

struct Scenario {
    run: Run,
    random: ChaCha8Rng,
    damage: Damage,
    flips_by_kind: BTreeMap<Kind, usize>,
    restarts_count: usize,
    replaced_count: usize,
}

#[test]
#[ignore = "takes minutes: cargo xtask long --only chaos"]
fn flipped_bytes_heal_without_a_command() {
    let flips_count = variable("MQ_FLIPS").map_or(FLIPS_COUNT, |count| count as usize);
    let seed = variable("MQ_SEED").unwrap_or_else(rand::random);
    println!("to repeat the choices: MQ_SEED={seed} MQ_FLIPS={flips_count}");
    let dir = scratch();
    let mut run = Run::start("faults in rounds of flips", cluster(dir.path()));
    let clients = MoreClients::start(&mut run);
    let mut scenario = Scenario {
        run,
        random: ChaCha8Rng::seed_from_u64(seed),
        damage: Damage::default(),
        flips_by_kind: BTreeMap::new(),
        restarts_count: 0,
        replaced_count: 0,
    };
    scenario.wait_for_sealed_segments();
    for (round, done_count) in (0..flips_count).step_by(ROUND_FLIPS_COUNT).enumerate() {
        scenario.round(round, ROUND_FLIPS_COUNT.min(flips_count - done_count));
        clients.assert_none_has_failed();
    }
    scenario.rewrite_state_logs();
    clients.finish(&mut scenario.run);
    let summary = scenario.summary();
    scenario.run.finish_with(assert_logs_verify);
    if flips_count >= ALL_KINDS_FLIPS_MIN {
        let mut kinds = damage::DECK.iter().chain([&Kind::Journal]);
        assert!(kinds.all(|kind| scenario.flips_by_kind.contains_key(kind)), "{summary}");
    }
    print_always(&summary);
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

fn cluster(dir: &Path) -> Cluster {
    let mut cluster = Cluster::new(dir);
    let environment = [
        ("MQ__SCRUB__INTERVAL", "1s"),
        ("MQ__SCRUB__BYTES_PER_SECOND", "64MiB"),
        ("MQ__RETENTION__INTERVAL", "1s"), // compaction begins at a check of retention
        ("MQ__LIMITS__DISK_BALLAST_BYTES", "1MiB"),
    ];
    for host in &mut cluster.hosts {
        host.environment.extend(environment.map(|(name, value)| (name, value.to_owned())));
    }
    cluster
}

fn assert_logs_verify(cluster: &Cluster) {
    for data_dir in cluster.data_dirs() {
        let ran = mqctl(&format!("log verify {}", data_dir.display()));
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()));
    }
}

fn survey(cluster: &Cluster) -> [Directory; BROKERS] {
    let data_dirs = &cluster.live_files("bits are flipped, and repaired, while the brokers run");
    std::thread::scope(|scope| {
        let readers = std::array::from_fn(|broker| scope.spawn(move || Directory::read(&data_dirs[broker])));
        readers.map(|reader| reader.join().expect("a survey does not panic"))
    })
}

impl Scenario {
    fn wait_for_sealed_segments(&mut self) {
        let workload = self.run.workload.clone();
        self.run.wait_for(|cluster| {
            workload.burst(Duration::from_millis(100));
            let replicas =
                Directory::read(&cluster.live_files("waits until segments are sealed")[0]).replicas;
            let is_rolled =
                |partition| replicas.get(&quorum(partition)).is_some_and(|it| it.segments.len() > 1);
            require((0..PARTITIONS).all(is_rolled), "a partition has no sealed segment")
        });
        self.wait_until_sound(&[]);
    }

    fn round(&mut self, round: usize, flips_count: usize) {
        let (fates, begun) = (self.draw_fates(round), Instant::now());
        self.run.workload.history().may_lack_good_copies = fates != [Fate::Runs; BROKERS];
        self.run.before_fault();
        for (broker, fate) in fates.into_iter().enumerate() {
            match fate {
                Fate::IsStoppedBefore => {
                    self.run.cluster.stop(broker);
                }
                Fate::IsKilledBefore => self.run.cluster.kill(broker),
                Fate::Runs | Fate::IsKilledAfter => {}
            }
        }
        let before = survey(&self.run.cluster);
        let flips = self.damage.flip(&mut self.random, &before, fates, flips_count);
        println!("round {round}: {fates:?}, flipped after {:.1?}", begun.elapsed());
        for flip in &flips {
            println!("  {flip}");
            *self.flips_by_kind.entry(flip.kind).or_default() += 1;
        }
        match fates == [Fate::Runs; BROKERS] {
            true => clients::read_flipped_records(&mut self.run, &flips),
            false => self.restart(fates),
        }
        self.run.wait_for_acks(0..PARTITIONS);
        self.run.recover();
        let after = self.wait_until_sound(&flips);
        self.count_replaced(&before, &after, &flips);
        println!("  sound after {:.1?}", begun.elapsed());
    }

    fn draw_fates(&mut self, round: usize) -> [Fate; BROKERS] {
        let restarts_count = if round % 3 == 1 { 0 } else { self.random.random_range(1..=BROKERS) };
        let restarts = [Fate::IsStoppedBefore, Fate::IsKilledBefore, Fate::IsKilledAfter];
        let mut fates = [Fate::Runs; BROKERS];
        fates[..restarts_count].fill_with(|| restarts[self.random.random_range(0..restarts.len())]);
        fates.shuffle(&mut self.random);
        fates
    }

    fn restart(&mut self, fates: [Fate; BROKERS]) {
        let restarted = (0..BROKERS).filter(|broker| fates[*broker] != Fate::Runs);
        for broker in restarted.clone() {
            if fates[broker] == Fate::IsKilledAfter {
                let delay = Duration::from_millis(self.random.random_range(0..KILL_DELAY_MS_MAX));
                self.run.runtime.block_on(async { tokio::time::sleep(delay).await });
                self.run.cluster.kill(broker);
            }
            self.run.cluster.start(broker);
            self.restarts_count += 1;
        }
        self.run.cluster.wait_until_ready();
        restarted.for_each(|broker| self.damage.note_start(broker));
    }

    fn rewrite_state_logs(&mut self) {
        for broker in 0..BROKERS {
            if self.damage.has_bad_state_copy(broker) {
                stop(&mut self.run, broker);
                self.run.cluster.start(broker);
                self.run.recover();
                self.damage.note_start(broker);
            }
        }
        self.wait_until_sound(&[]);
    }

    /// Waits until health finds nothing, each quorum has three sound voters, and the flipped places verify.
    #[track_caller]
    fn wait_until_sound(&mut self, flips: &[Flip]) -> [Directory; BROKERS] {
        let (runtime, client) = (self.run.runtime.clone(), self.run.client.clone());
        self.run.wait_for(|cluster| {
            let health = runtime.block_on(client.check_health()).map_err(|error| error.to_string())?;
            let findings: Vec<_> =
                health.findings.iter().filter(|it| !MACHINE_CODES.contains(&it.code.as_str())).collect();
            require(findings.is_empty(), format!("health says {findings:#?}"))?;
            let directories = survey(cluster);
            for (broker, directory) in directories.iter().enumerate() {
                let checked = directory.check_sound(&directories);
                checked.map_err(|problem| format!("broker {}: {problem}", broker + 1))?;
            }
            let unhealed = flips.iter().find(|flip| flip.is_unhealed(&directories));
            unhealed.map_or(Ok(directories), |flip| Err(format!("not healed: {flip}")))
        })
    }

    fn count_replaced(&mut self, before: &[Directory], after: &[Directory], flips: &[Flip]) {
        for (broker, (before, after)) in before.iter().zip(after).enumerate() {
            for (quorum, old) in
                before.replicas.iter().filter(|(quorum, old)| after.replicas[*quorum].id != old.id)
            {
                let was_at_risk = flips.iter().any(|flip| flip.puts_at_risk(broker, *quorum));
                assert!(was_at_risk, "replica {} of quorum {quorum} was replaced instead of healed", old.id);
                println!("  replaced: quorum {quorum} on broker {}", broker + 1);
                self.replaced_count += 1;
            }
        }
    }

    fn summary(&self) -> String {
        let logs = (0..BROKERS).map(|broker| self.run.cluster.log(broker)).collect::<String>();
        let [segments, replicas, files] =
            ["a corrupt segment was rewritten", "is sound again", "corrected a flipped byte"]
                .map(|words| logs.matches(words).count());
        format!(
            "survived {} flipped bytes and {} restarts: {:?}; {segments} segments and {replicas} replicas healed, {} \
             replicas replaced, {files} small files corrected",
            self.flips_by_kind.values().sum::<usize>(),
            self.restarts_count,
            self.flips_by_kind,
            self.replaced_count
        )
    }
}
