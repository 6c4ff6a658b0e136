//! The calls of transactional producers, and of operators who look after their transactions.

use super::BrokerSession;
use crate::api::{self, Error, ProducerState};
use crate::audit::{self, audited};
use crate::diagnosis::held_back::unfinished_producer_id;
use crate::produce::{Confirmed, Produce, QueuedBatch, queue_batch};
use futures::future::join_all;
use mq_auth::Permission;
use mq_model::access::Operation::{Alter, Describe, Read, Write};
use mq_model::groups::{
    Action, Commit, End, Enlist, Init, Marker, Participants, Producer, Reply, StageOffsets,
    TransactionDescription, TransactionInfo, TransactionPhase,
};
use mq_node::forward::calls;
use mq_node::{RETRY_SOON_MS, ResolvedPartition, WhenFull, routing};
use mq_types::name::check_group_name;
use mq_types::{ErrorReason, Offset, QuorumId};
use std::collections::BTreeMap;

/// How often offsets are sent to a group's coordinator that asks for a new ticket.
const TICKETS_MAX_COUNT: usize = 3;

/// A coordinator's confirmation that a producer's transaction is open, and has certain partitions and groups.
#[derive(Clone, Debug)]
pub struct Enlisted {
    id: String,
    producer: Producer,
    number: i32,
    /// Sorted.
    participants: Participants,
    /// The high watermarks of the partitions, from before the confirmation.
    high_watermarks: BTreeMap<QuorumId, Offset>,
}

/// The calls of one session about transactions.
#[derive(Clone, Copy)]
pub struct TransactionCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl TransactionCalls<'_> {
    /// Gives a transactional id to a new producer, whose transactions time out after `timeout_ms`. Returns when the last
    /// transaction of the old producer has ended. See [`Init::current`].
    ///
    /// # Errors
    /// The coordinator has refused, or has no leader. OVERLOADED: the last transaction is still ending; call again.
    pub async fn init(self, id: &str, timeout_ms: i32, current: Option<Producer>) -> Result<Producer, Error> {
        self.client.require(Permission::transaction(Write, id))?;
        let producer_id = self.new_producer_id().await?;
        self.call_transaction(id, Action::Init(Init { producer_id, timeout_ms, current })).await?.try_into()
    }

    /// Adds partitions and groups to a producer's transaction, which begins if none is open; or only checks that.
    ///
    /// # Errors
    /// As for [`TransactionCalls::init`].
    pub async fn enlist(self, id: &str, enlist: Enlist) -> Result<Enlisted, Error> {
        let (producer, mut participants) = (enlist.producer, enlist.participants.clone());
        participants.partitions.sort_unstable();
        participants.groups.sort_unstable();
        self.client.require(Permission::transaction(Write, id))?;
        let partitions = participants.partitions.iter().copied();
        self.client.count_if_error(self.client.permissions().authorize_partitions(Write, partitions))?;
        participants
            .groups
            .iter()
            .try_for_each(|group| self.client.require(Permission::group(Read, group)))?;
        let Reply::Enlisted(number) = self.call_transaction(id, Action::Enlist(enlist)).await? else {
            return Err(Error::WRONG_REPLY);
        };
        Ok(Enlisted { id: id.to_owned(), producer, number, participants, high_watermarks: BTreeMap::new() })
    }

    /// The same as [`TransactionCalls::enlist`], for partitions that get a batch now. However long that is delayed, they
    /// can then tell whether its transaction may have ended.
    ///
    /// # Errors
    /// As for [`TransactionCalls::init`].
    pub async fn enlist_for_batches(
        self,
        id: &str,
        producer: Producer,
        partitions: &[ResolvedPartition],
        verify_only: bool,
    ) -> Result<Enlisted, Error> {
        let high_watermarks = self.high_watermarks(partitions).await;
        let partitions = partitions.iter().map(ResolvedPartition::key).collect();
        let participants = Participants { partitions, groups: Vec::new() };
        let enlisted = self.enlist(id, Enlist { producer, participants, verify_only }).await?;
        Ok(Enlisted { high_watermarks, ..enlisted })
    }

    /// For each partition, an offset that is not above its high watermark.
    pub(super) async fn high_watermarks(
        self,
        partitions: &[ResolvedPartition],
    ) -> BTreeMap<QuorumId, Offset> {
        let (mut high_watermarks, mut elsewhere) = (BTreeMap::new(), BTreeMap::new());
        for partition in partitions {
            match self.client.node().views.view(partition.quorum) {
                Some(view) => _ = high_watermarks.insert(partition.quorum, view.high_watermark),
                None => _ = elsewhere.insert(partition.quorum, partition),
            }
        }
        let caller = &self.client.caller.without_waiting();
        let found = join_all(Vec::from_iter(
            elsewhere.values().map(|it| self.client.node().router.bounds(caller, it)),
        ))
        .await;
        for (quorum, bounds) in elsewhere.into_keys().zip(found) {
            high_watermarks.insert(quorum, bounds.map_or(Offset(0), |bounds| bounds.high_watermark));
        }
        high_watermarks
    }

    /// The same as [`BrokerSession::produce`] with [`WhenFull::Wait`], for a batch of a transaction.
    ///
    /// # Errors
    /// Nothing was appended, and nothing will be.
    pub async fn produce(self, transaction: &Enlisted, produce: Produce) -> Result<QueuedBatch, Error> {
        let partition = self.client.count_if_error(self.client.resolve_for_writing(&produce.to))?;
        let (Enlisted { producer, number, participants, .. }, batch) = (transaction, &produce.batch);
        let is_enlisted = batch.attributes().is_transactional()
            && (batch.producer_id(), batch.producer_epoch().into()) == (producer.id, producer.epoch)
            && participants.partitions.binary_search(&partition.key()).is_ok();
        self.client.require_topic(Write, &partition.topic.name)?;
        self.client.count_if_error(check(is_enlisted, *producer))?;
        let confirmed =
            Confirmed { number: *number, after: transaction.high_watermarks.get(&partition.quorum).copied() };
        let extras = crate::produce::Extras { confirmed: Some(confirmed), call_keys: None };
        let queued = queue_batch(self.client.node(), &self.client.caller, produce, WhenFull::Wait, extras);
        self.client.count_if_error(queued.await)
    }

    /// Stages offsets, which their group gets if the transaction is committed.
    ///
    /// # Errors
    /// As for a commit by [`crate::GroupCalls::call`]; or the transaction has ended.
    pub async fn stage_offsets(self, transaction: &Enlisted, commit: Commit) -> Result<(), Error> {
        let Enlisted { id, producer, number, participants, .. } = transaction;
        let is_enlisted = participants.groups.binary_search(&commit.group).is_ok();
        self.client.count_if_error(self.client.permissions().authorize_commit(&commit))?;
        self.client.count_if_error(check(is_enlisted, *producer))?;
        let mut ticket = 0;
        for _ in 0..TICKETS_MAX_COUNT {
            let (commit, group) = (commit.clone(), &commit.group);
            let stage =
                StageOffsets { commit, producer_id: producer.id, number: *number, ticket: Some(ticket) };
            let staged = self.client.groups().ask_coordinator(Action::StageOffsets(stage).on(group)).await;
            let Reply::Ticket(present) = self.client.count_if_error(staged)? else { return Ok(()) };
            ticket = present;
            let verify =
                Enlist { producer: *producer, participants: participants.clone(), verify_only: true };
            if self.enlist(id, verify).await?.number != *number {
                return Err(Error::TransactionNotOpen { producer_id: producer.id, problem: "it has ended" });
            }
        }
        let problem =
            "too many other producers are ending their transactions in the group's coordinator".to_owned();
        self.client.count_if_error(Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS }))
    }

    /// Commits or aborts a producer's transaction, and returns when readers see that, or after three seconds of trying.
    /// Returns who the producer is from now on: the same, unless `raises_epoch`.
    ///
    /// # Errors
    /// As for [`TransactionCalls::init`].
    pub async fn end(
        self,
        id: &str,
        producer: Producer,
        is_commit: bool,
        raises_epoch: bool,
    ) -> Result<Producer, Error> {
        self.client.require(Permission::transaction(Write, id))?;
        let successor = if raises_epoch { Some(self.successor_of(producer, is_commit).await?) } else { None };
        self.call_transaction(id, Action::End(End { producer, is_commit, successor, number: None }))
            .await?
            .try_into()
    }

    /// After an abort the producer gets a new id. The reason may be a partition that has lost its producer table and
    /// refuses old ids, and a client of KIP-890 never asks for another by itself.
    async fn successor_of(self, producer: Producer, is_commit: bool) -> Result<Producer, Error> {
        if is_commit && producer.epoch < Producer::EPOCH_MAX {
            return Ok(Producer { epoch: producer.epoch + 1, ..producer });
        }
        Ok(Producer { id: self.new_producer_id().await?, epoch: 0 })
    }

    async fn new_producer_id(self) -> Result<i64, Error> {
        self.client.count_if_error(self.client.parts.producer_ids.new_producer_id(&self.client.caller).await)
    }

    /// A transactional id, if a coordinator knows it.
    ///
    /// # Errors
    /// The coordinator has no leader.
    pub async fn describe(self, id: &str) -> Result<Option<TransactionDescription>, Error> {
        self.client.require(Permission::transaction(Describe, id))?;
        let mut found = match self.call_transaction(id, Action::Describe(())).await {
            Ok(Reply::Transactions(mut page)) => page.transactions.pop(),
            Err(error) if error.reason() == ErrorReason::UnknownGroup => None, // there are no coordinators yet
            other => return other.and(Err(Error::WRONG_REPLY)),
        };
        if let Some(found) = &mut found {
            let image = self.client.image();
            found.partitions.retain(|partition| image.topics.contains_key(&partition.topic()));
        }
        Ok(found)
    }

    /// The first `count_max` transactional ids after `after` that the client may describe and `is_wanted` accepts, in
    /// their order and without their partitions.
    ///
    /// # Errors
    /// A coordinator has no leader.
    pub async fn list_after(
        self,
        after: &str,
        count_max: usize,
        is_wanted: impl Fn(&TransactionDescription) -> bool + Sync,
    ) -> Result<Vec<TransactionDescription>, Error> {
        self.client.count_if_error(self.client.authority().admit(self.client.session()))?;
        let is_listed = |it: &TransactionDescription| {
            is_wanted(it) && self.client.permissions().allows(Permission::transaction(Describe, &it.id))
        };
        self.find_transactions(after, count_max, &is_listed).await
    }

    async fn find_transactions(
        self,
        after: &str,
        count_max: usize,
        is_wanted: &(dyn Fn(&TransactionDescription) -> bool + Sync),
    ) -> Result<Vec<TransactionDescription>, Error> {
        let (caller, mut all) = (self.client.with_forwarding().caller, Vec::new());
        for quorum in Vec::from_iter(self.client.node().images.current().coordinators()) {
            let found =
                self.client.parts.transactions.transactions_in(&caller, quorum, after, count_max, is_wanted);
            all.extend(self.client.count_if_error(found.await)?);
        }
        all.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        all.truncate(count_max);
        Ok(all)
    }

    /// Aborts the open transaction of a transactional id, and fences its producer. Returns the transaction as it was
    /// before, which may be aborted already. `version` is the [`transaction_version`] that the operator has seen.
    ///
    /// # Errors
    /// The id is unknown, its last transaction is decided as committed or has another version, or its coordinator has no
    /// leader.
    pub async fn abort(
        self,
        id: &str,
        version: Option<&str>,
        validate_only: bool,
    ) -> Result<TransactionDescription, Error> {
        self.client.require(Permission::cluster(Alter))?;
        let unknown =
            || Error::InvalidRequest { field: "transactional_id", problem: format!("{id:?} is not known") };
        let found = self.describe(id).await?.ok_or_else(unknown);
        let found = self.client.count_if_error(found)?;
        if version.is_some() && version != transaction_version(&found.info).as_deref() {
            let problem = "it has ended since it was shown, and nothing was aborted; describe the transactional id again";
            let producer_id = found.info.producer.id;
            return self.client.count_if_error(Err(Error::TransactionNotOpen { producer_id, problem }));
        }

        if self.client.count_if_error(needs_abort(&found.info))? && !validate_only {
            let audit = self.client.begin_audit(|_| Some(audit::abort_transaction(id)));
            audited(audit, Box::pin(self.fence_and_abort(id, &found.info))).await?;
        }
        Ok(found)
    }

    /// The coordinator decides, as for the producer's own abort, so a commit that comes first is not split. The successor
    /// fences the producer, which would otherwise go on and commit the second half of its work.
    async fn fence_and_abort(self, id: &str, seen: &TransactionInfo) -> Result<(), Error> {
        let producer = seen.producer;
        let successor =
            Some(self.client.with_forwarding().transactions().successor_of(producer, false).await?);
        let end = End { producer, is_commit: false, successor, number: Some(seen.number) };
        self.call_transaction(id, Action::End(end)).await.map(drop)
    }

    /// The producers that this broker's replica of a partition remembers.
    ///
    /// # Errors
    /// This broker has no replica of the partition.
    pub async fn describe_producers(
        self,
        partition: &ResolvedPartition,
    ) -> Result<Vec<ProducerState>, Error> {
        self.client.require_topic(Read, &partition.topic.name)?;
        let (node, quorum) = (self.client.node(), partition.quorum);
        self.client.count_if_error(match node.views.view(quorum) {
            Some(_) => routing::check_live(&node.images.current(), partition),
            None => node.live_view(partition).map(drop),
        })?;
        let reply = node.submit_and_wait(quorum, api::Request::Producers { quorum }).await;
        match self.client.count_if_error(reply)? {
            api::Reply::Producers(producers) => Ok(producers),
            _ => Err(Error::WRONG_REPLY),
        }
    }

    /// Aborts a producer's open transaction in a partition. If a coordinator knows the transaction, the whole of it is
    /// aborted: otherwise it could still be committed in its other partitions.
    ///
    /// # Errors
    /// The transaction is decided as committed, the partition or a coordinator has no leader, or the outcome is unknown.
    pub async fn abort_in(self, partition: &ResolvedPartition, producer: Producer) -> Result<(), Error> {
        self.client.require(Permission::cluster(Alter))?;
        let audit = self.client.begin_audit(|_| Some(audit::abort(partition, producer.id)));
        audited(audit, Box::pin(self.abort_known_and_mark(partition, producer))).await
    }

    async fn abort_known_and_mark(
        self,
        partition: &ResolvedPartition,
        producer: Producer,
    ) -> Result<(), Error> {
        let is_wanted = |it: &TransactionDescription| unfinished_producer_id(&it.info) == Some(producer.id);
        if let Some(known) = self.find_transactions("", 1, &is_wanted).await?.pop()
            && self.client.count_if_error(needs_abort(&known.info))?
        {
            self.fence_and_abort(&known.id, &known.info).await?;
        }
        let marker = Marker { producer, number: Marker::OF_OPERATOR, is_commit: false };
        self.client.call_leader(calls::Mark { quorum: partition.quorum, marker }).await.map(drop)
    }

    async fn call_transaction(self, id: &str, action: Action) -> Result<Reply, Error> {
        let invalid = |_| Error::InvalidRequest {
            field: "transactional_id",
            problem: "expected 1 to 249 bytes, without control characters or spaces at the ends".to_owned(),
        };
        self.client.count_if_error(check_group_name(id).map_err(invalid))?;
        let reply = self.client.parts.transactions.call_transaction(&self.client.caller, id, action).await;
        self.client.count_if_error(reply)
    }
}

/// Tells the last transaction of a transactional id from its others, before and after its end; `None`: none has begun.
pub fn transaction_version(info: &TransactionInfo) -> Option<String> {
    if info.phase() == TransactionPhase::Open {
        return Some(format!("{}.{}", info.producer.id, info.number));
    }
    info.marker.map(|last| format!("{}.{}", last.producer.id, last.number))
}

/// Whether an operator's abort has anything to do. An error if it would claim an outcome that is not true.
fn needs_abort(info: &TransactionInfo) -> Result<bool, Error> {
    let not_open = |problem| Err(Error::TransactionNotOpen { producer_id: info.producer.id, problem });
    match (info.phase(), info.marker.map(|last| last.is_commit)) {
        (TransactionPhase::Open, _) => Ok(true),
        (_, Some(false)) => Ok(false),
        (_, Some(true)) => not_open("its last one is committed, and cannot be aborted"),
        (_, None) => not_open("none has begun"),
    }
}

/// No marker would end what a transaction writes outside its participants.
fn check(is_enlisted: bool, producer: Producer) -> Result<(), Error> {
    let problem = "the request also refers to another producer, partition or group";
    is_enlisted.then_some(()).ok_or(Error::TransactionNotOpen { producer_id: producer.id, problem })
}
