//! The configuration of a run, drawn from its seed: a random subset of the kinds of faults, rates and sizes.
//!
//! A fixed mix of faults finds rare bugs about ten times more slowly than a new mix for each seed ("Swarm Testing",
//! Groce et al., 2012).

use crate::archive::ArchiveOptions;
use crate::clients::{GroupOptions, KEY_WINDOW_MS, Route};
use crate::compaction::CompactionOptions;
use crate::fault_kind::FaultKind;
use crate::job::JobOptions;
use crate::lasting_fault::LastingFault;
use crate::named_jobs::NamedJobOptions;
use crate::random::Random;
use crate::time::ClockJumps;
use crate::upgrade;
use mq_log::ScrubOptions;
use mq_model::config::{QueueConfig, TopicConfig};
use mq_model::groups::GROUP_POSITIONS;
use std::collections::BTreeMap;

/// The mean time between two flips in [`Scenario::Corruption`], in microseconds.
const FREQUENT_FLIPS_MEAN_US: u64 = 1_500_000;
/// The mean time between two attempts to damage a journal in the runs that damage nothing else, in microseconds.
const JOURNAL_DAMAGE_MEAN_US: u64 = 300_000;

/// The faults and features that a run may have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Scenario {
    /// A random subset of all kinds of faults, and of all features.
    #[default]
    Swarm,
    /// No faults.
    Calm,
    /// Faults of the network.
    Network,
    /// Faults of disks.
    Disk,
    /// Faults of processes.
    Process,
    /// Faults of clocks.
    Time,
    /// Any faults, and every run has queues.
    Queues,
    /// Any faults, and in every run bits flip or journals are damaged often, and replicas heal.
    Corruption,
    /// No flipped bits, and every run has filters, recalls, half messages, scheduled records and access keys.
    Decisions,
    /// Any faults, and every run has a store, tiered topics, backups and restores.
    Archive,
    /// After other faults, a minority of the brokers gets one that stays, and clients must go on.
    Liveness,
    /// As `swarm`, and every cluster starts at the previous level and is raised.
    Upgrades,
    /// As `archive`, and a second cluster with faults of its own follows the backups, and is promoted.
    Standby,
    /// Any faults, and every run has recurring schedules and few other clients.
    Schedules,
    /// No flipped bits, and every run has jobs with names, outcomes and waits, and few other clients.
    Jobs,
}

/// The options of the network. Rates are in millionths of all messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NetworkOptions {
    pub(crate) delay_us_min: u64,
    pub(crate) delay_us_max: u64,
    pub(crate) loss_ppm: u32,
    /// How many snapshots are lost.
    pub(crate) large_loss_ppm: u32,
    pub(crate) duplicate_ppm: u32,
    pub(crate) late_ppm: u32,
    pub(crate) reorders: bool,
}

/// The options of all disks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskOptions {
    pub(crate) round_us_min: u64,
    pub(crate) round_us_max: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) preallocate_step_bytes: u64,
    pub(crate) index_interval_bytes: u64,
    pub(crate) state_log_bytes: u64,
    /// Each process draws the size of its journals as a multiple of this.
    pub(crate) journal_unit_bytes: u64,
}

/// The options of the clients.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadOptions {
    pub(crate) producers: usize,
    /// The most batches that a producer has in flight.
    pub(crate) window: usize,
    /// The longest pause of a producer between batches, in microseconds.
    pub(crate) pause_us_max: u64,
    pub(crate) records_max: u64,
    pub(crate) value_bytes_max: u64,
    pub(crate) attempts_max: u32,
    pub(crate) timeout_us: u64,
    /// How many of a thousand batches ask for less than a majority's acknowledgement.
    pub(crate) weak_acks_per_mille: u64,
    pub(crate) consumers: usize,
    pub(crate) fetch_bytes_max: usize,
    /// Consumers whose number is divisible by this read from any replica.
    pub(crate) reads_any_every: usize,
    pub(crate) admin_us: u64,
}

/// More clients of the coordinators, for a rule that the usual ones do not reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contest {
    /// Several transactions set the same offsets.
    Rivals,
    /// Thousands of producers make a coordinator forget markers.
    Crowd,
    /// The streams of one member overtake each other.
    Streams,
}

/// The configuration of a run.
#[derive(Clone, Debug)]
pub struct RunConfig {
    /// The seed from which everything is drawn.
    pub seed: u64,
    pub(crate) brokers: usize,
    /// The level at which the cluster starts.
    pub level: mq_types::Level,
    /// From when the operator asks for the newest level, in microseconds; `None`: never.
    pub(crate) raise_from_us: Option<u64>,
    /// Whether replicas move between brokers.
    pub(crate) moves: bool,
    /// Whether bits may flip in all replicas of a quorum, in different entries. Otherwise one is corrupt at a time.
    pub(crate) damages_all_replicas: bool,
    /// Whether [`FaultKind::BitFlip`] damages nothing but journals.
    pub(crate) damages_only_journals: bool,
    /// The fewest replicas that a partition is reassigned to.
    pub(crate) copies_min: u64,
    pub(crate) partitions: u32,
    /// How long faults occur, in microseconds.
    pub safety_us: u64,
    /// The number of shards of each broker at its first start.
    pub(crate) shards: Vec<u16>,
    /// Whether a restart may change a broker's number of shards.
    pub(crate) reshards: bool,
    /// Whether a shard takes turns while the disk works on its round. The thread of a real shard waits for the disk.
    pub(crate) turns_during_rounds: bool,
    pub(crate) turn_us: u64,
    /// Whether engines are told of a wrong wall clock. If they always were, no leader would have one for long.
    pub(crate) reports_clock_skew: bool,
    pub(crate) clock_jumps: ClockJumps,
    /// Whether the administrator transfers leadership.
    pub(crate) transfers: bool,
    /// Whether records are deleted, by requests and by retention.
    pub(crate) trims: bool,
    pub(crate) snapshot_interval_entries: u64,
    pub(crate) retention_interval_ms: u64,
    pub(crate) retention_bytes: Option<u64>,
    pub(crate) inflight_bytes_max: usize,
    pub(crate) catch_up: mq_engine::CatchUpLimits,
    pub(crate) sleep: mq_engine::SleepLimits,
    pub(crate) trash_grace_ms: u64,
    pub(crate) network: NetworkOptions,
    pub(crate) disk: DiskOptions,
    /// The options of the background scrub; `None` switches it off.
    pub(crate) scrub: Option<ScrubOptions>,
    /// `None`: no topic is compacted. Otherwise all are.
    pub(crate) compaction: Option<CompactionOptions>,
    pub(crate) load: LoadOptions,
    pub(crate) groups: GroupOptions,
    /// `None`: the run has no groups, or leaves its coordinators to the usual clients.
    pub(crate) contest: Option<Contest>,
    /// Whether clients make calls with idempotency keys. They do in most runs with transactions.
    pub(crate) has_keyed_calls: bool,
    /// From when the brokers of these calls use the partitions, if the level allows it, in microseconds; `None`: never.
    pub(crate) partition_keys_from_us: Option<u64>,
    /// `None`: the run has no queues. A sixth of the runs have some, and take a quarter longer.
    pub(crate) jobs: Option<JobOptions>,
    /// `None`: brokers publish nothing themselves. They do in about a sixth of the runs.
    pub(crate) publishers: Option<Route>,
    /// Whether the run has filters, recalls, half messages and access keys. A tenth of the runs of `swarm` do.
    pub(crate) has_decisions: bool,
    /// `None`: the run has no store. An eighth of the runs of `swarm` have one.
    pub(crate) archive: Option<ArchiveOptions>,
    /// Whether a second cluster follows this one's backups.
    pub(crate) has_standby: bool,
    /// Whether the run has recurring schedules.
    pub(crate) has_schedules: bool,
    /// `None`: the run has no jobs with names.
    pub(crate) named_jobs: Option<NamedJobOptions>,
    /// The mean time between two faults of each kind, in microseconds.
    pub(crate) faults: BTreeMap<FaultKind, u64>,
    /// The faults that begin when the others have ended, and stay. `None`: there are none, and brokers do not judge their
    /// condition.
    pub(crate) lasting_faults: Option<Vec<LastingFault>>,
    pub(crate) election_timeout_ms: u64,
}

impl RunConfig {
    /// Draws the configuration of a seed.
    #[must_use]
    pub fn draw(seed: u64, scenario: Scenario) -> RunConfig {
        let random = &mut Random::new(seed, "swarm");
        // This stream is separate, so that drawing more from it leaves the rest of the configuration unchanged.
        let mut members = Random::new(seed, "members");
        let (has_more, moves) = (members.one_in(2), members.one_in(2));
        let copies_min = if members.one_in(2) { 3 } else { 1 };
        let has_more = has_more || moves && copies_min > 1;
        let brokers = if has_more { members.between(4..=5) as usize } else { 3 };
        let trims = !random.one_in(4);
        let groups = GroupOptions::draw(&mut Random::new(seed, "groups"));
        let rot = draw_rot(&mut Random::new(seed, "rot"), scenario);
        let level = upgrade::draw_first_level(&mut Random::new(seed, "level"), scenario);
        let jobs = draw_jobs(&mut Random::new(seed, "queues"), scenario);
        let compaction = CompactionOptions::draw(&mut Random::new(seed, "compaction"), scenario);
        let publishers = draw_route(&mut Random::new(seed, "route"), jobs.is_some() || compaction.is_some());
        let extras = Extras::draw(&mut Random::new(seed, "extras"), scenario);
        RunConfig {
            seed,
            brokers,
            level,
            raise_from_us: None,
            moves,
            damages_all_replicas: !Random::new(seed, "all replicas").one_in(3),
            damages_only_journals: false,
            // With flipped bits, a partition with fewer replicas could lose its last good copy in a move.
            copies_min: if rot.contains_key(&FaultKind::BitFlip) { 3 } else { copies_min },
            partitions: random.between(2..=5) as u32,
            safety_us: random.between(40..=100) * 1_000_000,
            shards: (0..brokers).map(|_| random.between(1..=2) as u16).collect(),
            reshards: random.one_in(4),
            turns_during_rounds: random.one_in(2),
            turn_us: random.scaled(5..=200),
            reports_clock_skew: Random::new(seed, "skew").one_in(4),
            clock_jumps: ClockJumps::draw(&mut Random::new(seed, "clock jumps")),
            transfers: Random::new(seed, "transfers").one_in(2),
            trims,
            snapshot_interval_entries: random.scaled(5..=200),
            retention_interval_ms: random.scaled(200..=5_000),
            retention_bytes: (trims && random.one_in(2)).then(|| random.scaled(8_000..=200_000)),
            inflight_bytes_max: random.scaled(4_000..=1_000_000) as usize,
            catch_up: draw_catch_up(random),
            sleep: crate::sleep::draw_limits(seed),
            trash_grace_ms: random.scaled(1_000..=30_000),
            network: draw_network(random, &mut members, scenario),
            disk: draw_disk(random),
            scrub: draw_scrub(&mut Random::new(seed, "scrub")),
            compaction,
            load: draw_load(random, publishers.is_some()),
            groups,
            contest: draw_contest(&mut Random::new(seed, "contest"), &groups),
            has_keyed_calls: false,
            partition_keys_from_us: None,
            jobs,
            publishers,
            has_decisions: extras.has_decisions,
            archive: None,
            has_standby: scenario == Scenario::Standby,
            has_schedules: false,
            named_jobs: None,
            faults: draw_other_faults(random, seed, scenario, &groups, jobs.is_some()).chain(rot).collect(),
            lasting_faults: None,
            election_timeout_ms: mq_engine::ELECTION_TIMEOUT_MS,
        }
        .with_archive(extras.has_archive)
        .with_schedules(scenario)
        .with_named_jobs(scenario)
        .with_lasting_faults(scenario == Scenario::Liveness)
        .with_journal_damage(scenario)
        .with_raise(scenario)
        .without_long_waits()
        .with_keyed_calls()
    }

    /// In a quarter of these runs, the table of keys is so small that calls are slowed down.
    fn with_keyed_calls(mut self) -> RunConfig {
        let random = &mut Random::new(self.seed, "keyed calls");
        self.has_keyed_calls = self.groups.has_transactions && !random.one_in(3);
        self.groups.of_engine.key_window_ms = KEY_WINDOW_MS;
        if random.one_in(4) {
            self.groups.of_engine.key_bytes_max = 10_000;
        }
        let later_us = random.below(20_000_000);
        self.partition_keys_from_us = *random.pick(&[Some(0), Some(0), Some(later_us), None]);
        self
    }

    /// Replicas stay where they are, so that a sound majority of the brokers is one of most quorums too.
    fn with_lasting_faults(mut self, has_lasting_faults: bool) -> RunConfig {
        if has_lasting_faults {
            let random = &mut Random::new(self.seed, "lasting faults");
            self.brokers = *random.pick(&[3, 3, 5]);
            self.shards.resize(self.brokers, 1);
            self.moves = false;
            // A broker notices its disk by the inputs that wait for a shard.
            self.turns_during_rounds = false;
            self.safety_us /= 4;
            self.election_timeout_ms *= *random.pick(&[1, 1, 1, 2]);
            self.lasting_faults = Some(LastingFault::draw(random, self.brokers));
        }
        self
    }

    /// A journal is damaged only while the cluster can spare a whole disk, which flips and other faults seldom allow. So some
    /// runs of `corruption` have no flips, and few other faults.
    fn with_journal_damage(mut self, scenario: Scenario) -> RunConfig {
        if scenario == Scenario::Corruption && Random::new(self.seed, "journal damage").one_in(6) {
            self.damages_only_journals = true;
            self.faults.values_mut().for_each(|mean_us| *mean_us *= 16);
            self.faults.insert(FaultKind::BitFlip, JOURNAL_DAMAGE_MEAN_US);
            // Only logs that share a round begin to use the journal.
            self.disk.round_us_max = 20_000;
            // Only in its first lap can a journal's lost end pass for unwritten.
            self.disk.journal_unit_bytes *= 16;
        }
        self
    }

    /// A backup needs a leader in every quorum, so half of these runs have fewer faults. Most have transactions.
    fn with_archive(mut self, has_archive: bool) -> RunConfig {
        if has_archive {
            let random = &mut Random::new(self.seed, "archive");
            let calm_factor = *random.pick(&[1, 8]);
            self.faults.values_mut().for_each(|mean_us| *mean_us *= calm_factor);
            while !self.groups.has_transactions && !random.one_in(8) {
                self.groups = GroupOptions::draw(random);
            }
            self.archive = Some(ArchiveOptions::draw(random));
            self.safety_us /= 2;
            self.safety_us += 10_000_000;
            self.load.pause_us_max *= 3;
        }
        self
    }

    /// With `min.compaction.lag.ms`, records from a clock that was ahead are not compacted for up to a day. Healing may
    /// have to wait for that, and no run is so long.
    pub(crate) fn without_long_waits(mut self) -> RunConfig {
        if self.heals()
            && !self.are_clocks_believed()
            && let Some(compaction) = &mut self.compaction
        {
            compaction.lag_ms_min = 0;
        }
        self
    }

    /// The built-in `retention.ms` of the brokers. The judges of backups and of compaction expect no deletion by age.
    pub(crate) fn retention_ms_default(&self) -> i64 {
        match self.jobs {
            Some(jobs) if !jobs.deletes_acked && self.archive.is_none() && self.compaction.is_none() => {
                jobs.short_retention_ms
            }
            _ => TopicConfig::RETENTION_MS_DEFAULT,
        }
    }

    /// With the lowest bound, a pull gets one new record, and the workers of schedules and named jobs would fall behind.
    pub(crate) fn delivery_bound_ahead_count(&self) -> u64 {
        let without_jobs = if self.has_skipping_schedule() || self.named_jobs.is_some() { 64 } else { 1 };
        self.jobs.map_or(without_jobs, |options| options.bound_ahead_count)
    }

    /// Whether jobs outlast the built-in retention.
    pub(crate) fn has_short_retention(&self) -> bool {
        self.retention_ms_default() < TopicConfig::RETENTION_MS_DEFAULT
    }

    /// Whether a slow group reads the topic of the jobs, whose cleanup must wait for it. The judge of backups knows only the
    /// groups of the history, and a wrong clock may end the wait.
    pub(crate) fn has_group_on_jobs(&self) -> bool {
        self.jobs.is_some_and(|jobs| jobs.deletes_acked)
            && self.groups.members > 0
            && self.level >= GROUP_POSITIONS.level
            && self.archive.is_none()
            && self.compaction.is_none()
            && !self.has_wrong_clocks()
    }

    /// Whether the run has queues with limits on their rates and keys. The judge of backups does not know their topic, and a
    /// replica that has missed entries may have forgotten the rests of keys.
    pub(crate) fn has_flow_control(&self) -> bool {
        self.has_decisions
            && self.seed.is_multiple_of(2)
            && self.level >= QueueConfig::FLOW_CONTROL.level
            && self.archive.is_none()
            && !self.heals()
    }

    /// The configs of a topic without queues, which a short built-in retention must not reach.
    pub(crate) fn plain_topic_configs(&self) -> BTreeMap<String, String> {
        if self.has_short_retention() {
            return [("retention.ms".to_owned(), TopicConfig::RETENTION_MS_DEFAULT.to_string())].into();
        }
        BTreeMap::new()
    }

    /// The configs of a topic without queues that is compacted if the run has compaction.
    pub(crate) fn topic_configs(&self) -> BTreeMap<String, String> {
        self.compaction.map_or_else(|| self.plain_topic_configs(), |options| options.topic_configs())
    }

    /// Whether bits flip in this run.
    pub(crate) fn heals(&self) -> bool {
        self.faults.contains_key(&FaultKind::BitFlip)
    }

    /// How soon producers and readers must have recovered after the faults.
    pub(crate) fn deadlines(&self) -> mq_checker::Deadlines {
        let mut deadlines = mq_checker::Deadlines::default();
        if self.archive.is_some() {
            // A fetch from the store returns one of the tiny blocks.
            deadlines.read_us_max *= 10;
        }
        deadlines
    }

    /// Whether wall clocks may jump or drift.
    pub(crate) fn has_wrong_clocks(&self) -> bool {
        self.faults.keys().any(|kind| kind.is_of(Scenario::Time))
    }

    /// Whether every engine believes its wall clock at all times. No drift adds up to enough in a run.
    pub(crate) fn are_clocks_believed(&self) -> bool {
        !self.faults.contains_key(&FaultKind::ClockJump)
    }
}

/// The features that have a scenario of their own.
struct Extras {
    has_archive: bool,
    has_decisions: bool,
}

impl Extras {
    /// In `swarm`, half of the runs with one of the two features have both. Independent draws would seldom combine them.
    fn draw(random: &mut Random, scenario: Scenario) -> Extras {
        if !matches!(scenario, Scenario::Swarm | Scenario::Upgrades) {
            return Extras {
                has_archive: matches!(scenario, Scenario::Archive | Scenario::Standby),
                has_decisions: scenario == Scenario::Decisions,
            };
        }

        let choice = random.below(12);
        Extras { has_archive: matches!(choice, 0 | 1), has_decisions: matches!(choice, 1 | 2) }
    }
}

fn draw_rot(random: &mut Random, scenario: Scenario) -> BTreeMap<FaultKind, u64> {
    let mut rot = draw_faults(random, scenario, is_of_reads);
    if scenario == Scenario::Corruption {
        rot.insert(FaultKind::BitFlip, FREQUENT_FLIPS_MEAN_US);
    }
    if scenario == Scenario::Decisions {
        // A replica that has missed entries may forget a decision, as it may an ack.
        rot.remove(&FaultKind::BitFlip);
    }
    rot
}

/// The faults besides those of [`draw_rot`].
fn draw_other_faults(
    random: &mut Random,
    seed: u64,
    scenario: Scenario,
    groups: &GroupOptions,
    has_queues: bool,
) -> impl Iterator<Item = (FaultKind, u64)> + use<> {
    let is_of_queues = |kind| kind == FaultKind::DeposeQueueLeader;
    let common = draw_faults(random, scenario, |kind| {
        !is_of_reads(kind) && !is_of_groups(kind) && !is_of_queues(kind)
    });
    let of_groups = draw_faults(&mut Random::new(seed, "group faults"), scenario, |kind| {
        groups.members > 0 && is_of_groups(kind)
    });
    let of_queues = draw_faults(&mut Random::new(seed, "queue faults"), scenario, |kind| {
        has_queues && is_of_queues(kind)
    });
    common.into_iter().chain(of_groups).chain(of_queues)
}

fn draw_contest(random: &mut Random, groups: &GroupOptions) -> Option<Contest> {
    match random.below(8) {
        0 | 1 if groups.has_transactions => Some(Contest::Rivals),
        2 if groups.has_transactions => Some(Contest::Crowd),
        3 if groups.members > 0 => Some(Contest::Streams),
        _ => None,
    }
}

fn draw_jobs(random: &mut Random, scenario: Scenario) -> Option<JobOptions> {
    (random.one_in(6) || scenario == Scenario::Queues).then(|| JobOptions::draw(random))
}

/// `is_slow`: the run has queues or compaction, and so takes long even without publishers.
fn draw_route(random: &mut Random, is_slow: bool) -> Option<Route> {
    let has_publishers = random.one_in(if is_slow { 16 } else { 4 });
    has_publishers.then(|| *random.pick(&[Route::Topic, Route::Fanout, Route::AtLeastOnce]))
}

fn draw_network(random: &mut Random, members: &mut Random, scenario: Scenario) -> NetworkOptions {
    let delay_us_min = random.scaled(20..=1_000);
    let is_faulty = matches!(
        scenario,
        Scenario::Swarm
            | Scenario::Queues
            | Scenario::Corruption
            | Scenario::Network
            | Scenario::Archive
            | Scenario::Liveness
            | Scenario::Upgrades
            | Scenario::Standby
            | Scenario::Schedules
            | Scenario::Jobs
    );
    let mut rate = |most: u64| {
        let rate = random.scaled(1..=most) as u32;
        if is_faulty && random.one_in(2) { rate } else { 0 }
    };
    let (loss_ppm, duplicate_ppm, late_ppm) = (rate(20_000), rate(20_000), rate(2_000));
    NetworkOptions {
        delay_us_min,
        delay_us_max: delay_us_min * random.between(1..=10),
        loss_ppm,
        large_loss_ppm: match is_faulty && members.one_in(2) {
            true => members.scaled(20_000..=500_000) as u32,
            false => 0,
        },
        duplicate_ppm,
        late_ppm,
        reorders: is_faulty && random.one_in(2),
    }
}

fn draw_catch_up(random: &mut Random) -> mq_engine::CatchUpLimits {
    mq_engine::CatchUpLimits {
        cached_bytes_max: random.scaled(1_000..=4_000_000) as usize,
        window_bytes_max: random.scaled(100_000..=24_000_000) as usize,
    }
}

fn draw_disk(random: &mut Random) -> DiskOptions {
    let round_us_min = random.scaled(50..=2_000);
    DiskOptions {
        round_us_min,
        round_us_max: round_us_min * random.between(1..=10),
        segment_bytes: random.scaled(2_000..=64_000),
        preallocate_step_bytes: random.scaled(500..=8_000),
        index_interval_bytes: random.scaled(256..=8_192),
        state_log_bytes: random.scaled(4_000..=64_000),
        journal_unit_bytes: 1 << 10,
    }
}

/// Scrubs run faster and more often than in production, because runs are short and logs are small.
fn draw_scrub(random: &mut Random) -> Option<ScrubOptions> {
    let bytes_per_second = random.scaled(16_000..=256_000);
    let interval_ms = random.scaled(1_000..=20_000);
    random.one_in(2).then_some(ScrubOptions { bytes_per_second, interval_ms })
}

/// Producers leave a part of the time that a run may take to the publishers.
fn draw_load(random: &mut Random, has_publishers: bool) -> LoadOptions {
    let producers = random.between(3..=6);
    LoadOptions {
        producers: producers as usize,
        window: random.scaled(1..=16) as usize,
        pause_us_max: producers * random.between(11_500..=19_000) * if has_publishers { 3 } else { 2 } / 2,
        records_max: random.scaled(1..=8),
        value_bytes_max: random.scaled(40..=2_000),
        attempts_max: random.between(1..=4) as u32,
        timeout_us: random.scaled(500_000..=5_000_000),
        weak_acks_per_mille: if random.one_in(2) { random.below(300) } else { 0 },
        consumers: random.between(2..=4) as usize,
        fetch_bytes_max: random.scaled(16_000..=256_000) as usize,
        reads_any_every: random.between(1..=3) as usize,
        admin_us: random.scaled(200_000..=5_000_000),
    }
}

/// Kinds that have a stream of their own.
fn is_of_reads(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::BitFlip | FaultKind::ReadError)
}

/// Kinds for the runs with groups.
fn is_of_groups(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::FreezeOfAll | FaultKind::DeposeCoordinator)
}

/// Draws a random subset of the kinds of faults, and how often each occurs.
fn draw_faults(
    random: &mut Random,
    scenario: Scenario,
    is_wanted: impl Fn(FaultKind) -> bool,
) -> BTreeMap<FaultKind, u64> {
    let mut faults = BTreeMap::new();
    for kind in FaultKind::ALL.into_iter().filter(|kind| kind.is_of(scenario) && is_wanted(*kind)) {
        let mean_us = random.scaled(kind.mean_us()..=kind.mean_us() * 2);
        if random.one_in(2) {
            faults.insert(kind, mean_us);
        }
    }
    faults
}
