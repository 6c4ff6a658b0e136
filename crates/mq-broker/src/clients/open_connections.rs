//! The open connections of this broker's clients, for operators to list and close. The ports keep the list.

use mq_auth::Session;
use mq_peer::Condition;
use mq_peer::wire::{call, response};
use mq_types::BrokerId;
use parking_lot::Mutex;
use prost::Message;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The protocols of the ports for clients.
pub const PROTOCOLS: [&str; 5] = ["grpc", "kafka", "amqp", "rocketmq", "zeromq"];
/// How the names of the calls of health probes begin.
const HEALTH_CHECKS: [&str; 4] =
    ["/grpc.health.v1.Health/", "/mq.v1.ClusterService/CheckHealth", "/api/health", "/api/aliveness-test"];
/// What is kept of the name that a client gives itself, in bytes.
const CLIENT_NAME_BYTES_MAX: usize = 128;

/// A description with channels ends with the connection that passes this size, in bytes.
const DESCRIBED_BYTES_MAX: usize = 4 << 20;

/// Names a connection in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId {
    /// The broker that has the connection.
    pub broker: BrokerId,
    /// Higher for a later connection of the same process.
    pub number: u64,
}

impl ConnectionId {
    /// Reads an id as it is displayed.
    pub fn parse(text: &str) -> Option<ConnectionId> {
        let (broker, number) = text.split_once('-')?;
        let broker = BrokerId(broker.parse().ok()?);
        Some(ConnectionId { broker, number: u64::from_str_radix(number, 16).ok()? })
    }
}

/// As people name it: `2-9f3a01c4`.
impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:08x}", self.broker.0, self.number)
    }
}

/// The list. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct OpenConnections(Arc<Mutex<List>>);

#[derive(Debug)]
struct List {
    next_number: u64,
    by_number: BTreeMap<u64, Arc<Entry>>,
}

#[derive(Debug)]
struct Entry {
    /// Nobody is logged in in this session.
    session: Session,
    opened_at: Instant,
    user: OnceLock<String>,
    client_name: OnceLock<String>,
    /// Whether a call other than a health check was admitted.
    is_used: AtomicBool,
    amqp: Mutex<Option<Box<response::AmqpState>>>,
    close: CancellationToken,
    close_reason: OnceLock<String>,
}

/// A connection that is listed until this is dropped.
#[derive(Debug)]
pub struct ListedConnection {
    list: OpenConnections,
    id: ConnectionId,
    entry: Arc<Entry>,
}

impl Default for OpenConnections {
    /// The first number is random. Otherwise an id from before a restart would close another client's connection.
    fn default() -> OpenConnections {
        let list = List { next_number: rand::random::<u32>().into(), by_number: BTreeMap::new() };
        OpenConnections(Arc::new(Mutex::new(list)))
    }
}

impl OpenConnections {
    pub(crate) fn add(
        &self,
        broker: BrokerId,
        session: Session,
        close: CancellationToken,
    ) -> ListedConnection {
        let entry = Arc::new(Entry {
            session,
            opened_at: Instant::now(),
            user: OnceLock::new(),
            client_name: OnceLock::new(),
            is_used: AtomicBool::new(false),
            amqp: Mutex::default(),
            close,
            close_reason: OnceLock::new(),
        });
        let mut list = self.0.lock();
        let number = list.next_number;
        list.next_number += 1;
        list.by_number.insert(number, Arc::clone(&entry));
        ListedConnection { list: self.clone(), id: ConnectionId { broker, number }, entry }
    }

    /// The number of connections of each of [`PROTOCOLS`].
    pub(crate) fn counts(&self) -> [(&'static str, u64); PROTOCOLS.len()] {
        let list = self.0.lock();
        PROTOCOLS.map(|protocol| {
            let open = list.by_number.values().filter(|entry| entry.protocol() == protocol);
            (protocol, open.count() as u64)
        })
    }

    /// Closes the connections of all ports whenever the broker withdraws. A close is the one signal that makes every client
    /// look for another broker, also one that only waits.
    pub(crate) async fn close_at_withdrawal(self, mut condition: watch::Receiver<Condition>) {
        while condition.changed().await.is_ok() {
            let Some(fault) = condition.borrow_and_update().withdrawal() else { continue };
            for entry in self.0.lock().by_number.values().filter(|entry| !entry.session.is_local()) {
                entry.close_because(format!(
                    "this broker cannot serve, because {fault}; connect to another one"
                ));
            }
        }
    }

    /// Describes the connections that `call` selects, and closes them if it says so. Leaves out the number `spared`, and
    /// connections that are closing.
    pub(crate) fn select(&self, call: &call::Connections, spared: Option<u64>) -> response::Connections {
        let selected: Vec<_> = self
            .0
            .lock()
            .by_number
            .range(call.first_number..)
            .take_while(|(number, _)| **number <= call.last_number)
            .filter(|(number, entry)| Some(**number) != spared && entry.matches(call))
            .map(|(number, entry)| (*number, Arc::clone(entry)))
            .collect();
        if let Some(reason) = &call.close_reason {
            let told = match reason.as_str() {
                "" => "closed by an operator".to_owned(),
                _ if call.is_whole_reason => reason.clone(),
                _ => format!("closed by an operator: {reason}"),
            };
            for (_, entry) in &selected {
                entry.close_because(told.clone());
            }
            if !selected.is_empty() {
                tracing::info!(
                    count = selected.len(),
                    reason,
                    "an operator has closed connections of clients"
                );
            }
        }
        let (mut connections, mut size_bytes) = (Vec::new(), 0);
        for (number, entry) in selected.iter().take(call.count_max as usize) {
            let described = entry.describe(*number, call.with_channels);
            size_bytes += described.amqp.as_ref().map_or(0, Message::encoded_len);
            connections.push(described);
            if size_bytes > DESCRIBED_BYTES_MAX {
                break;
            }
        }
        response::Connections {
            connections,
            selected_count: u32::try_from(selected.len()).unwrap_or(u32::MAX),
        }
    }
}

impl Entry {
    fn close_because(&self, reason: String) {
        // Before the port wakes up, which tells its client the reason.
        self.close_reason.get_or_init(|| reason);
        self.close.cancel();
    }

    fn protocol(&self) -> &str {
        if self.session.is_local() { "grpc" } else { &self.session.listener }
    }

    fn user(&self) -> &str {
        self.user.get().map_or(self.session.user(), String::as_str)
    }

    fn matches(&self, call: &call::Connections) -> bool {
        let is = |wanted: &str, actual: &str| wanted.is_empty() || wanted == actual;
        !self.close.is_cancelled()
            && is(&call.protocol, self.protocol())
            && is(&call.user, self.user())
            && (!call.only_used || self.is_used.load(Ordering::Relaxed))
    }

    fn describe(&self, number: u64, with_channels: bool) -> response::Connection {
        response::Connection {
            number,
            protocol: self.protocol().to_owned(),
            user: self.user().to_owned(),
            address: if self.session.is_local() { String::new() } else { self.session.address.to_string() },
            client_name: self.client_name.get().cloned().unwrap_or_default(),
            age_ms: u64::try_from(self.opened_at.elapsed().as_millis()).unwrap_or(u64::MAX),
            amqp: if with_channels { self.amqp.lock().as_deref().cloned() } else { None },
        }
    }
}

impl ListedConnection {
    /// The connection's id.
    pub fn id(&self) -> ConnectionId {
        self.id
    }

    /// Lists the connection under the first user who logs in on it.
    pub fn note_login(&self, session: &Session) {
        if let Some(user) = session.logged_in_user() {
            self.entry.user.get_or_init(|| user.to_owned());
        }
    }

    /// Notes that the call of this name was admitted.
    pub fn note_call(&self, call: &str) {
        let is_used = &self.entry.is_used;
        if !is_used.load(Ordering::Relaxed) && !HEALTH_CHECKS.iter().any(|prefix| call.starts_with(prefix)) {
            is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Keeps the first name that the client gives itself. `name` is not called once there is one.
    pub fn note_client_name<'name>(&self, name: impl FnOnce() -> Option<&'name str>) {
        if self.entry.client_name.get().is_none()
            && let Some(name) = name().filter(|name| !name.is_empty())
        {
            let kept = &name[..name.floor_char_boundary(CLIENT_NAME_BYTES_MAX)];
            self.entry.client_name.get_or_init(|| kept.to_owned());
        }
    }

    /// The name that the client has given itself; empty if it has given none.
    pub fn client_name(&self) -> &str {
        self.entry.client_name.get().map_or("", String::as_str)
    }

    /// Shows operators what a connection of AMQP has open.
    pub fn show_amqp(&self, state: response::AmqpState) {
        *self.entry.amqp.lock() = Some(Box::new(state));
    }

    /// What to tell the client, if an operator or a withdrawal has closed the connection.
    pub fn close_reason(&self) -> Option<&str> {
        self.entry.close_reason.get().map(String::as_str)
    }
}

impl Drop for ListedConnection {
    fn drop(&mut self) {
        self.list.0.lock().by_number.remove(&self.id.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(list: &OpenConnections, protocol: &'static str) -> (ListedConnection, CancellationToken) {
        let (session, close) =
            (Session::anonymous(([127, 0, 0, 1], 9).into(), protocol), CancellationToken::new());
        (list.add(BrokerId(2), session, close.clone()), close)
    }

    fn all() -> call::Connections {
        call::Connections { last_number: u64::MAX, count_max: 10, ..Default::default() }
    }

    #[test]
    fn all_that_are_selected_are_closed_however_few_are_named() {
        let list = OpenConnections::default();
        let opened = ["amqp", "kafka", "amqp", "amqp"].map(|protocol| open(&list, protocol));
        let (protocol, close_reason) = ("amqp".to_owned(), Some("why".to_owned()));
        let call = call::Connections { protocol, close_reason, count_max: 1, ..all() };
        let closed = list.select(&call, Some(opened[3].0.id().number));
        assert_eq!((closed.selected_count, closed.connections.len()), (2, 1));
        assert_eq!(opened.each_ref().map(|(_, close)| close.is_cancelled()), [true, false, true, false]);
        assert_eq!(
            opened.each_ref().map(|(it, _)| it.close_reason()),
            [Some("closed by an operator: why"), None, Some("closed by an operator: why"), None]
        );
        assert_eq!(list.select(&all(), None).selected_count, 2);
        drop(opened);
        assert!(list.0.lock().by_number.is_empty());
    }

    #[test]
    fn the_first_name_is_kept_and_cut_between_characters() {
        let list = OpenConnections::default();
        let (listed, _close) = open(&list, "kafka");
        for name in ["", "€".repeat(100).as_str(), "later"] {
            listed.note_client_name(|| Some(name));
        }
        assert_eq!(list.select(&all(), None).connections[0].client_name, "€".repeat(42));
    }

    #[test]
    fn an_id_is_read_as_it_is_shown() {
        let id = ConnectionId { broker: BrokerId(12), number: 0xab };
        assert_eq!((id.to_string().as_str(), ConnectionId::parse("12-000000ab")), ("12-000000ab", Some(id)));
        for bad in ["", "12", "12-", "-ab", "12-xyz", "a-1"] {
            assert_eq!(ConnectionId::parse(bad), None, "{bad}");
        }
    }
}
