//! Batches whose records are jobs with names: lets the leader of the queues check and announce them.

use super::Control;
use super::queue_driver::Queues;
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::turn::Turn;
use mq_model::api::Error;
use mq_model::queues::{JOBS, NewJobs};
use mq_types::Body;
use mq_types::batch::ValidatedBatch;
use prost::Message;

/// The jobs of a batch; `None`: its records have no names.
pub(super) fn jobs_of(batch: &ValidatedBatch) -> Result<Option<NewJobs>, Error> {
    let Some(encoded) = batch.call_keys().map(|keys| &keys.jobs).filter(|jobs| !jobs.is_empty()) else {
        return Ok(None);
    };
    let jobs = NewJobs::decode(encoded.as_slice())
        .ok()
        .filter(|new| new.jobs.len() == batch.batch().span() as usize);
    jobs.map(Some).ok_or(Error::Internal { what: "the jobs of a batch do not match its records" })
}

/// Whether the leader can decide on new jobs yet.
pub(super) fn knows_all_names(queues: &mut Queues, status: &ReplicaStatus, builder: &EntryBuilder) -> bool {
    status.serving && queues.leader_of_jobs(builder).0.knows_all_names(status.applied)
}

/// Refuses jobs for which other jobs stand.
pub(super) fn check_jobs(
    queues: &mut Queues,
    jobs: &NewJobs,
    builder: &EntryBuilder,
    turn: &Turn,
) -> Result<(), Error> {
    turn.image.require(JOBS)?;
    let (leader, state) = queues.leader_of_jobs(builder);
    leader.check_jobs(jobs, state)
}

/// Adds the entry that announces the jobs of the batch which the caller adds next.
pub(super) fn announce_jobs(queues: &mut Queues, jobs: NewJobs, builder: &mut EntryBuilder, turn: &Turn) {
    let batch = (builder.next_index().next(), builder.next_offset());
    let (leader, state) = queues.leader_of_jobs(builder);
    let commands = leader.announce_jobs(jobs, batch, state, turn.running.monotonic_ms);
    builder.push(Body::Control(Control::Queues(commands).encode()));
}
