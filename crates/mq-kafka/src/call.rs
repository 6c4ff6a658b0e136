//! One request of a client: who has sent it, the memory that it may take, and how it names topics and groups.

use crate::apis::{FetchSession, Membership, ShareSession};
use crate::fault::Fault;
use crate::frames::Reply;
use crate::refusal::{Refusal, Result};
use crate::refused_batches::RefusedBatches;
use crate::server::Server;
use bytes::{Buf, Bytes};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::api::{Error, GroupCall, Isolation};
use mq_broker::image::Topic;
use mq_broker::memory::Permit;
use mq_broker::{BrokerSession, ResolvedPartition, TopicPartition, groups};
use mq_kafka_wire::{
    DecodeError, ErrorCode, Frame, Request, RequestHeader, Uuid, read_request, write_response,
};
use mq_port::{CallBudget, Connection, Limits, ResponsePermit};
use mq_types::TopicId;
use mq_types::name::check_topic_name;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Requests with so few elements (topics, partitions, …) need none of the memory that all connections share.
const FEW_ELEMENTS_COUNT: usize = 16;
/// The most elements of a request.
pub const ELEMENTS_MAX_COUNT: usize = 65_536;
/// The memory of an element, with its part of the response.
const ELEMENT_BYTES: usize = 256;
/// Responses up to this size need none of the shared memory.
const SMALL_RESPONSE_BYTES: usize = 64 << 10;
/// When a request has gathered so much for its response, its other parts are refused for now.
const GATHERED_BYTES_MAX: usize = 8 << 20;
/// The longest pause for a quota. After 30 s, clients give up on a connection.
pub(crate) const QUOTA_PAUSE_MAX: Duration = Duration::from_secs(20);

/// What the requests of one connection share.
pub(crate) struct Client {
    pub(crate) server: Arc<Server>,
    /// The number of the listener that the client has connected to.
    pub(crate) listener: usize,
    pub(crate) connection: Arc<Connection>,
    /// Whether no more requests are read. Records that are locked for the client now would probably not reach it.
    pub(crate) is_closing: AtomicBool,
    state: Mutex<ClientState>,
}

/// What a request leaves for the next one of its kind on the same connection.
#[derive(Default)]
pub(crate) struct ClientState {
    pub(crate) fetch_session: Option<FetchSession>,
    /// When the last fetch was answered, if more records were there than fit.
    pub(crate) full_fetch_at: Option<tokio::time::Instant>,
    pub(crate) share_session: Option<ShareSession>,
    /// A hash of the assignment that the member of a share group was last told.
    pub(crate) share_assignment: Option<u64>,
    pub(crate) membership: Option<Membership>,
    pub(crate) refused_batches: RefusedBatches,
}

impl Client {
    pub(crate) fn new(server: Arc<Server>, listener: usize, connection: Arc<Connection>) -> Client {
        Client { server, listener, connection, is_closing: AtomicBool::new(false), state: Mutex::default() }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, ClientState> {
        self.state.lock()
    }
}

/// One request.
pub(crate) struct Call {
    pub(crate) client: Arc<Client>,
    pub(crate) broker: BrokerSession,
    pub(crate) header: RequestHeader,
    /// Permits that are handed over to this are held until the response is sent.
    pub(crate) budget: CallBudget,
    /// The memory of the decoded request, until its response is built.
    pub(crate) request_memory: Mutex<Option<ResponsePermit>>,
    gathered: Mutex<Gathered>,
}

/// What coordinators and leaders have replied to a request, which is kept while it asks for the next part.
#[derive(Default)]
struct Gathered {
    size_bytes: usize,
    memory: Option<Permit>,
}

impl Call {
    pub(crate) fn new(client: Arc<Client>, broker: BrokerSession, header: RequestHeader) -> Call {
        let budget = CallBudget::new(&client.server.pool.follow_limit, Arc::clone(&client.connection));
        Call { client, broker, header, budget, request_memory: Mutex::default(), gathered: Mutex::default() }
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.client.server.pool.limits
    }

    /// Decodes the request, with the memory that it takes. An element can be one byte on the wire, so the size of the
    /// frame says little about that: decoding is tried with more and more.
    pub(crate) async fn decode<R: Request>(
        &self,
        body: Bytes,
    ) -> Result<(R, Option<ResponsePermit>), DecodeError> {
        let (mut elements_max, mut permit) = (FEW_ELEMENTS_COUNT, None);
        loop {
            match read_request(self.header.version, body.clone(), elements_max) {
                Err(error) if error.has_too_many_elements && elements_max < ELEMENTS_MAX_COUNT => {}
                decoded => return Ok((decoded?, permit)),
            }
            drop(permit);
            elements_max *= 8;
            permit = Some(self.budget.acquire(elements_max * ELEMENT_BYTES).await);
        }
    }

    /// The request's permit, which a fetch grows for its records.
    pub(crate) fn take_request_memory(&self) -> ResponsePermit {
        self.request_memory.lock().take().unwrap_or_else(|| self.budget.empty_permit())
    }

    /// Adds to the request's permit, and returns whether there was memory in time. Requests that waited for a budget while
    /// holding some of it would block each other, so the request counts against another one meanwhile.
    pub(crate) async fn grow(&self, permit: &mut ResponsePermit, more_bytes: usize) -> bool {
        let total_bytes = permit.size_bytes() + more_bytes;
        if permit.try_resize(total_bytes) {
            return true;
        }
        let Some(_waiting) = self.client.server.waiting_responses.try_acquire(permit.size_bytes()) else {
            return false;
        };

        permit.shrink(0);
        let Ok(larger) = self.budget.acquire_in_time(total_bytes).await else { return false };
        *permit = larger;
        true
    }

    /// Encodes the response. A large one waits for memory, unless the request has handed some over.
    pub(crate) async fn encode<R: Request>(&self, response: R::Response) -> Result<Reply, Fault> {
        let frame = write_response::<R>(self.header.version, self.header.correlation_id, &response);
        drop(response);
        self.reserve_for(frame).await
    }

    /// Apart from [`Call::encode`], so that it is compiled once and not for each type of request.
    async fn reserve_for(&self, frame: Frame) -> Result<Reply, Fault> {
        *self.gathered.lock() = Gathered::default();
        *self.request_memory.lock() = None;
        let mut permits = self.budget.take_handed_over();
        if permits.is_empty() && frame.remaining() > SMALL_RESPONSE_BYTES {
            let waiting = &self.client.server.waiting_responses;
            let _waiting = waiting.try_acquire(frame.remaining()).ok_or(Fault::NoMemory)?;
            permits.push(self.budget.acquire_in_time(frame.remaining()).await.or(Err(Fault::NoMemory))?);
        }
        Ok(Reply { frame, _permits: permits })
    }

    /// The topic of this name. A client that may not describe it is told so, whether it exists or not: told that it is
    /// unknown, a producer would wait for it for a minute, and then report a timeout.
    pub(crate) fn topic(&self, name: &str) -> FoundTopic {
        check_name(name)?;
        Ok(self.broker.topic_or_forbidden(name)?)
    }

    /// The same as [`Call::topic`], for a request that needs Alter on the cluster. That refusal comes first.
    pub(crate) fn topic_to_operate(&self, name: &str) -> FoundTopic {
        self.broker.refuse_early(Operation::Alter, ResourceType::Cluster, "")?;
        check_name(name)?;
        Ok(self.broker.permissions().kafka().topic_to_operate(name)?)
    }

    /// The topic that newer versions of a request name by its id, and older ones by its name.
    pub(crate) fn topic_by(&self, name: &str, id: Uuid) -> Result<Arc<Topic>> {
        if id == Uuid::ZERO {
            return self.topic(name);
        }
        let first = TopicPartition { topic: String::new(), partition: 0, topic_id: Some(TopicId(id.0)) };
        self.broker.resolve_without_metrics(&first).map(|partition| partition.topic).map_err(|error| {
            Refusal::from(error).replacing(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::UNKNOWN_TOPIC_ID)
        })
    }

    /// The same as [`Call::topic_by`], for a request that tells for each topic whether the client may read it.
    pub(crate) fn readable_topic(&self, name: &str, id: Uuid) -> FoundTopic {
        let topic = self.topic_by(name, id)?;
        self.broker.refuse_early(Operation::Read, ResourceType::Topic, &topic.name)?;
        Ok(topic)
    }

    /// Calls a group's coordinator.
    pub(crate) async fn group<C: GroupCall>(&self, request: C) -> Result<C::Reply> {
        self.reserve_gathered(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
        let reply = self.broker.kafka_groups().call(request.into()).await.map_err(for_groups)?;
        self.add_gathered(reply.encoded_len());
        Ok(C::open(reply)?)
    }

    /// Notes that the request keeps so much more for its response.
    pub(crate) fn add_gathered(&self, size_bytes: usize) {
        self.gathered.lock().size_bytes += size_bytes;
    }

    /// Takes memory for all that is gathered, before the request waits for another part. Without memory, that part is
    /// refused with `code`: requests that waited for memory while they hold some would block each other.
    pub(crate) fn reserve_gathered(&self, code: ErrorCode) -> Result<()> {
        let refusal = || Refusal::new(code, "there is no memory for a larger response; ask for less at once");
        let mut gathered = self.gathered.lock();
        if gathered.size_bytes > GATHERED_BYTES_MAX {
            return Err(refusal());
        }
        let held_bytes = gathered.memory.as_ref().map_or(0, Permit::size_bytes);
        let missing_bytes = gathered.size_bytes.saturating_sub(SMALL_RESPONSE_BYTES + held_bytes);
        if missing_bytes > 0 {
            let memory = gathered.memory.get_or_insert_with(|| self.client.server.gathered.empty_permit());
            if !memory.try_grow(missing_bytes) {
                return Err(refusal());
            }
        }
        Ok(())
    }

    /// Who the client is, as the member of a group.
    pub(crate) fn profile(&self, instance: Option<String>) -> groups::Profile {
        // A coordinator refuses control characters and more than 255 bytes. Kafka takes any client id.
        let client_id = self.header.client_id.chars().filter(|it| !it.is_control()).take(63).collect();
        let address = self.broker.session().address.to_string();
        groups::Profile { instance: instance.unwrap_or_default(), client_id, address, ..Default::default() }
    }
}

/// The error of a coordinator. COORDINATOR_NOT_AVAILABLE is the only code after which all clients repeat all requests.
pub(crate) fn for_groups(error: Error) -> Refusal {
    Refusal::from(error)
        .replacing(ErrorCode::NOT_LEADER_OR_FOLLOWER, ErrorCode::COORDINATOR_NOT_AVAILABLE)
        .replacing(ErrorCode::REQUEST_TIMED_OUT, ErrorCode::COORDINATOR_NOT_AVAILABLE)
        .replacing(ErrorCode::KAFKA_STORAGE_ERROR, ErrorCode::COORDINATOR_NOT_AVAILABLE)
        .replacing(ErrorCode::INVALID_PRODUCER_EPOCH, ErrorCode::ILLEGAL_GENERATION)
}

/// The isolation that Fetch and ListOffsets ask for.
pub(crate) fn isolation(level: i8) -> Isolation {
    if level == 0 { Isolation::Uncommitted } else { Isolation::Committed }
}

/// A topic that a request names, or why it is refused.
pub(crate) type FoundTopic = Result<Arc<Topic>>;
/// The same for a partition.
pub(crate) type FoundPartition = Result<ResolvedPartition>;

pub(crate) fn check_name(topic: &str) -> Result<()> {
    check_topic_name(topic).map_err(|error| Refusal::new(ErrorCode::INVALID_TOPIC_EXCEPTION, error))
}

/// A partition of a topic that may have been refused.
pub(crate) fn partition_of(topic: &FoundTopic, number: i32) -> FoundPartition {
    let topic = topic.as_ref().map_err(Refusal::clone)?;
    Ok(ResolvedPartition::of(topic, number.into())?)
}

/// What a response tells of a pause for a quota.
pub(crate) fn throttle_time_ms(pause: Duration) -> i32 {
    pause.min(QUOTA_PAUSE_MAX).as_millis() as i32
}
