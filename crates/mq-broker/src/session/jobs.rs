//! A client's calls on jobs: finds the partition and the queue of a job, and checks who may see and change it.
//!
//! A job's ID chooses its partition among those that the topic had at first, so adding partitions moves no ID.

mod enqueue;
mod watch;

pub use enqueue::{EnqueuedJob, SentJob};
pub use watch::{JobAnswers, JobWatch};

use super::BrokerSession;
use crate::api::{Error, invalid};
use crate::audit::audited;
use crate::queueing::{QueuePartition, ResolvedQueue};
use mq_auth::{Need, Permission};
use mq_model::access::Operation::{Alter, Delete, Read, Write};
use mq_model::image::{DELAYED_MESSAGES_TOPIC, DeclaredQueue, Topic};
use mq_model::queues::{
    JOBS, JobChange, JobName, JobRef, JobStatus, Operation, PROGRESS_BYTES_MAX, Progress, Reply,
};
use mq_node::ResolvedPartition;
use mq_node::forward::calls;
use std::sync::Arc;
use std::time::Duration;

/// The longest ID of a job.
const ID_BYTES_MAX: usize = 255;

/// The calls of one session about jobs.
#[derive(Clone, Copy)]
pub struct JobCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

/// A job, as a client names it. `mq.v1.JobRef` explains the fields.
#[derive(Clone, Copy, Debug)]
pub struct JobAddress<'a> {
    /// The topic.
    pub topic: &'a str,
    /// Empty: the topic's only queue.
    pub group: &'a str,
    /// Empty: the job is found by its position.
    pub id: &'a str,
    /// The partition of a job without an ID.
    pub partition: i64,
    /// The offset of the job, or of one that it has replaced.
    pub offset: Option<u64>,
}

/// The partition that has a job, and the queue whose view of it is wanted.
#[derive(Clone, Debug)]
pub struct JobPlace {
    /// The partition.
    pub partition: ResolvedPartition,
    /// `None`: the topic has no queue yet.
    pub queue: Option<ResolvedQueue>,
}

impl JobCalls<'_> {
    /// Where to ask for a job's status, and what to ask for.
    ///
    /// # Errors
    /// The address is not valid, or the topic has several queues and it names none.
    pub fn locate(self, address: &JobAddress<'_>) -> Result<(JobPlace, JobRef), Error> {
        let (place, job) = self.client.count_if_error(self.find(address))?;
        let queues = &place.partition.topic.queues;
        if address.group.is_empty() && queues.len() > 1 {
            let problem =
                format!("the topic has {} queues, each with its own outcome; name one", queues.len());
            return self.client.count_if_error(Err(invalid("group", problem)));
        }
        Ok((place, job))
    }

    /// Without a group, the place has the topic's oldest queue.
    fn find(self, address: &JobAddress<'_>) -> Result<(JobPlace, JobRef), Error> {
        let topic = self.client.topic(address.topic)?;
        self.check_topic(&topic)?;
        let name = (!address.id.is_empty()).then(|| name_of(address.id)).transpose()?;
        if name.is_none() && address.offset.is_none() {
            return Err(invalid("id", "a job is found by its ID, or by its partition and offset"));
        }

        let number = name.map_or(address.partition, |name| partition_of(name, &topic).into());
        let partition = ResolvedPartition::of(&topic, number)?;
        let queue = match address.group {
            "" => oldest_queue(&topic),
            group => Some(ResolvedQueue::of(&topic, group)?),
        };
        Ok((JobPlace { partition, queue }, JobRef { name, offset: address.offset }))
    }

    fn check_topic(self, topic: &Topic) -> Result<(), Error> {
        let image = self.client.node().images.current();
        image.require(JOBS)?;
        let is_stream = image.declared_queue(topic).is_some_and(DeclaredQueue::is_stream);
        if is_stream || topic.is_companion() || topic.name == DELAYED_MESSAGES_TOPIC {
            return Err(invalid("topic", "an AMQP stream and the broker's own topics have no jobs"));
        }
        Ok(())
    }

    /// Checks that the client may see jobs of this place. Returns its owner if it may see only its own.
    fn authorize_view(self, place: &JobPlace) -> Result<Option<u64>, Error> {
        let (permissions, topic) = (self.client.permissions(), &place.partition.topic.name);
        let may_read_group = |queue: &ResolvedQueue| {
            let need = if queue.group == DeclaredQueue::GROUP { Need::NoDenial } else { Need::Rule };
            permissions.allows(Permission::group(Read, &queue.group).needing(need))
        };
        let may_read =
            permissions.allows(Permission::topic(Read, topic)) && place.queue.iter().all(may_read_group);
        if !may_read && permissions.allows(Permission::topic(Write, topic)) {
            return Ok(Some(self.owner()));
        }
        self.authorize_reading(place).map(|()| None)
    }

    fn authorize_reading(self, place: &JobPlace) -> Result<(), Error> {
        match &place.queue {
            Some(queue) => self.client.queues().authorize_consumer(queue),
            None => self.client.require_topic(Read, &place.partition.topic.name),
        }
    }

    /// Stands for the client's user. The hash is cryptographic, so that no user can pass for another.
    fn owner(self) -> u64 {
        sha256(self.client.session().logged_in_user().unwrap_or_default()).high
    }

    /// Cancels a job in all queues of its topic, and returns its status afterwards.
    ///
    /// # Errors
    /// The address is not valid, the client lacks a permission, or the partition has no leader.
    pub async fn cancel(self, address: &JobAddress<'_>) -> Result<(u32, JobStatus), Error> {
        let (place, job) = self.change(address, None).await?;
        Ok((place.partition.partition, self.status(place, job, Duration::ZERO).await?))
    }

    /// Sets the time at which a job is due, in ms since the Unix epoch.
    ///
    /// # Errors
    /// As for [`JobCalls::cancel`], or the job is running or has ended.
    pub async fn reschedule(self, address: &JobAddress<'_>, due_ms: i64) -> Result<(), Error> {
        self.change(address, Some(due_ms)).await.map(drop)
    }

    async fn change(
        self,
        address: &JobAddress<'_>,
        due_ms: Option<i64>,
    ) -> Result<(JobPlace, JobRef), Error> {
        let client = self.client;
        client.require_topic(Write, address.topic)?;
        let (place, job) = client.count_if_error(self.find(address))?;
        let owner = self.authorize_view(&place)?;
        if owner.is_some() {
            self.status(place.clone(), job, Duration::ZERO).await?; // refuses the job of another user
        }

        // Any record can be named by its position, so that needs an operator's permissions.
        let position = job.offset.filter(|_| job.name.is_none());
        if position.is_some() {
            let groups = place.partition.topic.queues.keys();
            groups.clone().try_for_each(|group| {
                client.queues().authorize_operator((Read, address.topic), (Alter, group))
            })?;
            if groups.len() == 0 {
                client.require_topic(Delete, address.topic)?;
            }
        }
        let verb = if due_ms.is_some() { "reschedule" } else { "cancel" };
        let audit = client.begin_audit(|_| {
            position.map(|offset| {
                format!("{verb} the job of {}/{} at offset {offset}", address.topic, address.partition)
            })
        });
        let changed = self.call(&place.partition, Operation::ChangeJob(JobChange { job, owner, due_ms }), 0);
        client.count_if_error(audited(audit, changed).await)?;
        Ok((place, job))
    }

    /// The status of a job, when it has ended or after `wait`.
    ///
    /// # Errors
    /// The client may not see the job, or the partition has no leader.
    pub async fn status(self, place: JobPlace, job: JobRef, wait: Duration) -> Result<JobStatus, Error> {
        let mut watch = self.watch(place, vec![(0, job)], wait);
        loop {
            if let Some((_, status)) = watch.next().await.pop() {
                return status;
            }
        }
    }

    /// Notes how far a running job has got.
    ///
    /// # Errors
    /// The text is too long, or the delivery has ended.
    pub async fn report_progress(self, of: &QueuePartition, note: Progress) -> Result<(), Error> {
        let queues = self.client.queues();
        queues.authorize_consumer(&of.queue)?;
        self.client.count_if_error(self.client.node().images.current().require(JOBS))?;
        if note.text.len() > PROGRESS_BYTES_MAX {
            let problem = format!("it has {} bytes; expected {PROGRESS_BYTES_MAX} at most", note.text.len());
            return self.client.count_if_error(Err(invalid("progress", problem)));
        }
        queues.call(of, Operation::ReportProgress(note)).await.map(drop)
    }

    async fn call(
        self,
        partition: &ResolvedPartition,
        operation: Operation,
        queue: u64,
    ) -> Result<Reply, Error> {
        let client = self.client.with_forwarding();
        let request = calls::Queue { partition: partition.clone(), request: operation.on(queue) };
        Box::pin(client.node().router.call_leader(&client.caller, request)).await
    }
}

fn sha256(text: &str) -> JobName {
    let hash = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let (halves, _) = hash.as_ref().as_chunks();
    JobName { high: u64::from_be_bytes(halves[0]), low: (u64::from_be_bytes(halves[1]) >> u32::BITS) as u32 }
}

fn name_of(id: &str) -> Result<JobName, Error> {
    if !(1..=ID_BYTES_MAX).contains(&id.len()) {
        return Err(invalid("id", format!("it has {} bytes; expected 1 to {ID_BYTES_MAX}", id.len())));
    }
    Ok(sha256(id))
}

fn partition_of(name: JobName, topic: &Topic) -> u32 {
    let first_count =
        topic.earlier_partition_counts.first().copied().unwrap_or(topic.partitions.len() as u32);
    name.low % first_count
}

fn oldest_queue(topic: &Arc<Topic>) -> Option<ResolvedQueue> {
    let (group, info) = topic.queues.iter().min_by_key(|(_, info)| info.id)?;
    Some(ResolvedQueue { topic: Arc::clone(topic), group: group.clone(), id: info.id })
}
