//! The last tick of each recurring schedule that writes to a partition, on one replica.
//!
//! The table follows from the log alone. A control entry announces a tick, and the batch in the next entry has its record. The tick
//! counts once that batch is committed, so no leader can know of a record without its tick, or of a tick without its record.

use mq_model::api::{Error, RETRY_SOON_MS};
use mq_model::image::Image;
use mq_model::schedules::{DueTick, LastTick, Run};
use mq_model::store::partition::{Tick, TickTable};
use mq_types::{EntryKind, EntryMeta, Index, Offset, QuorumId, Term, planted};
use prost::Message;
use std::collections::{BTreeMap, VecDeque};

/// A smaller table is not searched for deleted schedules.
const SWEEP_MIN_COUNT: usize = 16;

/// The ticks of a partition.
#[derive(Default)]
pub(crate) struct Ticks {
    last: BTreeMap<String, LastTick>,
    announced: Option<Tick>,
    /// Whether recovery needs entries after the last snapshot.
    pub(super) is_unsaved: bool,
    /// The ticks that this replica has proposed and not applied, each with its last entry and its schedule. A broker has few
    /// offers open at a time.
    in_flight: VecDeque<((Term, Index), String)>,
    /// How many schedules were left after the last search for deleted ones.
    swept_count: usize,
}

/// The replicated state.
impl Ticks {
    /// The table in a snapshot; `None` if this version cannot have written it.
    pub(super) fn decode(snapshot: &[u8]) -> Option<Ticks> {
        let TickTable { ticks, announced } = TickTable::decode(snapshot).ok()?;
        let last = ticks.into_iter().map(|tick| (tick.schedule.clone(), tick)).collect();
        Some(Ticks { last, announced, ..Ticks::default() })
    }

    /// The bytes to append to a snapshot. A partition without schedules adds none.
    pub(super) fn encode(&self) -> Vec<u8> {
        if planted!("partition_snapshot_without_ticks") {
            return Vec::new();
        }
        TickTable { ticks: self.last.values().cloned().collect(), announced: self.announced.clone() }
            .encode_to_vec()
    }

    /// Takes the table of another replica's complete state. The ticks that are in flight here remain so.
    pub(super) fn adopt(&mut self, complete: Ticks) {
        self.last = complete.last;
        self.announced = complete.announced;
        self.is_unsaved = true;
    }

    /// Applies the next committed entry, which is a tick's if `tick` is given.
    pub(super) fn apply(&mut self, meta: &EntryMeta, tick: Option<&Tick>) {
        while self.in_flight.pop_front_if(|(entry, _)| *entry <= (meta.term, meta.index)).is_some() {}

        if let Some(announced) = self.announced.take()
            && meta.kind == EntryKind::Data
        {
            self.count(&announced, Some(meta.base_offset));
        }

        let Some(tick) = tick else { return };
        for name in &tick.forgotten {
            self.last.remove(name);
        }
        if tick.is_skipped || planted!("tick_counts_without_its_batch") {
            self.count(tick, None);
        }
        if !tick.is_skipped {
            self.announced = Some(tick.clone());
            self.is_unsaved = true;
        }
    }

    fn count(&mut self, tick: &Tick, offset: Option<Offset>) {
        let Tick { schedule, revision, at_ms, .. } = tick.clone();
        let run = offset.map(|offset| Run { at_ms, offset: offset.0 }).or_else(|| self.get(&schedule)?.run);
        self.last.insert(schedule.clone(), LastTick { schedule, revision, at_ms, run });
        self.is_unsaved = true;
    }

    /// The log continues after entries that this replica has not seen, so its next batch is not the announced one.
    pub(super) fn jump(&mut self) {
        self.announced = None;
    }

    /// The table for a backup. The revisions are left out, because they mean nothing in another cluster.
    pub(crate) fn for_backup(&self) -> Vec<LastTick> {
        self.last.values().map(|tick| LastTick { revision: 0, ..tick.clone() }).collect()
    }

    /// Adds the ticks of a backup.
    pub(super) fn load(&mut self, saved: &[LastTick]) {
        self.last.extend(saved.iter().map(|tick| (tick.schedule.clone(), tick.clone())));
        self.is_unsaved |= !saved.is_empty();
    }

    pub(crate) fn get(&self, schedule: &str) -> Option<&LastTick> {
        self.last.get(schedule)
    }

    pub(super) fn len(&self) -> usize {
        self.last.len()
    }

    /// Whether this is as in a new partition. The whole log must be applied.
    pub(super) fn is_unused(&self) -> bool {
        self.last.is_empty() && self.announced.is_none() && !self.is_unsaved
    }
}

/// The leader's part.
impl Ticks {
    /// Whether the offered tick follows the schedule's last one.
    ///
    /// # Errors
    /// That is not known yet, or the offer was made by other metadata than this shard's.
    pub(super) fn is_next(&self, tick: &DueTick, image: &Image) -> Result<bool, Error> {
        let name = &tick.schedule.definition.name;
        let retry =
            |problem: &str| Error::Overloaded { problem: problem.to_owned(), retry_after_ms: RETRY_SOON_MS };
        if image.schedules.get(name).is_none_or(|known| known.revision != tick.schedule.revision) {
            return Err(retry("the schedule has just been changed"));
        }
        if self.in_flight.iter().any(|(_, schedule)| schedule == name) && !planted!("tick_in_flight_ignored")
        {
            return Err(retry("the previous tick is not committed yet"));
        }
        Ok(self.get(name).map(|last| last.at_ms) == tick.last_ms || planted!("last_tick_ignored"))
    }

    /// The control entry for a tick. From time to time it also removes the schedules that no longer write to `quorum`.
    pub(super) fn entry(
        &mut self,
        tick: &DueTick,
        is_skipped: bool,
        quorum: QuorumId,
        image: &Image,
    ) -> Tick {
        let mut forgotten = Vec::new();
        if self.last.len() >= SWEEP_MIN_COUNT.max(2 * self.swept_count) {
            let writes_here = |name: &str| {
                let found =
                    image.schedules.get(name).and_then(|schedule| image.partition_of_schedule(schedule));
                found.is_some_and(|(_, partition)| partition.quorum == quorum)
            };
            // An earlier leader may have had newer metadata, with a schedule that this one does not know yet.
            let is_gone =
                |last: &&LastTick| last.revision <= image.revision.0 && !writes_here(&last.schedule);
            forgotten.extend(self.last.values().filter(is_gone).map(|last| last.schedule.clone()));
            self.swept_count = self.last.len() - forgotten.len();
        }

        let schedule = tick.schedule.definition.name.clone();
        Tick { schedule, revision: tick.schedule.revision, at_ms: tick.at_ms, is_skipped, forgotten }
    }

    /// Notes that the entries of a schedule's tick end at `last_entry`.
    pub(super) fn note_proposed(&mut self, schedule: &str, last_entry: (Term, Index)) {
        self.in_flight.push_back((last_entry, schedule.to_owned()));
    }

    /// Raft has refused the entries from `first` on.
    pub(super) fn withdraw(&mut self, first: (Term, Index)) {
        self.in_flight.retain(|(entry, _)| *entry < first);
    }
}
