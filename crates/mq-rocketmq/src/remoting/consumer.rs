//! One connection's consumer in one group: speaks for it at the coordinator, and gathers its commits.
//!
//! A client sends a heartbeat only every 30 s, to all brokers. Each of them keeps it on its group's list in between, for as
//! long as its connection is open, so a broker's failure changes no list.

use super::known_logs::KnownLogs;
use super::local_groups::{LocalGroup, LocalGroups};
use super::names::RETRY_PREFIX;
use super::reply::{Answer, Code, Outgoing, refusal};
use super::subscription::{Filter, Subscribed};
use futures::future::BoxFuture;
use mq_broker::api::Error;
use mq_broker::groups::{
    MEMBER_ID_BYTES_MAX, MemberAction, PartitionLocks, PartitionOffset, Positions, Profile, Request, Roster,
    SelfAssigned, Subscription, TopicPartition,
};
use mq_broker::reader::CutsSeen;
use mq_broker::{BrokerSession, ResolvedPartition};
use mq_port::StatePermit;
use mq_types::{Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, SetOnce, mpsc};
use tokio::time::{Instant, sleep};

/// The request that has a client divide the partitions anew.
const MEMBERS_CHANGED: i32 = 40;
/// How often the coordinator is told that the member is there, and of the offsets that came with its pulls.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// After so long without a heartbeat a client has hung. RocketMQ has the same time.
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// Clients renew a lock every 20 s, and trust it for 30 s. The rest is for the message that they are working on.
const LOCK_MS: u32 = 60_000;
const CLIENT_ID_BYTES_MAX: usize = 255;

/// What the client's last heartbeat has said.
pub(super) struct Registration {
    /// By the topic, as the client names it.
    pub(super) subscriptions: BTreeMap<String, Subscribed>,
    /// `None`: the consumer gets all messages, and is no member.
    pub(super) membership: Option<Membership>,
    pub(super) heard_at: Instant,
    pub(super) _memory: StatePermit,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Membership {
    pub(super) topics: Vec<String>,
    pub(super) filters_hash: u32,
}

/// The partitions that a commit has stored, once that is known.
pub(super) type CommitResult = Arc<SetOnce<Result<Vec<TopicPartition>, Error>>>;

struct NotedOffset {
    partition: ResolvedPartition,
    offset: Offset,
    cuts_seen: CutsSeen,
}

struct State {
    broker: BrokerSession,
    called_at: Instant,
    /// Empty until a request has named it.
    client_id: String,
    registration: Option<Registration>,
    uncommitted: BTreeMap<TopicPartition, NotedOffset>,
    next_commit: CommitResult,
    /// How many requests about locks were read.
    lock_requests_count: u64,
}

pub(super) struct Consumer {
    pub(super) group: String,
    pub(super) logs: KnownLogs,
    /// See [`PartitionLocks::connection`].
    connection: u64,
    state: Mutex<State>,
    registered: Notify,
    local: Arc<LocalGroup>,
    /// Held during a commit, so that an older one cannot overtake it.
    committing: tokio::sync::Mutex<()>,
    /// Whether this connection may have put the member on the list. Held while the coordinator is told.
    may_be_listed: tokio::sync::Mutex<bool>,
}

pub(super) fn key_of(partition: &ResolvedPartition) -> TopicPartition {
    TopicPartition::new(partition.topic.id, PartitionId(partition.partition))
}

/// A client's id, shortened by a hash if it is too long for a member's.
fn member_id(client_id: &str) -> String {
    if client_id.len() <= MEMBER_ID_BYTES_MAX {
        return client_id.to_owned();
    }
    let hash = hex::encode(&ring::digest::digest(&ring::digest::SHA256, client_id.as_bytes()).as_ref()[..12]);
    format!("{}~{hash}", &client_id[..client_id.floor_char_boundary(MEMBER_ID_BYTES_MAX - hash.len() - 1)])
}

impl NotedOffset {
    /// An offset from before a truncation must not undo the coordinator's rewind.
    fn into_position(mut self, broker: &BrokerSession) -> PartitionOffset {
        let cut = self.cuts_seen.catch_up_with(broker, &self.partition);
        let Offset(offset) = cut.map_or(self.offset, |cut| cut.min(self.offset));
        PartitionOffset { partition: key_of(&self.partition), offset, ..PartitionOffset::default() }
    }
}

impl State {
    fn membership(&self) -> Option<&Membership> {
        self.registration.as_ref()?.membership.as_ref()
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.local.release(&self.state.lock().client_id, self.connection);
    }
}

impl Consumer {
    pub(super) fn new(group: &str, broker: &BrokerSession, groups: &LocalGroups) -> Consumer {
        let state = State {
            broker: broker.clone(),
            called_at: Instant::now(),
            client_id: String::new(),
            registration: None,
            uncommitted: BTreeMap::new(),
            next_commit: CommitResult::default(),
            lock_requests_count: 0,
        };
        Consumer {
            group: group.to_owned(),
            logs: KnownLogs::new(broker),
            connection: rand::random::<u64>().max(1),
            state: Mutex::new(state),
            registered: Notify::new(),
            local: groups.open(group),
            committing: tokio::sync::Mutex::default(),
            may_be_listed: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn note_call(&self, broker: &BrokerSession) {
        let mut state = self.state.lock();
        state.broker = broker.clone();
        state.called_at = Instant::now();
    }

    /// Takes the client's id, which stays the same on a connection.
    pub(super) fn identify(&self, client_id: &str) -> Answer<()> {
        let mut state = self.state.lock();
        if !(1..=CLIENT_ID_BYTES_MAX).contains(&client_id.len()) {
            return Err(refusal(
                Code::SystemError,
                format!("a client's id has 1 to {CLIENT_ID_BYTES_MAX} bytes"),
            ));
        }
        if state.client_id.is_empty() {
            client_id.clone_into(&mut state.client_id);
        }
        if state.client_id != client_id {
            return Err(refusal(Code::SystemError, "two members of a group cannot share a connection"));
        }
        Ok(())
    }

    /// Takes a heartbeat, or with `None` the consumer's end. Returns whether the coordinator must be told.
    pub(super) fn register(&self, registration: Option<Registration>) -> bool {
        let mut state = self.state.lock();
        let old = std::mem::replace(&mut state.registration, registration);
        self.registered.notify_waiters();
        match state.membership() {
            Some(_) => self.local.claim(&state.client_id, self.connection),
            None => self.local.release(&state.client_id, self.connection),
        }
        old.and_then(|old| old.membership).as_ref() != state.membership()
    }

    /// Refuses the second of two programs with one client id. Both would take the same partitions.
    pub(super) fn check_unique(&self) -> Answer<()> {
        let state = self.state.lock();
        if !self.local.is_claimed_by_another(&state.client_id, self.connection) {
            return Ok(());
        }
        let why = format!(
            "another member of group {:?} has the client id {:?}; give each program its own instanceName",
            self.group, state.client_id
        );
        Err(refusal(Code::SystemError, why))
    }

    pub(super) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.registration.is_none() && state.called_at.elapsed() >= SILENCE_MAX
    }

    pub(super) fn is_broadcasting(&self) -> bool {
        self.state.lock().registration.as_ref().is_some_and(|it| it.membership.is_none())
    }

    /// The subscribed topic, as the client names it, if there is exactly one besides that for retries.
    pub(super) fn only_topic(&self) -> Option<String> {
        let state = self.state.lock();
        let subscribed = state.registration.as_ref()?.subscriptions.keys();
        let mut topics = subscribed.filter(|topic| !topic.starts_with(RETRY_PREFIX));
        let first = topics.next()?;
        topics.next().is_none().then(|| first.clone())
    }

    pub(super) fn is_orderly(&self) -> bool {
        self.state.lock().lock_requests_count > 0
    }

    /// A topic's filter, if a heartbeat has told this version. An older filter could skip records.
    pub(super) fn known_filter(&self, topic: &str, version: i64) -> Option<Answer<Filter>> {
        let state = self.state.lock();
        let subscribed = state.registration.as_ref()?.subscriptions.get(topic)?;
        (subscribed.version >= version).then(|| subscribed.filter.clone())
    }

    /// Waits for [`Consumer::known_filter`].
    pub(super) async fn filter(&self, topic: &str, version: i64) -> Answer<Filter> {
        loop {
            let registered = self.registered.notified();
            if let Some(filter) = self.known_filter(topic, version) {
                return filter;
            }
            registered.await;
        }
    }

    /// The ids of the group's members. A member that is missing would give up its partitions, so it joins again first.
    pub(super) async fn members(&self) -> Result<Vec<String>, Error> {
        let listed = self.ask(MemberAction::List(())).await?.client_ids;
        if listed.contains(&self.state.lock().client_id) {
            return Ok(listed);
        }
        self.report().await?;
        Ok(self.ask(MemberAction::List(())).await?.client_ids)
    }

    /// Numbers a request about locks. Must be called in the order of the connection's requests.
    pub(super) fn number_locks(&self, partitions: Vec<TopicPartition>) -> PartitionLocks {
        let mut state = self.state.lock();
        state.lock_requests_count += 1;
        PartitionLocks { partitions, connection: self.connection, sequence: state.lock_requests_count }
    }

    /// Adds an offset to the next commit.
    pub(super) fn note_offset(
        &self,
        partition: &ResolvedPartition,
        offset: Offset,
        cuts_seen: CutsSeen,
    ) -> CommitResult {
        let mut state = self.state.lock();
        state
            .uncommitted
            .insert(key_of(partition), NotedOffset { partition: partition.clone(), offset, cuts_seen });
        Arc::clone(&state.next_commit)
    }

    /// Commits the offsets that were noted. A commit that fails is not repeated: clients send their offsets every 5 s.
    pub(super) async fn commit(&self) {
        let _turn = self.committing.lock().await;
        let (uncommitted, result) = {
            let mut state = self.state.lock();
            (std::mem::take(&mut state.uncommitted), std::mem::take(&mut state.next_commit))
        };
        if uncommitted.is_empty() {
            return;
        }

        let broker = self.state.lock().broker.clone();
        let offsets = uncommitted.into_values().map(|noted| noted.into_position(&broker)).collect();
        let outcome = self.ask(MemberAction::Commit(Positions { offsets })).await;
        drop(result.set(outcome.map(|roster| roster.granted)));
    }

    /// Tells the coordinator whether the client is a member now.
    pub(super) async fn report(&self) -> Result<(), Error> {
        let mut may_be_listed = self.may_be_listed.lock().await;
        let topics = self.state.lock().membership().map(|membership| membership.topics.clone());
        if let Some(topics) = topics {
            *may_be_listed = true;
            return self
                .ask(MemberAction::Stay(Subscription { topics, ..Subscription::default() }))
                .await
                .map(drop);
        }

        // The next reader must find the last offsets.
        self.commit().await;
        if std::mem::take(&mut *may_be_listed) {
            self.ask(MemberAction::Leave(())).await?;
        }
        Ok(())
    }

    pub(super) fn ask(&self, action: MemberAction) -> BoxFuture<'_, Result<Roster, Error>> {
        let state = self.state.lock();
        let broker = state.broker.clone();
        let profile = Profile {
            client_id: state.client_id.clone(),
            address: broker.session().address.to_string(),
            rebalance_timeout_ms: LOCK_MS,
            filters_hash: state.membership().map_or(0, |membership| membership.filters_hash),
            ..Profile::default()
        };
        let member = member_id(&state.client_id);
        let request =
            SelfAssigned { group: self.group.clone(), member, profile, member_action: Some(action) };
        Box::pin(async move {
            let roster = Roster::try_from(broker.groups().call(Request::SelfAssigned(request)).await?)?;
            self.local.epoch.send_if_modified(|epoch| std::mem::replace(epoch, roster.epoch) != roster.epoch);
            Ok(roster)
        })
    }

    /// Reports to the coordinator, and tells the client of changes, until `is_forgotten`.
    pub(super) async fn serve(
        &self,
        outbox: &mpsc::Sender<Outgoing>,
        is_forgotten: &(dyn Fn() -> bool + Sync),
    ) {
        let reporting = async {
            while !is_forgotten() {
                sleep(REPORT_INTERVAL).await;
                self.state.lock().registration.take_if(|it| it.heard_at.elapsed() >= SILENCE_MAX);
                // The client hears of a refusal when it asks for the members.
                drop(self.report().await);
                self.commit().await;
            }
        };
        let notifying = async {
            let mut epoch = self.local.epoch.subscribe();
            while epoch.changed().await.is_ok() {
                self.notify(outbox).await;
            }
        };
        let settling = async {
            loop {
                let cuts_seen = CutsSeen::now(&self.state.lock().broker);
                self.logs.settle(cuts_seen).await;
            }
        };
        tokio::select! {
            () = reporting => {}
            () = notifying => {}
            () = settling => {}
        }
    }

    /// Has a member ask for the list of members.
    pub(super) async fn notify(&self, outbox: &mpsc::Sender<Outgoing>) {
        if self.state.lock().membership().is_some() {
            drop(outbox.send(Outgoing::one_way(MEMBERS_CHANGED).with("consumerGroup", &self.group)).await);
        }
    }
}
