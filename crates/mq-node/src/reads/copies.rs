//! Reads from other replicas what the leader cannot read from its disk.
//!
//! The broker that has the reader asks all replicas at once, and takes the first good answer. A replica answers from its
//! own log and asks nobody, so a read cannot go round in circles. A replica gives only what both it and the leader know to be
//! committed.

use crate::forward::{Call, Caller, Leader, Router, calls};
use crate::partition::{Bounds, Fetched, FoundOffset, OffsetSpec, ResolvedPartition};
use crate::reads::copy_reads::{CopySearch, check_within};
use crate::refusals::{RETRY_PAUSE, jittered};
use crate::routing;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use mq_log::ReadBatches;
use mq_model::api::{Error, Isolation};
use mq_types::{ErrorReason, Offset, ReplicaId, Term};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// For how long a replica that is behind is asked again. A follower hears of a commit a moment late.
const BEHIND_WAIT: Duration = Duration::from_secs(5);

/// Whether another replica may succeed where a read has failed with this error. A read that the disk refuses is an
/// internal error.
pub(crate) fn is_unreadable(error: &Error) -> bool {
    matches!(error.reason(), ErrorReason::CorruptLog | ErrorReason::Internal)
}

impl Router {
    /// Repeats a fetch that has failed at the leader with `error`, which is returned if no replica has the records.
    pub(crate) fn fetch_from_copies<'a>(
        &'a self,
        caller: &'a Caller,
        partition: &'a ResolvedPartition,
        from: i64,
        bytes_max: usize,
        error: Error,
    ) -> BoxFuture<'a, Result<Fetched, Error>> {
        Box::pin(async move {
            let Ok(from) = u64::try_from(from).map(Offset) else { return Err(error) };
            let bounds = self.bounds(caller, partition).await?;
            let read = self.batches_from_copies(caller, partition, bounds, from, bytes_max).await?;
            let ReadBatches { batches, next_offset, .. } = read.ok_or(error)?;
            self.local.replicas.metrics.count_fetched(partition.quorum, &batches);
            Ok(Fetched { batches, next_offset, bounds })
        })
    }

    /// Reads batches within the leader's `bounds`; `None`: no replica that answers can.
    pub(crate) async fn batches_from_copies(
        &self,
        caller: &Caller,
        partition: &ResolvedPartition,
        bounds: Bounds,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Option<ReadBatches>, Error> {
        check_within(bounds, from, caller.isolation)?;
        let fetch = calls::Fetch {
            partition: partition.clone(),
            from: from.as_i64(),
            bytes_max,
            isolation: caller.isolation,
        };
        self.ask_copies(caller, partition, bounds.term, &calls::ReadCopy { bounds, fetch }).await
    }

    /// Repeats a search that has failed at the leader with `error`, which is returned if no replica can do it.
    pub(crate) async fn find_in_copies(
        &self,
        caller: &Caller,
        partition: &ResolvedPartition,
        spec: OffsetSpec,
        error: Error,
    ) -> Result<FoundOffset, Error> {
        // An only replica may be lost, and could then not confirm its end.
        if routing::assignment(&self.local.replicas.images.current(), partition)?.ids().count() == 1 {
            return Err(error);
        }
        let latest = calls::FindOffset { partition: partition.clone(), spec: OffsetSpec::Latest };
        let end = self.call_leader(caller, latest).await?;
        let FoundOffset { log_start, high_watermark, last_stable, term, .. } = end;
        let bounds = Bounds { log_start, high_watermark, last_stable, term };
        let search = match spec {
            OffsetSpec::TimeMs(time_ms) => CopySearch::FirstSince { time_ms },
            OffsetSpec::Earliest => CopySearch::EntryAt(log_start),
            OffsetSpec::Offset(asked @ 0..) => CopySearch::EntryAt(Offset(asked.cast_unsigned())),
            OffsetSpec::Offset(_) | OffsetSpec::Latest => return Err(error),
        };
        if let CopySearch::EntryAt(offset) = search {
            check_within(bounds, offset, Isolation::Uncommitted)?;
        }
        let request = calls::FindInCopy { partition: partition.clone(), bounds, search };
        let found = self.ask_copies(caller, partition, term, &request).await?.ok_or(error)?;
        Ok(FoundOffset { log_start, high_watermark, last_stable, ..found })
    }

    /// The first good answer of a replica. The leader is asked too: it may be another one than that which has failed.
    ///
    /// # Errors
    /// The topic was deleted, this broker stops, or a replica was too busy to be asked.
    async fn ask_copies<C: Call>(
        &self,
        caller: &Caller,
        partition: &ResolvedPartition,
        term: Term,
        request: &C,
    ) -> Result<Option<C::Reply>, Error> {
        let image = self.local.replicas.images.current();
        let brokers =
            BTreeSet::from_iter(routing::assignment(&image, partition)?.ids().map(ReplicaId::broker));
        let mut answers = FuturesUnordered::new();
        for broker in brokers {
            answers.push(self.ask_copy(Leader { broker, term }, caller, request));
        }
        let mut without_answer = Ok(None);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(reply) => return Ok(Some(reply)),
                Err(error) if error.reason() == ErrorReason::Overloaded => without_answer = Err(error),
                Err(_) => {}
            }
        }
        self.local.replicas.check_running()?;
        without_answer
    }

    async fn ask_copy<C: Call>(
        &self,
        replica: Leader,
        caller: &Caller,
        request: &C,
    ) -> Result<C::Reply, Error> {
        let deadline = Instant::now() + BEHIND_WAIT;
        loop {
            let answer = if replica.broker == self.local.replicas.broker {
                request.clone().serve(&self.local, replica.term).await
            } else {
                self.forwarding.send(replica, &caller.session, request.clone()).await?.await
            };
            let is_behind =
                answer.as_ref().is_err_and(|error| error.reason() == ErrorReason::OffsetNotAvailable);
            if !is_behind || Instant::now() >= deadline {
                return answer;
            }
            sleep(jittered(RETRY_PAUSE)).await;
        }
    }
}
