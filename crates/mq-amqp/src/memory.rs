//! What a client can make the broker hold between its frames, and the budgets that count it.
//!
//! | what | when its budget is used up |
//! |---|---|
//! | channels, consumers, messages whose frames are mixed, large decoded tables | refused with 506 |
//! | unconfirmed messages | each is stored before the next is read |
//! | unacknowledged deliveries | consumers wait; `basic.get` is refused with 506 |
//! | uncommitted messages | refused with 406 or 506 |
//! | input that is read ahead | the socket is read frame by frame |
//!
//! Besides, a connection holds at most 1 MiB: its reserves in these budgets (256 KiB), its `input` (256), its `outbox`
//! (256), small `assembler` (128), one small decoded table (32), and its tasks and TLS.

use mq_amqp_wire::{Method, Table, Value};
use mq_broker::Broker;
use mq_broker::memory::{Budget, MemoryPool, Purpose, shares};
use mq_exchanges::refusal::{PRECONDITION_FAILED, RESOURCE_ERROR, Refusal};
use mq_port::{Account, Pool, Shortage, StateBudget, StateLimits, StatePermit};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::sleep;

/// A channel, with the longest names that it can remember.
pub(crate) const CHANNEL_BYTES: usize = 2 << 10;
/// A consumer in one partition, without its names: its tasks, its waiting pull, and its state at the leader.
const CONSUMER_BYTES: usize = 8 << 10;
/// How often a consumer's tag and the name of its queue are kept.
const NAME_COPIES_COUNT: usize = 6;
/// The task that waits for the outcomes of a channel's messages, with its queue.
pub(crate) const CONFIRMER_BYTES: usize = 6 << 10;
/// An unacknowledged delivery, in its channel and in its subscription.
pub(crate) const DELIVERY_BYTES: usize = 384;
/// A decoded table of up to this size is not counted. A connection has one at a time.
const UNCOUNTED_TABLE_BYTES_MAX: usize = 32 << 10;
/// A connection may take this part of a budget.
const SHARES: usize = 4;
const OBJECTS_RESERVED_BYTES: usize = 64 << 10;
/// For a connection's unconfirmed messages, and as much for its unacknowledged deliveries.
const IN_FLIGHT_RESERVED_BYTES: usize = 32 << 10;
const TRANSACTION_LIMITS: StateLimits =
    StateLimits { bytes_max: 256 << 20, share_bytes: 64 << 20, reserved_bytes: 128 << 10 };
/// How often the first consumer of a connection that waits for memory looks for it.
const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// The budgets of one broker.
pub(crate) struct Budgets {
    objects: StateBudget,
    in_flight: StateBudget,
    transactions: StateBudget,
    pub(crate) read_ahead: Budget,
}

/// A connection's accounts in the [`Budgets`].
pub(crate) struct Memory {
    objects: Account,
    /// Apart from `unacknowledged`, so that a worker with all the deliveries that it may have can publish its results.
    unconfirmed: Account,
    unacknowledged: Account,
    uncommitted: Account,
    /// Held by the consumer whose turn it is to get memory for deliveries.
    turn: Mutex<()>,
}

impl Budgets {
    /// See [`Amqp::state_bytes_max`](crate::Amqp::state_bytes_max).
    pub(crate) fn new(memory: &MemoryPool, bytes_max: usize) -> Budgets {
        let budget = |reserved_bytes: usize| {
            let share_bytes = reserved_bytes.max(bytes_max / SHARES);
            StateBudget::new(memory, StateLimits { bytes_max, share_bytes, reserved_bytes })
        };
        Budgets {
            objects: budget(OBJECTS_RESERVED_BYTES),
            in_flight: budget(IN_FLIGHT_RESERVED_BYTES),
            transactions: StateBudget::new(memory, TRANSACTION_LIMITS),
            read_ahead: memory
                .budget(Purpose::ReadAhead, memory.limit().fit(usize::MAX, shares::READ_AHEAD_DIVISOR)),
        }
    }

    /// Lets the broker's health check warn of these budgets.
    pub(crate) fn show_in_health(&self, broker: &Broker) {
        for (budget, what, advice) in [
            (&self.objects, "AMQP's channels and consumers", "close those that are not needed"),
            (&self.in_flight, "AMQP's unconfirmed and unacknowledged messages", "give consumers a prefetch"),
            (&self.transactions, "AMQP's uncommitted messages", "commit more often"),
        ] {
            let budget = budget.clone();
            broker.watch_limit(move |subject| budget.warning(subject, what, advice));
        }
    }

    /// `user`: that of the connection, if it has a share.
    pub(crate) fn open_accounts(&self, user: Option<&str>) -> Memory {
        Memory {
            objects: self.objects.open_account(user),
            unconfirmed: self.in_flight.open_account(user),
            unacknowledged: self.in_flight.open_account(user),
            uncommitted: self.transactions.open_account(user),
            turn: Mutex::new(()),
        }
    }
}

impl Memory {
    /// Counts something that stays until its client ends it. `what` names it in the refusal.
    pub(crate) fn for_object(&self, what: &str, size_bytes: usize) -> Result<StatePermit, Refusal> {
        self.objects.take(size_bytes).map_err(|shortage| {
            RESOURCE_ERROR.because(format_args!(
                "no memory for {what}: the channels, consumers and tables {shortage}; close those that are not needed"
            ))
        })
    }

    /// Counts a consumer of so many partitions, whose tag and queue have `names_bytes` together.
    pub(crate) fn for_consumer(
        &self,
        partitions_count: usize,
        names_bytes: usize,
    ) -> Result<StatePermit, Refusal> {
        self.for_object("a consumer", partitions_count * (CONSUMER_BYTES + NAME_COPIES_COUNT * names_bytes))
    }

    /// Counts a table of this [`table_bytes`]. Waiting for memory would hold the table all the same.
    pub(crate) fn for_table(&self, size_bytes: usize) -> Result<Option<StatePermit>, Refusal> {
        // The broker may copy a table while it works with it.
        let size_bytes = 2 * size_bytes;
        (size_bytes > UNCOUNTED_TABLE_BYTES_MAX)
            .then(|| self.for_object("a large table", size_bytes))
            .transpose()
    }

    /// Counts what waits for the outcome of messages. `None`: there is no memory for that.
    pub(crate) fn for_unconfirmed(&self, size_bytes: usize) -> Option<StatePermit> {
        self.unconfirmed.take(size_bytes).ok()
    }

    /// Counts the delivery of a `basic.get`. Its client could not send acks while it waits.
    pub(crate) fn for_get(&self) -> Result<StatePermit, Refusal> {
        self.unacknowledged.take(DELIVERY_BYTES).map_err(|shortage| {
            RESOURCE_ERROR
                .because(format_args!("the unacknowledged deliveries {shortage}; acknowledge sooner"))
        })
    }

    /// Waits for the memory of at least one delivery, and at most `count`.
    pub(crate) async fn for_deliveries(&self, count: usize, pool: &Pool) -> StatePermit {
        let _turn = self.turn.lock().await;
        let take = || self.unacknowledged.take_up_to(count, DELIVERY_BYTES);
        match take() {
            Ok(permit) => return permit,
            Err(shortage) => pool.warn(&format!(
                "AMQP consumers are blocked: the unacknowledged deliveries {shortage}; set a prefetch count"
            )),
        }
        loop {
            sleep(RETRY_PAUSE).await;
            if let Ok(permit) = take() {
                return permit;
            }
        }
    }

    /// Counts a message of an open transaction. Only a commit frees this memory, which a client that is not read could not send.
    pub(crate) fn for_uncommitted(&self, size_bytes: usize) -> Result<StatePermit, Refusal> {
        self.uncommitted.take(size_bytes).map_err(|shortage| {
            let (code, advice) = match shortage {
                Shortage::Share(_) => (PRECONDITION_FAILED, "commit more often"),
                Shortage::Budget(_) | Shortage::Memory(_) | Shortage::User(_) => {
                    (RESOURCE_ERROR, "try again later")
                }
            };
            code.because(format_args!("the uncommitted messages {shortage}; {advice}"))
        })
    }
}

/// What a decoded table takes besides the frame that it was read from. That can be forty times the frame.
pub(crate) fn table_bytes(Table(entries): &Table) -> usize {
    let inner_bytes: usize = entries.iter().map(|(name, value)| name.len() + value_bytes(value)).sum();
    entries.capacity() * size_of::<(String, Value)>() + inner_bytes
}

fn value_bytes(value: &Value) -> usize {
    match value {
        Value::Array(values) => {
            values.capacity() * size_of::<Value>() + values.iter().map(value_bytes).sum::<usize>()
        }
        Value::Table(table) => table_bytes(table),
        _ => 0,
    }
}

/// The table of a method that has one.
pub(crate) fn table_of(method: &Method) -> Option<&Table> {
    match method {
        Method::ConnectionStart { properties: table, .. }
        | Method::ConnectionStartOk { properties: table, .. }
        | Method::ExchangeDeclare { arguments: table, .. }
        | Method::ExchangeBind { arguments: table, .. }
        | Method::ExchangeUnbind { arguments: table, .. }
        | Method::QueueDeclare { arguments: table, .. }
        | Method::QueueBind { arguments: table, .. }
        | Method::QueueUnbind { arguments: table, .. }
        | Method::BasicConsume { arguments: table, .. } => Some(table),
        _ => None,
    }
}
