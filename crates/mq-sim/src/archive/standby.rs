//! Runs a primary and its standby side by side, each with its own faults. They share nothing but the primary's archive, which
//! the standby often cannot reach. The run ends with a failover or a switchover, and `judge` has the rules.

mod hardships;
mod judge;
mod survivors;

use super::ending::problems;
use super::store::{Objects, PRIMARY_ID, PrimaryArchive, at_once};
use crate::random::Random;
use crate::run_config::{RunConfig, Scenario};
use crate::schedules::wait_for_ticks;
use crate::transcript::TranscriptDetail;
use crate::world::World;
use mq_log::ScrubOptions;
use mq_model::controller::ArchiveAction;
use mq_model::image::{Backup, Image, Promotion, Restore, Schedule, Standby};
use std::sync::Arc;

/// The two clusters take turns of this length.
const TURN_US: u64 = 50_000;
/// How long a condition may take after the faults. The keeper's longest pause is ten seconds.
const WAIT_US_MAX: u64 = 60_000_000;
/// The longest time for which faults go on during a hand-over, after it, and during a promotion.
const FAULTS_US_MAX: u64 = 8_000_000;
/// Long enough for tombstones and backups to expire.
const OUTAGE_US_MAX: u64 = 15_000_000;

struct Pair<'a> {
    primary: &'a mut World,
    standby: World,
    random: Random,
    now_us: u64,
    is_primary_running: bool,
    /// The restore with which the operator starts the standby.
    restore: Restore,
    /// The standby's image when a step was last judged.
    judged: Arc<Image>,
}

pub(crate) fn live_with_standby(primary: &mut World, is_printed: bool) -> Result<(), String> {
    let mut pair = Pair::start(primary, is_printed);
    pair.delay_objects();
    while pair.now_us < pair.primary.config.safety_us / 2 {
        pair.interrupt_store();
        pair.take_turn()?;
    }
    pair.primary_archive().down_until_us = 0;
    pair.until("no backup is applied", |pair| Ok(pair.state().applied().is_some()))?;

    match pair.random.below(5) {
        0 => pair.switch_over()?,
        1 => pair.fail_over()?,
        2 => pair.lose_replication()?,
        3 => pair.fill_disks()?,
        _ => pair.lose_store()?,
    }
    pair.standby.heal();
    pair.until("the promoted cluster cannot be read", Pair::check_promoted)?;
    pair.standby.context.archive().judge.check_objects()?;
    pair.continue_clients()?;
    wait_for_ticks(&mut pair.standby).map_err(|what| format!("{what} (on the standby)"))?;

    let hash = pair.standby.context.transcript.hash();
    pair.primary.context.step(&[102, hash], || "the standby has ended".to_owned());
    pair.standby.context.history.finish().map_or(Ok(()), |what| Err(format!("{what} (on the standby)")))
}

impl<'a> Pair<'a> {
    fn start(primary: &'a mut World, is_printed: bool) -> Pair<'a> {
        let mut random = Random::new(primary.config.seed, "standby");
        let mut config = RunConfig {
            compaction: primary.config.compaction,
            jobs: None,
            named_jobs: None,
            moves: false,
            has_schedules: primary.config.has_schedules,
            // No client reads a standby, so only the scrub finds its flipped bits.
            scrub: Some(ScrubOptions { bytes_per_second: 256_000, interval_ms: 5_000 }),
            ..RunConfig::draw(random.draw(), Scenario::Standby)
        };
        config.groups.of_engine = mq_groups::Options::default();
        let detail = if is_printed { TranscriptDetail::Print } else { TranscriptDetail::HashOnly };
        let mut standby = World::new(config.without_long_waits(), detail);

        let objects = primary.context.archive().store.objects.clone();
        standby.context.archive().store.primary =
            Some(PrimaryArchive { objects, read_manifests: Objects::default(), down_until_us: 0 });
        primary.start();
        standby.start_brokers();
        standby.start_faults();
        let restore = Restore {
            token: random.draw() | 1,
            archive_id: PRIMARY_ID.to_owned(),
            standby: Some(Box::default()),
            ..Restore::default()
        };
        Pair {
            primary,
            standby,
            random,
            now_us: 0,
            is_primary_running: true,
            restore,
            judged: Arc::default(),
        }
    }

    fn primary_archive(&mut self) -> &mut PrimaryArchive {
        self.standby.context.archive().store.primary.as_mut().expect("this cluster is the standby")
    }

    fn state(&self) -> Standby {
        self.standby.newest_image().catalog.standby().cloned().unwrap_or_default()
    }

    fn take_turn(&mut self) -> Result<(), String> {
        self.now_us += TURN_US;
        if self.is_primary_running {
            self.primary.run_until(self.now_us)?;
        }
        self.standby.run_until(self.now_us).map_err(|what| format!("{what} (on the standby)"))?;
        if self.is_primary_running && self.random.one_in(4) {
            self.set_up();
        }
        self.check_step()
    }

    /// Schedules backups on the primary, and starts the standby when there is one.
    fn set_up(&mut self) {
        let (primary, standby) = (self.primary.newest_image(), self.standby.newest_image());
        if !primary.catalog.is_scheduled() {
            let schedule =
                Schedule { every_ms: 1_000, keep_ms: self.random.scaled(2_000..=15_000), since_ms: 0 };
            self.primary.tell_controller(ArchiveAction::Schedule(schedule));
        }
        let is_ready =
            standby.brokers.len() == self.standby.brokers.len() && primary.catalog.last_backup().is_some();
        if !standby.catalog.is_open() {
            self.standby.tell_controller(ArchiveAction::Open(()));
        } else if is_ready && standby.catalog.restore.is_none() {
            self.standby.tell_controller(ArchiveAction::BeginRestore(self.restore.clone()));
        }
    }

    fn interrupt_store(&mut self) {
        if self.random.one_in(400) {
            self.primary_archive().down_until_us = self.now_us + self.random.below(OUTAGE_US_MAX);
        }
    }

    /// Takes turns until the condition holds. If that takes long, all faults end, and then it must hold in time (S8).
    fn until(
        &mut self,
        what: &str,
        mut holds: impl FnMut(&mut Self) -> Result<bool, String>,
    ) -> Result<(), String> {
        let faulty_count = FAULTS_US_MAX / TURN_US;
        for turn in 0..faulty_count + WAIT_US_MAX / TURN_US {
            if holds(self)? {
                return Ok(());
            }
            if turn == faulty_count {
                self.primary.heal();
                self.standby.heal();
            }
            self.take_turn()?;
        }
        let problems = [problems(self.primary), problems(&self.standby)];
        Err(format!("S8: {what} although the faults are over: {problems:?}; {:?}", self.state()))
    }

    fn switch_over(&mut self) -> Result<(), String> {
        let mut last = Backup::default();
        self.until("the hand-over does not end", |pair| {
            Ok(pair.hand_over().map(|backup| last = backup).is_some())
        })?;
        for _ in 0..self.random.below(FAULTS_US_MAX / TURN_US) {
            self.take_turn()?;
        }
        self.check_nothing_follows(&last)?;
        self.fail_over()
    }

    /// Returns the last backup once it is complete.
    fn hand_over(&mut self) -> Option<Backup> {
        let catalog = Arc::clone(&self.primary.newest_image().catalog);
        let name = catalog.hand_over.as_ref().map(|hand_over| &hand_over.backup_name);
        let taken = catalog.backups.iter().find(|backup| Some(&backup.name) == name);
        if taken.is_some_and(|backup| backup.lacks.is_empty()) {
            return taken.cloned();
        }
        if catalog.restore.is_some() {
            self.primary.tell_controller(ArchiveAction::CancelRestore(()));
        } else if catalog.wanted_name.is_empty() && self.random.one_in(4) {
            self.primary.tell_controller(ArchiveAction::HandOver(format!("hand-over-{}", self.now_us)));
        }
        None
    }

    fn fail_over(&mut self) -> Result<(), String> {
        self.is_primary_running = false;
        let (archive, begun) = (self.primary_archive().objects.observed(), self.state().begun.backup);
        // A contested archive has no backup to go on with, and the one of an unfinished step may have expired.
        let newest = at_once(mq_archive::newest_backup(&archive, begun.number..=u64::MAX)).ok().flatten();
        let backup_number = newest.as_ref().map_or(begun.number, |newest| newest.backup.number);
        self.promote(Promotion {
            token: 1,
            backup_number,
            accepts_incomplete: newest.is_none(),
            fences: true,
        })
    }

    /// Half of these runs wait for a step to interrupt.
    fn lose_store(&mut self) -> Result<(), String> {
        if self.random.one_in(2) {
            self.until("no step begins", |pair| Ok(pair.state().is_within_step()))?;
        }
        self.is_primary_running = false;
        self.primary_archive().down_until_us = u64::MAX;
        self.promote(Promotion { token: 1, backup_number: 0, accepts_incomplete: true, fences: false })
    }

    fn promote(&mut self, promotion: Promotion) -> Result<(), String> {
        self.until("the promotion does not end", |pair| {
            if let Some(promoted) = &pair.standby.newest_image().catalog.promoted {
                let is_as_asked =
                    !promoted.is_incomplete && promoted.backup.number >= promotion.backup_number;
                return (is_as_asked || promotion.accepts_incomplete)
                    .then_some(true)
                    .ok_or(format!("S3: {promoted:?}"));
            }
            if pair.state().promotion.is_none() {
                pair.standby.tell_controller(ArchiveAction::Promote(promotion));
            }
            Ok(false)
        })
    }
}
