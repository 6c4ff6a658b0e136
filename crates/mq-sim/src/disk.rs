//! A broker's disk: the in-memory disk, its latencies, and the operations that fail.

use crate::bit_flips::BitFlips;
use crate::journal_damage::JournalDamage;
use crate::journal_flips;
use crate::random::Random;
use crate::run_config::DiskOptions;
use crate::sometimes;
use mq_log::disk::{Crash, Fault};
use mq_log::{MemDisk, PersistError};
use mq_writer::{DiskReserve, DiskSpace};
use std::error::Error;
use std::io;
use std::ops::Range;

/// The error number of an operation that a planned fault has failed.
const EIO: i32 = 5;
/// A round fails with this text if a checkpoint has met the error of a planned fault.
const FAILED_CHECKPOINT: &str = "a checkpoint's sync of this file has failed";
/// How many times slower a slow disk is.
const SLOW_TIMES: u64 = 100;
/// Records are refused when less than this is free, in bytes, so that votes, trims and deletions still find room.
const RESERVE_BYTES: u64 = 256 << 10;

/// The size of the ballast, in bytes.
const BALLAST_BYTES: u64 = 64 << 10;

/// A broker's disk.
#[derive(Debug)]
pub(crate) struct BrokerDisk {
    mem: MemDisk,
    options: DiskOptions,
    random: Random,
    /// How many active faults slow the disk down.
    pub(crate) slow_faults: u32,
    /// What a lasting fault adds to each round, in microseconds.
    pub(crate) extra_round_us: u64,
    /// How many active faults make the disk hang.
    pub(crate) hang_faults: u32,
    /// The first operation at which a planned fault stops the process.
    stop_at: Option<u64>,
    /// The first operation that a planned fault makes fail.
    error_at: Option<u64>,
    /// The reads that planned faults make fail, by number.
    read_errors: Vec<Range<u64>>,
    /// The reads of the next process that fail, counted from its first one.
    read_errors_at_start: Option<Range<u64>>,
    /// All flipped bits.
    pub(crate) bit_flips: BitFlips,
    pub(crate) journal_damage: JournalDamage,
    capacity_bytes: Option<u64>,
    /// The reserve of the running process.
    reserve: Option<DiskReserve<MemDisk>>,
}

impl BrokerDisk {
    /// A disk without faults.
    pub(crate) fn new(mem: MemDisk, options: DiskOptions, random: Random) -> BrokerDisk {
        BrokerDisk {
            mem,
            options,
            random,
            slow_faults: 0,
            extra_round_us: 0,
            hang_faults: 0,
            stop_at: None,
            error_at: None,
            read_errors: Vec::new(),
            read_errors_at_start: None,
            bit_flips: BitFlips::default(),
            journal_damage: JournalDamage::default(),
            capacity_bytes: None,
            reserve: None,
        }
    }

    /// Finds the ballast and, on a full disk, releases it so that the log can be opened.
    pub(crate) fn open_reserve(&mut self) -> io::Result<()> {
        let mut reserve = DiskReserve::open(self.mem.clone(), RESERVE_BYTES, BALLAST_BYTES)?;
        reserve.make_room_for_start()?;
        self.reserve = Some(reserve);
        Ok(())
    }

    /// The in-memory disk.
    pub(crate) fn mem(&self) -> &MemDisk {
        &self.mem
    }

    /// The options with which a process opens its logs.
    pub(crate) fn log_options(&mut self, shards: u16) -> mq_log::Options {
        let mut salt_seed = [0; 32];
        salt_seed[..8].copy_from_slice(&self.random.draw().to_le_bytes());
        mq_log::Options {
            segment_size_bytes_max: self.options.segment_bytes,
            preallocate_step_bytes: self.options.preallocate_step_bytes,
            index_interval_bytes: self.options.index_interval_bytes,
            state_log_size_bytes_max: self.options.state_log_bytes,
            // In half of the processes, direct writes and others take turns.
            direct_write_bytes_min: salt_seed[0].is_multiple_of(2).then_some(2 * u64::from(salt_seed[1])),
            cached_tail_bytes_max: 1,
            // A quarter of the processes have no journal, and in most others it goes round many times.
            journal_bytes: u64::from(salt_seed[2].saturating_sub(64)) * self.options.journal_unit_bytes,
            journaled_bytes_max: 64 << (salt_seed[3] % 8 + 3),
            tail_bytes_max: u64::from(salt_seed[4].saturating_sub(128)) << 8,
            // In half of the processes, all logs that are not being written are closed.
            open_logs_kept_count: usize::from(salt_seed[5] % 2) << 10,
            fetches_lost_tails: true,
            ..mq_log::Options::new(shards, salt_seed)
        }
    }

    /// The size limit of a segment.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes
    }

    /// How long the next round takes, in microseconds.
    pub(crate) fn round_us(&mut self) -> u64 {
        let round_us = self.random.between(self.options.round_us_min..=self.options.round_us_max);
        let tail = if self.random.one_in(100) { 10 } else { 1 };
        // Slow or an outlier, not both: rounds that outlast every timeout are the job of hang faults.
        self.extra_round_us + round_us * if self.slow_faults > 0 { SLOW_TIMES } else { tail }
    }

    /// How long the next read takes, in microseconds.
    pub(crate) fn read_us(&mut self) -> u64 {
        self.random.between(10..=200) * if self.slow_faults > 0 { SLOW_TIMES } else { 1 }
    }

    /// Stops the process at one of the next operations.
    pub(crate) fn plan_stop(&mut self, operations_ahead: u64) {
        let at = self.mem.operations() + operations_ahead;
        self.stop_at = Some(self.stop_at.map_or(at, |earlier| earlier.min(at)));
        self.mem.plan_fault(at, Fault::Stop);
    }

    /// Makes one of the next writes or syncs fail.
    pub(crate) fn plan_error(&mut self, operations_ahead: u64) {
        let at = self.mem.operations() + operations_ahead;
        self.error_at = Some(self.error_at.map_or(at, |earlier| earlier.min(at)));
        self.mem.plan_fault(at, Fault::Io);
    }

    /// Makes a run of reads fail, beginning after this many more reads.
    pub(crate) fn plan_read_errors(&mut self, reads_ahead: u64, count: u64) {
        let first = self.mem.reads() + reads_ahead;
        self.read_errors.push(first..first + count);
        (first..first + count).for_each(|read| self.mem.plan_read_error(read));
    }

    /// Makes a run of reads fail in the next process.
    pub(crate) fn plan_read_errors_at_start(&mut self, reads_ahead: u64, count: u64) {
        self.read_errors_at_start = Some(reads_ahead..reads_ahead + count);
    }

    /// Whether a planned fault has stopped the process.
    pub(crate) fn has_stopped(&self) -> bool {
        self.stop_at.is_some_and(|at| self.mem.operations() > at)
    }

    /// Whether a planned fault has failed an operation of this process.
    fn has_failed(&self) -> bool {
        self.error_at.is_some_and(|at| self.mem.operations() > at)
    }

    /// Whether a planned fault of a write or a sync has caused this error. The log tolerates some of those, and they must
    /// not excuse a failure of another kind.
    pub(crate) fn is_planned_write_error(&self, error: &(dyn Error + 'static)) -> bool {
        let recalls_failure = match error.downcast_ref() {
            Some(PersistError::Failed) => true,
            _ => error.to_string().contains(FAILED_CHECKPOINT),
        };
        self.has_failed() && (has_eio(error) || recalls_failure)
    }

    /// Whether a planned fault has caused this error of an operation that began at the read `first_read`. The fault need
    /// not have hit the latest read: the log reads on to see whether an error repeats.
    pub(crate) fn is_planned_read_error(&self, error: &(dyn Error + 'static), first_read: u64) -> bool {
        let was_hit =
            |planned: &Range<u64>| planned.start.max(first_read) < planned.end.min(self.mem.reads());
        has_eio(error) && self.read_errors.iter().any(was_hit)
    }

    /// Ends the process, or cuts the machine's power, which loses unsynced data. Clears the planned faults.
    pub(crate) fn crash(&mut self, is_power_loss: bool) {
        let crash = if is_power_loss { Crash::Machine { seed: self.random.draw() } } else { Crash::Process };
        self.mem = self.mem.crash(crash);
        if is_power_loss && !self.journal_damage.is_pending() {
            journal_flips::flip(&self.mem, &mut self.random);
        }
        self.journal_damage.strike(&self.mem, is_power_loss, &mut self.random);
        self.reserve = None;
        (self.stop_at, self.error_at) = (None, None);
        self.read_errors.clear();
        if let Some(reads) = self.read_errors_at_start.take() {
            self.plan_read_errors(reads.start, reads.end - reads.start);
        }
    }

    /// Replaces the disk by an empty one.
    pub(crate) fn wipe(&mut self) {
        self.mem = MemDisk::new();
        self.journal_damage = JournalDamage::default();
        (self.read_errors, self.bit_flips) = (Vec::new(), BitFlips::default());
        if let Some(capacity_bytes) = self.capacity_bytes {
            self.mem.set_capacity_bytes(capacity_bytes);
        }
    }

    /// How many operations of a round are done before a crash interrupts it.
    pub(crate) fn crash_operation(&mut self) -> u64 {
        self.random.below(12)
    }

    /// Leaves only this much free space, as if another program had filled the disk.
    pub(crate) fn limit_free_space(&mut self, free_bytes: u64) {
        let capacity_bytes = self.mem.space_bytes() + free_bytes;
        self.capacity_bytes = Some(capacity_bytes);
        self.mem.set_capacity_bytes(capacity_bytes);
    }

    /// Ends the shortage of space.
    pub(crate) fn lift_space_limit(&mut self) {
        self.capacity_bytes = None;
        self.mem.set_capacity_bytes(u64::MAX);
    }

    /// Whether an I/O error is due to a full disk, and the disk can be full.
    pub(crate) fn is_full(&self, error: &io::Error) -> bool {
        self.capacity_bytes.is_some() && error.kind() == io::ErrorKind::StorageFull
    }

    /// Ends all faults and cancels the planned ones.
    pub(crate) fn clear_faults(&mut self) {
        self.mem.forget_faults();
        (self.slow_faults, self.hang_faults) = (0, 0);
        self.extra_round_us = 0;
        // A stop or an error that has happened still counts, also if the process has not noticed it yet.
        self.stop_at = self.stop_at.filter(|_| self.has_stopped());
        self.error_at = self.error_at.filter(|_| self.has_failed());
        (self.read_errors, self.read_errors_at_start) = (Vec::new(), None);
        self.lift_space_limit();
    }
}

fn has_eio(error: &(dyn Error + 'static)) -> bool {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes.filter_map(|cause| cause.downcast_ref::<io::Error>()?.raw_os_error()).any(|code| code == EIO)
}

impl DiskSpace for BrokerDisk {
    fn has_room(&mut self, had_room: bool) -> bool {
        let Some(reserve) = &mut self.reserve else { return true };
        // Asking for the free space adds up all files. Without a limit, only missing ballast makes that worthwhile.
        let is_certain = self.capacity_bytes.is_none() && reserve.ballast_bytes() == BALLAST_BYTES;
        is_certain || reserve.has_room(had_room)
    }

    fn release_ballast(&mut self) -> bool {
        sometimes!("a disk was full while a write was due");
        let is_released = self.reserve.as_mut().is_some_and(DiskSpace::release_ballast);
        if is_released {
            sometimes!("the ballast was released on a full disk");
        }
        is_released
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_log::Disk;

    fn new_disk() -> BrokerDisk {
        let options = DiskOptions {
            round_us_min: 1,
            round_us_max: 1,
            segment_bytes: 1 << 20,
            preallocate_step_bytes: 1 << 10,
            index_interval_bytes: 1 << 10,
            state_log_bytes: 1 << 20,
            journal_unit_bytes: 1 << 10,
        };
        BrokerDisk::new(MemDisk::new(), options, Random::new(0, "disk"))
    }

    #[test]
    fn the_end_of_all_faults_cancels_only_an_error_that_has_not_happened() {
        let mut disk = new_disk();
        disk.plan_error(0);
        disk.clear_faults();
        assert!(disk.mem().sync_all().is_ok() && !disk.has_failed());

        disk.plan_error(0);
        let error = disk.mem().sync_all().unwrap_err();
        disk.clear_faults();
        assert!(disk.is_planned_write_error(&error));
        assert!(!disk.is_planned_write_error(&io::Error::from(io::ErrorKind::NotFound)));
    }

    #[test]
    fn the_end_of_all_faults_cancels_only_a_stop_that_has_not_happened() {
        let mut disk = new_disk();
        disk.plan_stop(0);
        disk.clear_faults();
        assert!(disk.mem().sync_all().is_ok() && !disk.has_stopped());

        disk.plan_stop(0);
        assert!(disk.mem().sync_all().is_err());
        disk.clear_faults();
        assert!(disk.has_stopped());
    }
}
