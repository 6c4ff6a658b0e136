//! Watches how much memory the broker uses, and tells the engines its [`Pressure`].
//!
//! The counts of state and the pool's permits are estimates, and some memory is in neither. So the memory is also measured,
//! and near the limit the broker raises an *alarm*, as RabbitMQ does. New records are what makes most memory grow, so the
//! alarm blocks them. Reads, acknowledgements and operators continue, because they are what frees memory.
//!
//! Blocked producers free their memory only by storing it (see `waiting`). So all memory counts for raising the alarm, but
//! the alarm ends as soon as the other memory is below the threshold, and the producers then get some time to drain.

use super::{Footprint, MemoryLimit, MemoryPool};
use crate::shards::inbox::Inboxes;
use mq_engine::Input;
use mq_model::keys::Pace;
use mq_model::pressure::{Pressure, StateBytes, StateKind};
use mq_types::{BrokerId, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How often the memory is measured. The engines count their state as often.
const INTERVAL: Duration = Duration::from_millis(100);
/// The alarm ends when the memory has been below its threshold for this long. A second, lower threshold would never be
/// reached by a broker whose stored state lies between the two.
const CALM_TIME_MIN: Duration = Duration::from_secs(1);
/// For this long after an alarm, the waiting memory raises no new one. Blocked batches are retried after a pause, and would
/// miss a shorter time.
const DRAIN_TIME: Duration = Duration::from_secs(3);
/// How often the log says at most that the alarm is raised.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Measures the memory of the process; `None`: the system does not report it.
pub type MemoryProbe = Arc<dyn Fn() -> Option<Footprint> + Send + Sync>;

/// The memory of a broker at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The stored state of all shards.
    pub state: StateBytes,
    /// `None`: the memory is not measured.
    pub footprint: Option<Footprint>,
    /// The pressure that follows from both.
    pub pressure: Pressure,
    /// When the alarm was last raised, in ms since the Unix epoch.
    pub alarm_raised_at_ms: Option<i64>,
}

/// The latest counts of the shards, and the latest reading.
#[derive(Default)]
pub(crate) struct Gauge {
    shards: Mutex<BTreeMap<ShardId, StateBytes>>,
    reading: watch::Sender<Reading>,
    /// The brokers whose alarm is raised, including this one, as the engine of shard 0 knows them.
    alarmed_brokers: watch::Sender<Vec<BrokerId>>,
}

impl Gauge {
    pub(crate) fn set_state(&self, shard: ShardId, state: StateBytes) {
        self.shards.lock().insert(shard, state);
    }

    pub(crate) fn set_alarmed_brokers(&self, brokers: Vec<BrokerId>) {
        self.alarmed_brokers.send_replace(brokers);
    }

    fn state(&self) -> StateBytes {
        let mut sum = StateBytes::default();
        self.shards.lock().values().for_each(|state| sum += *state);
        sum
    }
}

impl Reading {
    /// Whether producers are blocked.
    pub fn is_alarmed(&self) -> bool {
        self.pressure.has(Pressure::ALARM)
    }

    /// The measured memory that counts against the limit.
    pub fn measured_bytes(&self) -> Option<usize> {
        self.footprint.map(|footprint| (footprint.heap_bytes + footprint.socket_bytes) as usize)
    }

    /// Whether the measured memory is at or above the alarm's threshold.
    fn is_high(&self, limit: MemoryLimit) -> bool {
        self.measured_bytes().is_some_and(|bytes| bytes >= limit.alarm_bytes())
    }

    /// The reading without the waiting memory. Not every system counts socket buffers, so they never offset the heap.
    fn without(self, waiting: Footprint) -> Reading {
        let footprint = self.footprint.map(|all| Footprint {
            heap_bytes: all.heap_bytes.saturating_sub(waiting.heap_bytes),
            socket_bytes: all.socket_bytes.saturating_sub(waiting.socket_bytes),
        });
        Reading { footprint, ..self }
    }
}

impl MemoryPool {
    /// The latest reading of the broker's memory.
    pub fn reading(&self) -> Reading {
        *self.gauge.reading.borrow()
    }

    /// Whether any broker of the cluster has raised its alarm.
    pub fn has_alarm_anywhere(&self) -> bool {
        !self.gauge.alarmed_brokers.borrow().is_empty()
    }

    /// One of these brokers whose alarm is raised.
    pub(crate) fn alarmed_broker(&self, is_wanted: impl Fn(BrokerId) -> bool) -> Option<BrokerId> {
        self.gauge.alarmed_brokers.borrow().iter().copied().find(|broker| is_wanted(*broker))
    }

    /// Waits while the alarm of any of these brokers is raised.
    pub(crate) async fn until_no_alarm(&self, is_wanted: impl Fn(BrokerId) -> bool) {
        let mut alarmed = self.gauge.alarmed_brokers.subscribe();
        _ = alarmed.wait_for(|brokers| !brokers.iter().copied().any(&is_wanted)).await;
    }
}

/// Decides when the alarm is raised.
#[derive(Default)]
struct Alarm {
    /// When the memory that counts was last at or above the threshold.
    high_at: Option<Instant>,
}

impl Alarm {
    /// Takes a reading. `waiting` measures the waiting memory.
    fn is_raised(
        &mut self,
        reading: Reading,
        limit: MemoryLimit,
        waiting: impl FnOnce() -> Footprint,
        now: Instant,
    ) -> bool {
        if reading.is_high(limit)
            && (!self.is_raised_or_draining(now) || reading.without(waiting()).is_high(limit))
        {
            self.high_at = Some(now);
        }
        self.high_at.is_some_and(|at| now - at < CALM_TIME_MIN)
    }

    fn is_raised_or_draining(&self, now: Instant) -> bool {
        self.high_at.is_some_and(|at| now - at < CALM_TIME_MIN + DRAIN_TIME)
    }
}

/// Runs until it is cancelled.
pub(crate) async fn run(
    memory: MemoryPool,
    probe: Option<MemoryProbe>,
    inboxes: Inboxes,
    key_window_ms: u64,
) {
    let (limit, mut alarm) = (memory.limit(), Alarm::default());
    let mut logged_at: Option<Instant> = None;
    let (began, mut key_pace) = (Instant::now(), Pace::default());
    loop {
        tokio::time::sleep(INTERVAL).await;
        let before = memory.reading();
        let mut reading = Reading { state: memory.gauge.state(), ..before };
        reading.footprint = probe.as_ref().and_then(|measure| measure());

        // Pages that the allocator keeps for reuse must not block anybody.
        if reading.is_high(limit) {
            mq_platform::platform().release_free_memory();
            reading.footprint = probe.as_ref().and_then(|measure| measure());
        }

        let mut limits = limit.state_limits();
        let (used_bytes, now_ms) = (reading.state[StateKind::Keys], began.elapsed().as_millis() as u64);
        limits.bytes[StateKind::Keys] =
            key_pace.ceiling_bytes(used_bytes, limits.bytes[StateKind::Keys], key_window_ms, now_ms);
        reading.pressure = limits.pressure(reading.state);
        let now = Instant::now();
        if alarm.is_raised(reading, limit, || memory.measure_waiting(), now) {
            reading.pressure = reading.pressure.with(Pressure::ALARM);
        }
        let is_new_alarm = reading.is_alarmed() && !before.is_alarmed();
        if is_new_alarm {
            reading.alarm_raised_at_ms = Some(crate::wall_ms());
        }

        if reading.pressure != before.pressure {
            inboxes.iter().for_each(|inbox| inbox.push([Input::Memory(reading.pressure)]));
        }
        memory.gauge.reading.send_replace(reading);

        let may_log = logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        if may_log && reading.pressure.refuses_more_than(before.pressure) {
            logged_at = Some(Instant::now());
            for message in crate::health::memory::problems(&memory) {
                tracing::warn!("this broker {message}");
            }
        }
        memory.give_way(reading.state.total(), alarm.is_raised_or_draining(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Purpose;

    const MIB: usize = 1 << 20;

    #[test]
    fn the_alarm_ends_by_itself_just_below_its_threshold() {
        let (limit, begun, mut alarm) = (MemoryLimit::new(256 * MIB), Instant::now(), Alarm::default());
        let mut at = |ms, mib: u64| {
            let footprint = Some(Footprint { heap_bytes: mib << 20, socket_bytes: 0 });
            let reading = Reading { footprint, ..Reading::default() };
            alarm.is_raised(reading, limit, Footprint::default, begun + Duration::from_millis(ms))
        };
        assert_eq!([at(0, 203), at(100, 204), at(200, 203), at(1_099, 203)], [false, true, true, true]);
        assert!(!at(1_100, 203));
    }

    #[test]
    fn waiting_memory_raises_the_alarm_but_only_other_memory_prolongs_it() {
        let limit = MemoryLimit::new(256 * MIB);
        let begun = Instant::now();
        let mut alarm = Alarm::default();
        let waiting = || Footprint { heap_bytes: 20 << 20, socket_bytes: 50 << 20 };
        let mut at = |ms, mib: u64| {
            let footprint = Some(Footprint { heap_bytes: mib << 20, socket_bytes: 0 });
            let reading = Reading { footprint, ..Reading::default() };
            alarm.is_raised(reading, limit, waiting, begun + Duration::from_millis(ms))
        };
        assert_eq!([at(0, 223), at(999, 223), at(1_000, 223), at(3_999, 223)], [true, true, false, false]);
        assert!(at(4_000, 223), "the time to drain is over");
        assert_eq!([at(5_000, 223), at(5_100, 224), at(6_100, 224)], [false, true, true]);
    }

    #[test]
    fn state_beyond_its_share_takes_from_the_pool_but_leaves_the_reserves() {
        let memory = MemoryPool::new(MemoryLimit::new(256 * MIB));
        let budget = memory.budget(Purpose::Responses, usize::MAX);
        let capacity_mib = |state_mib: usize| {
            memory.give_way(state_mib * MIB, false);
            budget.capacity_bytes() / MIB
        };
        assert_eq!([0, 56, 86, 104, 1_000, 0].map(capacity_mib), [67, 67, 47, 35, 35, 67]);
    }
}
