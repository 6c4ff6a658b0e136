//! The endings in which the standby's trouble lasts through its promotion: objects that never arrive, and full disks.

use super::{Pair, TURN_US, WAIT_US_MAX};
use crate::archive::arrivals::Replication;
use crate::archive::ending::problems;
use crate::sometimes;
use mq_model::controller::ArchiveAction;
use mq_model::image::Promotion;

/// Long enough for a few backups, and for brokers to restart.
const BACKUPS_US: u64 = 3_000_000;
/// Longer than the keeper's longest pause.
const RETRY_US: u64 = 11_000_000;
/// Less than the reserve, at which a broker refuses records.
const RESERVE_LEFT_BYTES: u64 = 200 << 10;

impl Pair<'_> {
    /// In half of the runs, some objects reach the standby after their manifests.
    pub(super) fn delay_objects(&mut self) {
        if self.random.one_in(2) {
            let one_in = self.random.between(3..=30);
            self.set_replication(Replication::Lagging { one_in });
        }
    }

    fn set_replication(&mut self, replication: Replication) {
        self.standby.context.archive().store.arrivals.replication = replication;
    }

    fn pass(&mut self, duration_us: u64) -> Result<(), String> {
        (0..duration_us / TURN_US).try_for_each(|_| self.take_turn())
    }

    /// The last manifests arrive without some of their objects. The standby must begin no step that it cannot finish.
    pub(super) fn lose_replication(&mut self) -> Result<(), String> {
        self.standby.heal();
        self.until("no step finishes", |pair| Ok(!pair.state().is_within_step()))?;
        self.primary_archive().down_until_us = u64::MAX;
        self.pass(BACKUPS_US)?;
        self.primary_archive().down_until_us = 0;
        let before = self.state();
        if before.is_within_step() {
            return self.fail_over(); // a step was beginning when the store went down
        }

        self.is_primary_running = false;
        self.set_replication(Replication::Ended);
        self.pass(RETRY_US)?;
        // A standby that has lost records of its own applies the same backup again.
        self.until("a step has begun without its objects, and does not finish", |pair| {
            let state = pair.state();
            Ok(!state.is_within_step() || state.begun.backup == before.begun.backup)
        })?;
        sometimes!("standby: the replication of the store ended");
        self.promote(forced(self.state().begun.backup.number))
    }

    /// All disks of the standby fill up. A forced promotion must end although they stay full.
    pub(super) fn fill_disks(&mut self) -> Result<(), String> {
        self.standby.heal();
        self.pass(RETRY_US)?;
        for broker in &mut self.standby.brokers {
            broker.disk.limit_free_space(RESERVE_LEFT_BYTES);
        }
        self.pass(BACKUPS_US)?;
        self.is_primary_running = false;

        let promotion = forced(self.state().begun.backup.number);
        for _ in 0..WAIT_US_MAX / TURN_US {
            if self.standby.newest_image().catalog.promoted.is_some() {
                sometimes!("standby: full disks were promoted");
                return self.promote(promotion);
            }
            if self.state().promotion.is_none() {
                self.standby.tell_controller(ArchiveAction::Promote(promotion));
            }
            self.take_turn()?;
        }
        Err(format!(
            "S8: full disks prevent the promotion: {:?}; {:?}",
            problems(&self.standby),
            self.state()
        ))
    }
}

fn forced(backup_number: u64) -> Promotion {
    Promotion { token: 1, backup_number, accepts_incomplete: true, fences: true }
}
