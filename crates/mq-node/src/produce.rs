//! Hands batches to their shard, or to the broker that leads their partition.
//!
//! The engine assigns offsets, checks leadership and decides when a batch is acknowledged.
//!
//! Pipelined batches keep their order when the leader changes. Each is routed to the leader of a term, and is appended
//! in that term or not at all. Later batches never get an earlier term, and those of one term take the same way.

pub(crate) mod joined;

use crate::forward::{Caller, is_not_leading};
use crate::node::Node;
use crate::partition::WhenFull;
use crate::refusals::NO_LEADER;
use crate::replicas::append::{Append, until_deadline};
use futures::FutureExt;
use futures::future::BoxFuture;
use mq_model::api::{Acks, Error, Produced};
use mq_model::config::TopicConfig;
use std::sync::Arc;
use tokio::time::Instant;

impl Node {
    /// Hands a batch to its partition's leader. Returns the future of its outcome.
    ///
    /// # Errors
    /// Nothing was appended, and nothing will be.
    pub async fn append(
        self: &Arc<Self>,
        caller: &Caller,
        mut append: Append,
    ) -> Result<BoxFuture<'static, Result<Produced, Error>>, Error> {
        if append.acks == Acks::None && self.memory.has_alarm_anywhere() {
            Box::pin(self.hold_during_alarm(&mut append)).await?;
        }
        match append.when_full {
            WhenFull::Wait => self.append_in_order(caller, append).await,
            WhenFull::Refuse if joined::can_be_joined(caller, &append) => self.append_joined(caller, append),
            WhenFull::Refuse => self.append_with_retries(caller, append).await,
        }
    }

    /// Holds a batch that gets no acknowledgement while a broker of its partition has raised its memory alarm. The leader
    /// accepts such a batch under any pressure, since a Kafka producer would not hear of a refusal. For the same reason,
    /// the wait does not count towards the batch's timeout.
    async fn hold_during_alarm(&self, append: &mut Append) -> Result<(), Error> {
        let quorum = append.partition.quorum;
        let has_replica =
            |broker| self.images.current().assignment(quorum).is_some_and(|it| it.on(broker).is_some());
        let Some(broker) = self.memory.alarmed_broker(has_replica) else { return Ok(()) };
        if append.when_full == WhenFull::Refuse {
            return Err(Error::MemoryFull { broker, full: None });
        }

        // The front end counts the batch itself, as part of its request.
        let _waiting = self.memory.count_waiting(size_of::<Append>());
        let began = Instant::now();
        self.stopping.run_until_cancelled(self.memory.until_no_alarm(has_replica)).await;
        append.deadline += began.elapsed();
        self.check_running()
    }

    /// Runs something that appends many batches, so that each shard gets its part of them at once.
    pub fn gather_batches<T>(&self, append_all: impl Future<Output = T>) -> impl Future<Output = T> {
        self.inboxes.gather(append_all)
    }

    /// Gives a batch to the present leader, once.
    async fn append_in_order(
        &self,
        caller: &Caller,
        append: Append,
    ) -> Result<BoxFuture<'static, Result<Produced, Error>>, Error> {
        let (quorum, follows_leader) = (append.partition.quorum, caller.follows_leader());
        let leader = self.router.leader_for(caller, append.partition.quorum, Some(&append.partition)).await?;
        // A client that leaves the way to the broker is not sent elsewhere.
        let hide_leader =
            move |error| if follows_leader && is_not_leading(&error) { NO_LEADER } else { error };
        if leader.broker == self.meta.broker_id {
            let outcome = self.append_here(append, leader.term).await.map_err(hide_leader)?;
            return Ok(async move { outcome.await.map_err(hide_leader) }.boxed());
        }
        self.check_for_forwarding(&append)?;
        // Boxed, so that the future of a batch for this broker is small.
        let outcome = Box::pin(self.forwarding.send(leader, &caller.session, append)).await?;
        let leaders = Arc::clone(&self.forwarding.leaders);
        let outcome = outcome.inspect(move |outcome| leaders.note::<Append>(quorum, leader, outcome));
        Ok(async move { outcome.await.map_err(hide_leader) }.boxed())
    }

    /// Appends the records in one batch with those of concurrent calls, or alone if that is refused.
    fn append_joined(
        self: &Arc<Self>,
        caller: &Caller,
        append: Append,
    ) -> Result<BoxFuture<'static, Result<Produced, Error>>, Error> {
        let kept = self.forwarding.keep(append.batch.len_bytes())?;
        let lane = (append.partition.quorum, append.call_keys.as_ref().map(|it| it.partition_count));
        let outcome = self.joined_batches.submit(lane, append.clone());
        let (node, caller) = (Arc::clone(self), caller.clone());
        Ok(Box::pin(async move {
            if let Some(outcome) = until_deadline(append.deadline, outcome).await? {
                return outcome;
            }
            drop(kept);
            Box::pin(node.append_with_retries(&caller, append)).await?.await
        }))
    }

    /// Gives a batch to one leader after the other, until one does not refuse it or its deadline has come.
    async fn append_with_retries(
        self: &Arc<Self>,
        caller: &Caller,
        append: Append,
    ) -> Result<BoxFuture<'static, Result<Produced, Error>>, Error> {
        let may_lead = caller.only_leader.is_none_or(|only| only == self.meta.broker_id);
        let (node, caller) = (Arc::clone(self), caller.clone());
        let serves_in =
            self.views.with_view(append.partition.quorum, |view| view.serving.then_some(view.term));
        let submitted = match serves_in.flatten().filter(|_| may_lead) {
            Some(term) => self.append_here(append.clone(), term).await,
            None => Err(NO_LEADER),
        };
        let first = match submitted {
            Ok(outcome) => outcome,
            Err(error) if is_not_leading(&error) => {
                return Ok(node.append_at_leader(caller, append).boxed());
            }
            Err(error) => return Err(error),
        };
        Ok(Box::pin(async move {
            match first.await {
                Err(error) if is_not_leading(&error) => Box::pin(node.append_at_leader(caller, append)).await,
                outcome => outcome,
            }
        }))
    }

    async fn append_at_leader(self: Arc<Self>, caller: Caller, append: Append) -> Result<Produced, Error> {
        self.check_for_forwarding(&append)?;
        let _kept = self.forwarding.keep(append.batch.len_bytes())?;
        self.router.call_leader(&caller, append).await
    }

    /// Refuses a batch for which the leader would end the connection, as one damaged on the way. The rest of the
    /// validation is left to the leader.
    fn check_for_forwarding(
        &self,
        Append { partition, batch, transaction, provenance, .. }: &Append,
    ) -> Result<(), Error> {
        let config = TopicConfig::of(&partition.topic)
            .waiving_default_size_limit(provenance.waives_default_size_limit);
        if batch.len_bytes() as u64 <= config.max_message_bytes && batch.checksum_matches() {
            return Ok(());
        }
        self.validate_and_compress(batch, &config, *transaction).map(drop)
    }
}
