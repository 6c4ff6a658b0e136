//! Joins the small batches of concurrent calls into one batch for each partition, which is one Raft entry and one forwarded
//! request.
//!
//! A joined batch is offered to the leader once. If it is refused, each call tries alone, and so gets its own error and
//! waits for a leader until its own deadline.

use crate::forward::{Caller, Router};
use crate::lanes::Carrier;
use crate::replicas::append::{Append, push_record};
use mq_auth::Session;
use mq_model::api::{Acks, Error, Produced};
use mq_model::config::TopicConfig;
use mq_types::batch::{BatchBuilder, CallKeys, Provenance};
use mq_types::{Batch, Compression, ErrorReason, QuorumId};
use std::sync::Arc;

/// The largest batch that is joined with others, in bytes. A larger one would gain less than its copy costs.
const PART_BYTES_MAX: usize = 8 << 10;
/// The largest joined batch, in bytes.
const JOINED_BYTES_MAX: usize = 256 << 10;

/// Whether a batch needs nothing that applies to a batch as a whole.
pub(super) fn can_be_joined(caller: &Caller, append: &Append) -> bool {
    caller.joins_batches
        && caller.follows_leader()
        && append.acks == Acks::Majority
        && append.expected_next_offset.is_none()
        && append.provenance == Provenance::default()
        && append.batch.len_bytes() <= PART_BYTES_MAX
        && append.batch.producer().is_none()
        && append.batch.compression() == Ok(Compression::None)
}

pub(crate) struct Joiner {
    router: Arc<Router>,
    caller: Caller,
}

impl Joiner {
    pub(crate) fn new(router: Arc<Router>) -> Joiner {
        Joiner { router, caller: Caller::new(Session::local("joined calls")) }
    }
}

impl Carrier for Joiner {
    /// The partition, and for keyed batches the number of partitions by which they were routed.
    type Lane = (QuorumId, Option<u32>);
    type Call = Append;
    /// `None`: nothing was appended, and the call should try alone.
    type Outcome = Option<Result<Produced, Error>>;

    fn size(append: &Append) -> usize {
        append.batch.len_bytes()
    }

    fn size_max(first: &Append) -> usize {
        TopicConfig::of(&first.partition.topic).max_message_bytes.min(JOINED_BYTES_MAX as u64) as usize
    }

    async fn carry(&self, (quorum, _): &Self::Lane, appends: Vec<Append>) -> Vec<Self::Outcome> {
        let record_counts = Vec::from_iter(appends.iter().map(|append| append.batch.record_count()));
        let Some(joined) = join(appends) else { return vec![None; record_counts.len()] };

        match self.router.try_leader(&self.caller, *quorum, &joined).await {
            Ok(produced) => split(produced, &record_counts).map(|part| Some(Ok(part))).collect(),
            Err(error) if error.reason() == ErrorReason::OutcomeUnknown => {
                vec![Some(Err(error)); record_counts.len()]
            }
            Err(_) => vec![None; record_counts.len()],
        }
    }
}

/// One batch with all records, and the latest deadline. `None`: the records do not fit into one batch.
fn join(mut appends: Vec<Append>) -> Option<Append> {
    if appends.len() == 1 {
        return appends.pop();
    }

    let deadline = appends.iter().map(|append| append.deadline).max()?;
    let batch = join_batches(appends.iter().map(|append| &append.batch))?;
    let call_keys = appends[0].call_keys.as_ref().map(|first| {
        let keys = appends.iter().flat_map(|append| &append.call_keys).flat_map(|it| it.keys.iter().copied());
        Arc::new(CallKeys { keys: keys.collect(), partition_count: first.partition_count, jobs: Vec::new() })
    });
    Some(Append { batch, deadline, call_keys, ..appends.pop()? })
}

fn join_batches<'a>(batches: impl Iterator<Item = &'a Batch> + Clone) -> Option<Batch> {
    let mut builder = BatchBuilder::with_capacity(batches.clone().map(Batch::len_bytes).sum());
    for batch in batches {
        for record in batch.records(PART_BYTES_MAX).ok()? {
            push_record(&mut builder, &record.ok()?).ok()?;
        }
    }
    Some(builder.finish(Compression::None))
}

/// The result for each call.
fn split(joined: Produced, record_counts: &[u32]) -> impl Iterator<Item = Produced> {
    record_counts.iter().scan(joined.base_offset, move |next_offset, &record_count| {
        let base_offset = *next_offset;
        *next_offset = base_offset.map(|offset| offset + u64::from(record_count));
        Some(Produced { base_offset, record_count, ..joined })
    })
}
