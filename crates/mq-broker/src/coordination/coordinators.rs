//! Calls to the coordinators of consumer groups: finds or creates the coordinator, and hands it the request.
//!
//! Reads, heartbeats, joins and syncs are repeated at the next leader. Any other request whose outcome is unknown is
//! not: a second copy could overwrite a later commit or seek. It is taken only in the term that it was routed in, so a
//! copy that is still on its way to an old leader cannot overtake the client's next request.

use crate::api::Error;
use crate::clients::shared_limits::charged_user;
use crate::coordination::classic_members::decode_members;
use crate::metadata::change_metadata;
use futures::future::try_join_all;
use mq_groups::PatternMatcher;
use mq_model::controller;
use mq_model::groups::{self, GroupPage};
use mq_node::forward::{Caller, calls};
use mq_node::memory::{Budget, Permit, Purpose};
use mq_node::{NO_LEADER, Node, group_request_bytes, is_large_join, jittered};
use mq_types::name::check_group_name;
use mq_types::{ErrorReason, QuorumId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep_until, timeout_at};

/// How many bytes of descriptions of groups may wait for their lag.
const IN_FLIGHT_BYTES_MAX: usize = 32 << 20;
/// How many bytes of large joins and syncs the clients of one broker may have in flight. The others wait for their turn.
/// This is half of the window in which they are forwarded, so heartbeats get past them.
const LARGE_JOINS_BYTES_MAX: u32 = 8 << 20;
/// How many portions of work one request may spend on a pattern. The client's retry continues where it has stopped.
const PATTERN_PORTIONS_MAX_COUNT: usize = 64;

/// Calls the coordinators of groups and transactions.
pub(crate) struct Coordinators {
    node: Arc<Node>,
    /// For the large joins and syncs of this broker's clients.
    sent_join_bytes: Semaphore,
    description_bytes: Budget,
    /// Held while the coordinators are created, so that a wave of first joins makes one request to the controller.
    creating: Mutex<()>,
    patterns: Mutex<PatternMatcher>,
}

impl Coordinators {
    pub(crate) fn new(node: Arc<Node>) -> Coordinators {
        Coordinators {
            sent_join_bytes: Semaphore::new(LARGE_JOINS_BYTES_MAX as usize),
            description_bytes: node.memory.budget(Purpose::PendingCalls, IN_FLIGHT_BYTES_MAX),
            node,
            creating: Mutex::default(),
            patterns: Mutex::default(),
        }
    }

    /// Takes the memory for the description of a group, which waits for all brokers while its lag is measured.
    pub(crate) fn admit_description(&self, bytes: usize) -> Result<Permit, Error> {
        let problem = || format!("no more than {IN_FLIGHT_BYTES_MAX} bytes of groups may wait for their lag");
        self.description_bytes.admit(bytes, problem)
    }

    /// The sorted names of the topics that a coordinator would find for a pattern.
    pub(crate) async fn topics_matching(&self, pattern: &str) -> Result<Vec<String>, Error> {
        for _ in 0..PATTERN_PORTIONS_MAX_COUNT {
            if let Some(names) = self.patterns.lock().await.advance(pattern, &self.node.images.current()) {
                return Ok(names);
            }
            tokio::task::yield_now().await;
        }
        Err(NO_LEADER)
    }

    pub(crate) async fn call_group(
        &self,
        caller: &Caller,
        request: groups::Request,
    ) -> Result<groups::Reply, Error> {
        // Clients do not look for coordinators.
        let caller = &Caller { only_leader: None, ..caller.clone() };
        if let groups::Request::List(list) = &request {
            return Box::pin(self.list_groups(caller, list)).await.map(groups::Reply::Groups);
        }
        let group = request.group().unwrap_or_default();
        check_group_name(group)
            .map_err(|error| Error::InvalidRequest { field: "group", problem: error.to_string() })?;
        let quorum = match self.node.images.current().coordinator_of(group) {
            Some(quorum) => quorum,
            // Boxed, so that the futures of all later calls are small.
            None => Box::pin(self.missing_coordinator(caller, group, &request)).await?,
        };
        let wants_all =
            matches!(&request, groups::Request::FetchOffsets(fetch) if fetch.partitions.is_empty());
        let reply = self.call_coordinator(caller, quorum, request).await?;
        // Front ends leave out the offsets of deleted topics. A topic that is new must not be taken for one of them.
        if let (true, groups::Reply::Offsets(found)) = (wants_all, &reply) {
            let image = self.node.images.current();
            let committed = found.offsets.iter().map(|offset| offset.position.partition);
            let mut topics =
                committed.chain(found.unstable.iter().copied()).map(groups::TopicPartition::topic);
            if topics.any(|topic| !image.topics.contains_key(&topic)) {
                self.node.router.confirmed_image(caller).await?;
            }
        }
        Ok(reply)
    }

    pub(crate) async fn call_coordinator(
        &self,
        caller: &Caller,
        quorum: QuorumId,
        request: groups::Request,
    ) -> Result<groups::Reply, Error> {
        let may_be_held = request.is_sign_of_life();
        let _turn = match is_large_join(&request) {
            true => {
                let bytes = group_request_bytes(&request, LARGE_JOINS_BYTES_MAX);
                self.sent_join_bytes.acquire_many(bytes).await.ok()
            }
            false => None,
        };
        let charged_to = charged_user(&self.node, caller).unwrap_or_default().to_owned();
        let outcome = tokio::select! {
            outcome = self.node.router.call_leader(caller, calls::Group { quorum, charged_to, request }) => outcome,
            () = self.node.stopping.cancelled(), if may_be_held => Err(NO_LEADER),
        };
        let mut reply = outcome?;
        let described = match &mut reply {
            groups::Reply::Group(group) => std::slice::from_mut(group),
            groups::Reply::Groups(page) => page.groups.as_mut_slice(),
            _ => return Ok(reply),
        };
        let image = self.node.images.current();
        described.iter_mut().for_each(|group| decode_members(&image, group));
        Ok(reply)
    }

    /// Finds the coordinator of a group while this broker's image has none. The image may be stale, so only a
    /// coordinator may tell a consumer that nothing is committed. Requests that need an existing group create nothing.
    async fn missing_coordinator(
        &self,
        caller: &Caller,
        group: &str,
        request: &groups::Request,
    ) -> Result<QuorumId, Error> {
        use groups::Request::{Commit, FetchOffsets, Seek, SelfAssigned, Transaction};
        let creates = match request {
            Commit(_) | FetchOffsets(_) | Seek(_) | SelfAssigned(_) => true,
            Transaction(asked) => asked.action != Some(groups::Action::Describe(())),
            _ => request.is_sign_of_life(),
        };
        if creates {
            self.create_coordinators(caller).await?;
            return self.node.images.current().coordinator_of(group).ok_or(NO_LEADER);
        }
        let found = self.node.router.confirmed_image(caller).await?.coordinator_of(group);
        found.ok_or_else(|| Error::UnknownGroup { group: group.to_owned() })
    }

    async fn create_coordinators(&self, caller: &Caller) -> Result<(), Error> {
        let deadline = caller.waits_until.unwrap_or_else(|| Instant::now() + self.node.limits.leaders_wait());
        let _creating = timeout_at(deadline, self.creating.lock()).await.map_err(|_| NO_LEADER)?;
        while self.node.images.current().coordinators_topic.is_none() {
            let Err(error) =
                change_metadata(&self.node, caller, controller::Request::CreateCoordinators).await
            else {
                break;
            };
            let retry_at = Instant::now() + jittered(Duration::from_millis(error.retry_after_ms().into()));
            match error.reason() {
                ErrorReason::Overloaded if retry_at < deadline => sleep_until(retry_at).await,
                // The client's own request has certainly not been carried out.
                ErrorReason::OutcomeUnknown => return Err(NO_LEADER),
                _ => return Err(error),
            }
        }
        Ok(())
    }

    /// The quorums of all coordinators. An image without any may be stale, so the controller must confirm it.
    pub(crate) async fn quorums(&self, caller: &Caller) -> Result<Vec<QuorumId>, Error> {
        let mut image = self.node.images.current();
        if image.coordinators_topic.is_none() {
            image = self.node.router.confirmed_image(caller).await?;
        }
        Ok(image.coordinators().collect())
    }

    async fn list_groups(&self, caller: &Caller, list: &groups::List) -> Result<GroupPage, Error> {
        let page_of = |quorum| async move {
            self.call_coordinator(caller, quorum, groups::Request::List(list.clone())).await?.try_into()
        };
        let pages = Vec::from_iter(self.quorums(caller).await?.into_iter().map(page_of));
        Ok(merge_pages(try_join_all(pages).await?, list.page_size as usize))
    }
}

/// Merges the pages of all coordinators into one of at most `page_size` groups; 0: any number. The result ends with
/// the first page that has more, or the next page would skip groups of that coordinator.
fn merge_pages(pages: Vec<GroupPage>, page_size: usize) -> GroupPage {
    let unfinished = pages.iter().filter(|page| page.has_more);
    let last = unfinished.filter_map(|page| Some(page.groups.last()?.name.clone())).min();
    let mut groups = Vec::from_iter(pages.into_iter().flat_map(|page| page.groups));
    groups.retain(|group| last.as_ref().is_none_or(|last| group.name <= *last));
    groups.sort_by(|one, other| one.name.cmp(&other.name));
    let is_too_long = (1..groups.len()).contains(&page_size);
    if is_too_long {
        groups.truncate(page_size);
    }
    GroupPage { groups, has_more: is_too_long || last.is_some() }
}
