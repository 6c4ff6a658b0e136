//! Searches a topic for the records that match a filter.
//!
//! A search goes in *rounds*: one for its range, and if it follows, one for each time that new records have come. A
//! round merges the `scan`s of the partitions by timestamp. Its work is done in short *turns*, on `threads` of low
//! priority. `range` finds where the scans begin and end.

mod range;
mod resume_points;
mod scan;
mod threads;

pub(crate) use self::resume_points::ResumePoints;

use self::resume_points::ResumePoint;
use self::scan::Scan;
use crate::api::{Error, invalid};
use crate::reader::{CutsSeen, RETRY_PAUSE, Stall, log_cut, wait_for_any};
use crate::{BrokerSession, OffsetSpec, ResolvedPartition, TopicPartition};
use mq_auth::Meter;
use mq_model::access::Operation::Read;
use mq_model::image::Topic;
use mq_node::{RETRY_SOON_MS, jittered};
use mq_search_filter::Filter;
use mq_types::batch::Record;
use mq_types::{Index, Offset, TopicId};
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until};

/// The most memory that a search takes during a turn, unless single records are larger than 1 MiB.
pub const TURN_BYTES_MAX: usize = WAITING_BYTES_MAX + 4 * scan::STEP_BYTES_MAX;
/// With more matches waiting for their place in the order, some are sent ahead of it.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// A turn ends when it has so many bytes of matches, or has taken so long.
const TURN_MATCH_BYTES: usize = 512 << 10;
const TURN_TIME: Duration = Duration::from_millis(100);
/// A tail skips what it has not scanned in this time.
const TAIL_ROUND_TIME_MAX: Duration = Duration::from_millis(500);
/// The pause between two rounds of a tail, which limits what its reader gets.
const TAIL_PAUSE: Duration = Duration::from_millis(50);
/// A search that follows reports at least this often, so that proxies keep its connection.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

/// What to search for. `mq.v1.SearchRequest` explains the fields.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs, reason = "the fields are those of the request")]
pub struct Query {
    pub topic: String,
    pub topic_id: Option<TopicId>,
    pub partitions: BTreeSet<i64>,
    pub filter: String,
    pub start: Option<OffsetSpec>,
    pub stop: Option<OffsetSpec>,
    pub last_offsets: Option<u64>,
    pub by_record_timestamp: bool,
    pub resume: BTreeMap<i64, Remaining>,
    /// The [`Search::cuts_seen`] of the search that `resume` comes from.
    pub cuts_seen: Option<CutsSeen>,
    pub is_backward: bool,
    pub follows: bool,
    pub matches_max: Option<u64>,
    pub field_bytes_max: Option<usize>,
    pub skips_deleted: bool,
}

/// The offsets of a partition in which further matches may be.
#[derive(Clone, Copy, Debug)]
pub struct Remaining {
    /// The first one.
    pub from: u64,
    /// The one after the last; `None`: wherever the log ends.
    pub to: Option<u64>,
}

/// A record that matches.
#[derive(Debug)]
pub struct Match {
    /// The record's partition.
    pub partition: u32,
    /// The record, with bytes of its own.
    pub record: Record,
    /// The size of the whole value.
    pub value_size_bytes: usize,
    /// Whether the record was shortened.
    pub is_cut: bool,
}

/// What a search has done so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// Records that the filter has judged.
    pub scanned_records: u64,
    /// Their size.
    pub scanned_bytes: u64,
    /// Offsets that a tail has left out, or that were deleted first.
    pub skipped_offsets: u64,
}

/// A search that has begun.
pub struct Search {
    client: BrokerSession,
    query: Query,
    filter: Filter,
    topic_id: TopicId,
    /// The revision of the metadata that the scans are made for.
    revision: Index,
    cuts_seen: CutsSeen,
    scans: Vec<Scan>,
    round: Round,
    progress: Progress,
    /// The matches of the whole search; for a tail, those of this round.
    match_count: u64,
    stall: Stall,
}

struct Round {
    /// The unfinished scans, by [`Scan::rank`] and index.
    order: BinaryHeap<(i64, usize)>,
    waiting_bytes: usize,
    /// The time that its turns have taken.
    took: Duration,
    is_first: bool,
}

impl Query {
    fn is_tail(&self) -> bool {
        self.follows && self.is_backward
    }

    /// Whether the search has no end but that of the log, and so includes new records and partitions.
    fn is_open(&self) -> bool {
        !self.is_backward && self.resume.values().next().map_or(self.stop.is_none(), |it| it.to.is_none())
    }

    /// Refuses to resume beyond a truncation. Returns what the ranges account for from now on.
    fn check_resume(&self, client: &BrokerSession, topic: TopicId) -> Result<CutsSeen, Error> {
        // A backward search moves towards `from`, and so has passed nothing below it.
        if self.is_backward || self.resume.is_empty() {
            return Ok(CutsSeen::now(client));
        }

        let positions = self.resume.iter().map(|(partition, range)| (*partition, range.from));
        let recall =
            || client.parts.resume_points.recall(ResumePoint::new(client.session(), topic, positions));
        let mut seen = self.cuts_seen.or_else(recall).unwrap_or_else(|| CutsSeen::now(client));
        for (partition, cut) in seen.catch_up(client, topic) {
            if let Some(range) = self.resume.get(&i64::from(partition))
                && cut.0 < range.from
            {
                return Err(log_cut(Offset(range.from), cut, None));
            }
        }
        Ok(seen)
    }

    fn readable_topic(&self, client: &BrokerSession) -> Result<Arc<Topic>, Error> {
        let named = TopicPartition { topic: self.topic.clone(), partition: 0, topic_id: self.topic_id };
        let topic = client.resolve(&named)?.topic;
        client.require_topic(Read, &topic.name).map(|()| topic)
    }
}

impl Round {
    fn of(scans: &[Scan], is_first: bool) -> Round {
        let order =
            scans.iter().enumerate().filter_map(|(index, scan)| Some((scan.rank()?, index))).collect();
        Round { order, waiting_bytes: 0, took: Duration::ZERO, is_first }
    }
}

impl Search {
    /// Checks a query, and finds its range in each partition.
    ///
    /// # Errors
    /// The query is invalid, the client may not read the topic, or a partition has no leader.
    pub async fn open(client: &BrokerSession, mut query: Query) -> Result<Search, Error> {
        let (revision, topic) = (client.revision(), query.readable_topic(client)?);
        let filter = query.filter.parse::<Filter>().map_err(|error| invalid("filter", error.to_string()));
        let filter = client.count_if_error(filter)?;
        let cuts_seen = client.count_if_error(query.check_resume(client, topic.id))?;
        let scans = range::scans(client, &query, &topic).await?;
        query.topic_id = Some(topic.id);
        let search = Search {
            client: client.waiting_for_leaders(Duration::ZERO),
            query,
            filter,
            topic_id: topic.id,
            revision,
            cuts_seen,
            round: Round::of(&scans, true),
            scans,
            progress: Progress::default(),
            match_count: 0,
            stall: Stall::default(),
        };
        search.remember_resume_point();
        Ok(search)
    }

    /// The topic that is searched.
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    /// The truncations that [`Search::remaining`] accounts for. A later one ends the search.
    pub fn cuts_seen(&self) -> CutsSeen {
        self.cuts_seen
    }

    /// What the search has done so far.
    pub fn progress(&self) -> Progress {
        // What lies before the first round is the past, and not something that a tail has missed.
        let skips_rest = self.query.is_tail() && !self.round.is_first && self.is_round_over();
        let skipped_offsets =
            self.progress.skipped_offsets + if skips_rest { self.remaining_offsets() } else { 0 };
        Progress { skipped_offsets, ..self.progress }
    }

    /// For each partition, where the matches lie that no turn has returned yet.
    pub fn remaining(&self) -> impl ExactSizeIterator<Item = (u32, Remaining)> {
        let is_open = self.query.is_open();
        self.scans.iter().map(move |scan| {
            let offsets = scan.remaining();
            (
                scan.partition.partition,
                Remaining { from: offsets.start, to: (!is_open).then_some(offsets.end) },
            )
        })
    }

    /// How many offsets of [`Search::remaining`] are known to exist.
    pub fn remaining_offsets(&self) -> u64 {
        self.scans.iter().map(Scan::remaining).map(|offsets| offsets.end - offsets.start).sum()
    }

    /// The memory that the search keeps between turns.
    pub fn held_bytes(&self) -> usize {
        self.round.waiting_bytes
    }

    /// Whether no further match will come.
    pub fn is_done(&self) -> bool {
        !self.query.is_tail() && (self.has_enough() || (self.round.order.is_empty() && !self.query.follows))
    }

    /// Waits until the next turn may begin. The permit, if there is one, must be kept during that turn.
    ///
    /// # Errors
    /// The topic is gone, the client may no longer read it, or a partition has had no leader for some seconds.
    pub async fn ready(&mut self) -> Result<Option<SemaphorePermit<'static>>, Error> {
        if self.is_round_over() {
            self.wait_for_records().await;
            self.begin_round().await?;
        }
        self.client.wait_for_quota(Meter::BytesOut).await;
        // Pages and tails that keep up are done within a turn, and do not queue behind long searches.
        Ok(if self.round.took < TURN_TIME { None } else { Some(threads::long_turn().await) })
    }

    /// Scans for a moment, and returns the next matches.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`], or one of the logs was truncated during the search.
    pub async fn turn(mut self) -> Result<(Search, Vec<Match>), Error> {
        let turn = async move {
            let positions = Vec::from_iter(self.scans.iter().map(|scan| Offset(scan.remaining().start)));
            let scanned = self.scan().await;
            let checked = self.check_cuts(&positions);
            self.client.count_if_error(checked)?;
            let matches = scanned?;
            self.remember_resume_point();
            Ok((self, matches))
        };
        threads::run(turn).await?
    }

    /// Ends the search if one of its logs was truncated, so that all ranges that it reports belong to the logs as they were
    /// when it began. `positions` has the last reported start of each scan. The error is retriable if none is beyond a cut.
    fn check_cuts(&mut self, positions: &[Offset]) -> Result<(), Error> {
        let cuts = self.cuts_seen.catch_up(&self.client, self.topic_id);
        let mut checked = Ok(());
        for (scan, &position) in self.scans.iter().zip(positions) {
            let Some(&cut) = cuts.get(&scan.partition.partition) else { continue };
            if cut < position {
                return Err(log_cut(position, cut, self.client.known_bounds(&scan.partition)));
            }
            checked = Err(Error::OffsetNotAvailable { asked: position, retry_after_ms: RETRY_SOON_MS });
        }
        checked
    }

    fn remember_resume_point(&self) {
        if self.query.cuts_seen.is_none() && !self.query.is_backward {
            let positions = self.remaining().map(|(partition, range)| (i64::from(partition), range.from));
            let point = ResumePoint::new(self.client.session(), self.topic_id, positions);
            self.client.parts.resume_points.remember(point, self.cuts_seen);
        }
    }

    fn has_enough(&self) -> bool {
        self.query.matches_max.is_some_and(|most| self.match_count >= most)
    }

    fn is_late(&self) -> bool {
        self.query.is_tail() && self.round.took >= TAIL_ROUND_TIME_MAX
    }

    fn is_round_over(&self) -> bool {
        self.round.order.is_empty() || self.has_enough() || (self.is_late() && self.round.waiting_bytes == 0)
    }

    async fn scan(&mut self) -> Result<Vec<Match>, Error> {
        let (begun, mut matches, mut match_bytes) = (Instant::now(), Vec::new(), 0);
        while !self.is_round_over() && match_bytes < TURN_MATCH_BYTES && begun.elapsed() < TURN_TIME {
            let (_, index) = self.round.order.pop().expect("the round is not over");
            let found = self.scans[index].take_match().or_else(|| self.take_ahead_of_order());
            let stepped = if found.is_none() { self.step(index).await } else { Ok(()) };
            self.round.order.extend(self.scans[index].rank().map(|rank| (rank, index)));
            if let Some(found) = found {
                let size_bytes = scan::memory_bytes(&found.record);
                self.round.waiting_bytes -= size_bytes;
                match_bytes += size_bytes;
                self.match_count += 1;
                matches.push(found);
                continue;
            }
            let is_hidden = self.stall.hides(&stepped, Instant::now());
            match stepped {
                Ok(()) if self.client.quota_pause(Meter::BytesOut).is_zero() => {}
                Err(_) if is_hidden => sleep(jittered(RETRY_PAUSE)).await,
                Err(error) if matches.is_empty() => return Err(error),
                // The next turn waits for the quota, or meets the error again.
                _ => break,
            }
        }
        self.round.took += begun.elapsed();
        Ok(matches)
    }

    async fn step(&mut self, index: usize) -> Result<(), Error> {
        let (share_bytes, scan) = (WAITING_BYTES_MAX / self.scans.len(), &mut self.scans[index]);
        let waiting_bytes = scan.step(&self.client, &self.query, &self.filter, &mut self.progress).await?;
        // The matches of all partitions wait at the same time, so a step is large only if it keeps few.
        if 4 * waiting_bytes <= share_bytes {
            scan.double_step();
        }
        self.round.waiting_bytes += waiting_bytes;
        Ok(())
    }

    /// The best match that waits, if there is no memory or no time to look for a better one.
    fn take_ahead_of_order(&mut self) -> Option<Match> {
        if !self.is_late() && self.round.waiting_bytes < WAITING_BYTES_MAX {
            return None;
        }
        self.scans.iter_mut().filter(|scan| scan.has_match()).max_by_key(|scan| scan.rank())?.take_match()
    }

    async fn wait_for_records(&self) {
        let not_before = Instant::now() + TAIL_PAUSE;
        let ends = Vec::from_iter(self.scans.iter().map(|scan| scan.cursor_at(scan.end)));
        tokio::select! {
            () = wait_for_any(&self.client, ends.iter().collect(), IDLE_TIME_MAX) => {}
            () = self.client.revision_after(self.revision) => {}
        }
        if self.query.is_tail() {
            sleep_until(not_before).await;
        }
    }

    /// Lets each scan go on with the records that have come since its range was set.
    async fn begin_round(&mut self) -> Result<(), Error> {
        self.revision = self.client.revision();
        let topic = self.query.readable_topic(&self.client)?;
        if self.query.partitions.is_empty() {
            for number in self.scans.len()..topic.partitions.len() {
                self.scans.push(Scan::new(
                    ResolvedPartition::of(&topic, number as i64)?,
                    0..0,
                    self.query.is_backward,
                ));
            }
        }
        if self.query.is_tail() {
            self.progress = self.progress();
            self.match_count = 0;
        }
        for scan in &mut self.scans {
            scan.follow(&self.client).await?;
        }
        self.round = Round::of(&self.scans, false);
        Ok(())
    }
}
