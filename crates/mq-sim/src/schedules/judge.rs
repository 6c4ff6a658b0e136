//! Judges the committed records of schedules by their headers. It computes the ticks itself, and takes from an offer only the
//! schedule that its broker knew and what that broker's wall clock has shown.

use super::{AWAITED_MS_MAX, CRON_EVERY_MS, TICKS};
use crate::committed_batches::CommittedBatches;
use crate::event_queue::CallId;
use crate::run_config::RunConfig;
use crate::{payload, sometimes};
use mq_engine::{Completeness, PartitionView};
use mq_model::image::Image;
use mq_model::schedules::{LATE_MS_MAX, NAME_HEADER, SET_BACK_MS_MAX, StoredSchedule, TIME_HEADER};
use mq_types::batch::Record;
use mq_types::{Offset, QuorumId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The lowest and the highest time that a wall clock has shown while a tick was planned.
#[derive(Clone, Copy, Debug)]
pub(super) struct Readings {
    lowest_ms: i64,
    highest_ms: i64,
}

impl Readings {
    pub(super) fn of(now_ms: i64) -> Readings {
        Readings { lowest_ms: now_ms, highest_ms: now_ms }
    }

    pub(super) fn add(&mut self, now_ms: i64) {
        self.lowest_ms = self.lowest_ms.min(now_ms);
        self.highest_ms = self.highest_ms.max(now_ms);
    }

    /// True if the clock was so far behind this time that a schedule does not wait for it.
    fn were_far_behind(self, time_ms: i64) -> bool {
        time_ms - self.lowest_ms > SET_BACK_MS_MAX
    }
}

/// What a broker knew when it offered a tick.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) schedule: Arc<StoredSchedule>,
    pub(super) readings: Readings,
}

/// A committed record of a schedule.
#[derive(Clone, Copy, Debug)]
struct Fired {
    offset: Offset,
    tick_ms: i64,
    /// The wall clock of the broker that offered it.
    timestamp_ms: i64,
}

/// The judge of one cluster's schedules.
#[derive(Debug, Default)]
pub(crate) struct TickJudge {
    offers: BTreeMap<CallId, Offer>,
    /// The last record of each schedule.
    last: BTreeMap<String, Fired>,
    read_batches_count: usize,
    /// The partitions whose leader has served a state that lacks entries.
    served_incomplete: BTreeSet<QuorumId>,
    /// Whether the partition may have forgotten its last ticks, through corruption or an incomplete promotion.
    has_lost_ticks: bool,
    /// The records that a client has asked to accept.
    pub(crate) accepted: BTreeSet<Offset>,
    /// A client has asked to delete the records below this offset.
    pub(crate) deleted_below: Offset,
}

impl TickJudge {
    pub(super) fn offered(&mut self, call: CallId, offer: Offer) {
        self.offers.insert(call, offer);
    }

    pub(crate) fn published(&mut self, quorum: QuorumId, view: &PartitionView) {
        if view.serving && view.completeness == Completeness::Incomplete {
            self.served_incomplete.insert(quorum);
        }
    }

    /// Checks all rules but R6 for the records that it has not seen yet.
    pub(super) fn read_log(&mut self, image: &Image, committed: &CommittedBatches) -> Result<(), String> {
        if image.catalog.standby().is_some()
            && let Some(offer) = self.offers.values().next()
        {
            return Err(format!("R7: a standby has offered a tick of {}", offer.schedule.definition.name));
        }
        let Some(topic) = image.topic(TICKS) else { return Ok(()) };
        let quorum = topic.partitions[0].quorum;
        let promoted = image.catalog.promoted.as_ref();
        self.has_lost_ticks =
            self.served_incomplete.contains(&quorum) || promoted.is_some_and(|it| it.is_incomplete);

        let unread = &committed.log(quorum)[self.read_batches_count..];
        self.read_batches_count += unread.len();
        let batches = unread.iter().map(|it| &it.batch).filter(|batch| !batch.is_padding());
        for record in batches.flat_map(payload::decoded) {
            let (name, call, fired) = parse(&record).ok_or_else(|| format!("R2: {record:?} has no tick"))?;
            let last = self.last.insert(name.to_owned(), fired);
            let checked = match self.offers.get(&call) {
                Some(offer) => self.check(offer, fired, last),
                // The record is a copy of the primary's.
                None if promoted.is_some() => Ok(()),
                None => Err("R2: no broker has offered the record".to_owned()),
            };
            checked.map_err(|what| format!("{what}: {name} has {fired:?} after {last:?}"))?;

            if promoted.is_some() && self.offers.contains_key(&call) && last.is_some() {
                sometimes!("standby: a schedule continued");
            }
        }
        Ok(())
    }

    fn check(&self, offer: &Offer, fired: Fired, last: Option<Fired>) -> Result<(), String> {
        check_time(offer, fired)?;
        if self.has_lost_ticks {
            return Ok(());
        }

        check_sequence(offer, fired, last)?;
        let is_unfinished =
            |last: Fired| last.offset >= self.deleted_below && !self.accepted.contains(&last.offset);
        if offer.schedule.definition.skips_if_unfinished && last.is_some_and(is_unfinished) {
            return Err("R5: the last run is unfinished".to_owned());
        }
        Ok(())
    }

    /// Checks R6: the last tick of each running schedule is in `healed_ms`, which ends now.
    pub(super) fn have_all_fired(
        &self,
        image: &Image,
        healed_ms: RangeInclusive<i64>,
        config: &RunConfig,
    ) -> Result<(), String> {
        // The partition may have gone back to any earlier tick, and that may be ahead.
        if self.has_lost_ticks && (!config.are_clocks_believed() || config.has_standby) {
            return Ok(());
        }

        let awaited_ms = healed_ms.start() + AWAITED_MS_MAX..=healed_ms.end() + SET_BACK_MS_MAX;
        for (name, schedule) in image.schedules.iter() {
            let is_running = !schedule.is_paused && image.partition_of_schedule(schedule).is_some();
            let last_ms = self.last.get(name).map(|last| last.tick_ms);
            let has_fired = last_ms.is_some_and(|ms| healed_ms.contains(&ms));
            let is_waiting = last_ms.iter().chain([&schedule.since_ms]).any(|ms| awaited_ms.contains(ms));
            if is_running && !has_fired && !is_waiting {
                let (since_ms, now_ms) = (schedule.since_ms, healed_ms.end());
                return Err(format!(
                    "{name} runs since {since_ms}, and its last tick at {now_ms} is {last_ms:?}"
                ));
            }
        }
        Ok(())
    }
}

/// The name of a record's schedule, its offer and its times.
fn parse(record: &Record) -> Option<(&str, CallId, Fired)> {
    let header = |key: &str| {
        let value = record.headers.iter().find(|header| header.key == key)?.value.as_deref()?;
        str::from_utf8(value).ok()
    };
    let call = CallId(u64::from_be_bytes(record.key.as_deref()?.try_into().ok()?));
    let tick_ms = header(TIME_HEADER)?.parse().ok()?;
    Some((
        header(NAME_HEADER)?,
        call,
        Fired { offset: record.offset, tick_ms, timestamp_ms: record.timestamp_ms },
    ))
}

/// The first tick of a schedule after this time.
fn tick_after(schedule: &StoredSchedule, time_ms: i64) -> i64 {
    let (every_ms, anchor_ms) = if schedule.definition.cron.is_empty() {
        (schedule.definition.every_ms as i64, schedule.anchor_ms)
    } else {
        (CRON_EVERY_MS, 0)
    };
    anchor_ms + ((time_ms - anchor_ms).div_euclid(every_ms) + 1) * every_ms
}

/// Checks R2 and R4. All intervals are so short that the latest tick is never a missed one.
fn check_time(Offer { schedule, readings }: &Offer, fired: Fired) -> Result<(), String> {
    if tick_after(schedule, fired.tick_ms - 1) != fired.tick_ms {
        return Err(format!("R2: the time is no tick, with the anchor {}", schedule.anchor_ms));
    }
    if fired.tick_ms <= schedule.since_ms && !readings.were_far_behind(schedule.since_ms) {
        return Err(format!("R2: the schedule runs only since {}", schedule.since_ms));
    }

    let late_ms = fired.timestamp_ms - fired.tick_ms;
    if !(0..=LATE_MS_MAX).contains(&late_ms) {
        return Err(format!("R4: a tick has fired {late_ms} ms after its time"));
    }
    Ok(())
}

/// Checks R1 and R3.
fn check_sequence(
    Offer { schedule, readings }: &Offer,
    fired: Fired,
    last: Option<Fired>,
) -> Result<(), String> {
    let last_ms = last.map_or(i64::MIN, |last| last.tick_ms);
    if fired.tick_ms == last_ms {
        return Err("R1: a tick has two records".to_owned());
    }
    if fired.tick_ms < last_ms {
        if !readings.were_far_behind(last_ms) {
            return Err(format!("R1: the ticks go back, with {readings:?}"));
        }
        sometimes!("schedules: a tick fired after a clock was set back far");
    }

    let expected_ms = tick_after(schedule, last_ms.max(schedule.since_ms));
    if fired.tick_ms <= expected_ms {
        return Ok(());
    }
    if readings.highest_ms - expected_ms > LATE_MS_MAX {
        sometimes!("schedules: ticks were missed");
    } else if schedule.definition.skips_if_unfinished {
        sometimes!("schedules: a tick was skipped");
    } else {
        return Err(format!("R3: the tick at {expected_ms} is missing, with {readings:?}"));
    }
    Ok(())
}
