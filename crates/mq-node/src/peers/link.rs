//! The link to one peer: its outbox, and the three connections that this broker opens to it. If one of them fails, all
//! are opened anew.

use super::Peers;
use super::connection::{Connection, FrameReader, PeerError, in_time};
use super::listener::Inbound;
use super::sender::Sender;
use crate::clock::wall_ms;
use crate::forward;
use crate::memory::MemoryLimit;
use crate::refusals::jittered;
use mq_peer::wire::{self, Purpose};
use mq_peer::{Contact, HANDSHAKE_BYTES_MAX, Hello, Lane, Packet};
use mq_types::backoff::with_jitter;
use mq_types::{Backoff, BrokerId, DirectoryId};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The pause between two attempts to connect.
const REDIAL_BACKOFF: Backoff = Backoff { first_ms: 20, max_ms: 500 };
/// How long results of forwarded calls are still read when another connection of the link has ended. A peer that stops
/// sends its last results and closes all three at nearly the same moment.
const LAST_RESULTS_WAIT: Duration = Duration::from_millis(50);
/// One of so many pings is padded. Otherwise a link that drops large packets would pass heartbeats and no records, and
/// its leaders would stay.
const PINGS_PER_LARGE_PING: u64 = 8;
/// Fills a jumbo frame.
const PADDING_BYTES: usize = 9_000;

/// The state of this broker's connections to another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// The other broker.
    pub broker: BrokerId,
    /// The host:port of its peer port.
    pub endpoint: String,
    /// Whether this broker can send to it.
    pub is_connected: bool,
    /// Whether it is connected, and says that it sends its clients away.
    pub is_withdrawn: bool,
    /// When `is_connected` last changed, in ms since the Unix epoch.
    pub since_ms: i64,
    /// Why it is not connected; `None` also before the first attempt has ended.
    pub problem: Option<String>,
    /// The peer's data directory when it was last connected.
    pub directory: Option<DirectoryId>,
    /// Whether that directory had a replica of quorum 0 then. A new one has none.
    pub has_controller_replica: bool,
    /// Whether its version lacked [`mq_types::Level::OLDEST_SERVED`] then.
    pub is_too_old: bool,
    /// How far its wall clock is behind that of this broker, in ms, while it is connected.
    pub clock_behind_ms: Option<i64>,
    /// Votes, heartbeats, responses and commands that wait to be sent, in bytes.
    pub queued_control_bytes: usize,
    /// Appends and snapshots that wait to be sent, in bytes.
    pub queued_bulk_bytes: usize,
    /// How many messages were dropped because too many waited.
    pub dropped_count: u64,
}

/// The link to one peer.
pub(super) struct Link {
    pub(super) broker: BrokerId,
    pub(super) sender: Sender,
    /// Notified when an attempt to connect is likely to succeed.
    pub(super) redial: Notify,
    /// The status without the numbers of the outbox.
    status: Mutex<PeerStatus>,
    contact: Mutex<Contact>,
    /// The connections that the peer has opened to this broker.
    pub(super) inbound: Mutex<Option<Arc<Inbound>>>,
}

/// The longest time that one failed attempt to connect takes, including the pause after it.
pub(super) fn attempt_max(silence_max: Duration) -> Duration {
    silence_max + with_jitter(Duration::from_millis(REDIAL_BACKOFF.max_ms), u16::MAX)
}

impl Link {
    pub(super) fn new(broker: BrokerId, endpoint: &str, memory: MemoryLimit) -> Link {
        let status = PeerStatus {
            broker,
            endpoint: endpoint.to_owned(),
            since_ms: wall_ms(),
            ..PeerStatus::default()
        };
        Link {
            broker,
            sender: Sender::new(memory),
            redial: Notify::new(),
            status: Mutex::new(status),
            contact: Mutex::new(Contact::OutOfReach),
            inbound: Mutex::default(),
        }
    }

    pub(super) fn set_endpoint(&self, endpoint: &str) {
        endpoint.clone_into(&mut self.status.lock().endpoint);
    }

    pub(super) fn status(&self) -> PeerStatus {
        let status = self.status.lock().clone();
        let ([queued_control_bytes, queued_bulk_bytes], dropped_count) = self.sender.counts();
        let is_withdrawn =
            matches!(&*self.contact.lock(), Contact::Answering(Some(vitals)) if vitals.is_withdrawn);
        PeerStatus { is_withdrawn, queued_control_bytes, queued_bulk_bytes, dropped_count, ..status }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.status.lock().is_connected
    }

    pub(super) fn contact(&self) -> Contact {
        self.contact.lock().clone()
    }

    /// The process that is connected to this broker under the peer's id.
    pub(super) fn connected_run(&self) -> Option<u64> {
        self.inbound.lock().as_ref().map(|inbound| inbound.run)
    }

    /// Why this broker cannot connect, although the peer has been connected to it for a while.
    pub(super) fn lasting_problem(&self, silence_max: Duration) -> Option<String> {
        let opened_at: Instant = self.inbound.lock().as_ref()?.opened_at;
        self.status.lock().problem.clone().filter(|_| opened_at.elapsed() > attempt_max(silence_max))
    }

    /// Keeps the peer connected until it is forgotten.
    pub(super) async fn run(self: Arc<Link>, peers: Arc<Peers>) {
        peers.broker.wait().await;
        let mut pause_ms = 0;
        let mut has_fallen_silent = false;
        while peers.link(self.broker).is_some_and(|link| Arc::ptr_eq(&link, &self)) {
            let (broker, endpoint) = (self.broker, self.status().endpoint);
            let Err(error) = self.connect_and_send(&peers, &endpoint).await;
            if self.set_problem(Some(error.to_string())) {
                tracing::warn!("lost the connection to broker {broker} at {endpoint}: {error}");
                pause_ms = 0;
                has_fallen_silent = matches!(error, PeerError::Silent(_));
            } else {
                peers.complain(&format!("cannot reach broker {broker} at {endpoint}: {error}"));
            }
            // A firewall may refuse connections too, but the open ones time out first.
            let is_refused =
                matches!(&error, PeerError::Io(error) if error.kind() == ErrorKind::ConnectionRefused);
            *self.contact.lock() =
                if is_refused && !has_fallen_silent { Contact::Ended } else { Contact::OutOfReach };
            let quorums = self.sender.connection_lost();
            peers.report_unreachable(broker, quorums);
            pause_ms = REDIAL_BACKOFF.next_ms(pause_ms);
            sleep(Duration::from_millis(REDIAL_BACKOFF.first_ms)).await;
            let rest = jittered(Duration::from_millis(pause_ms - REDIAL_BACKOFF.first_ms));
            let _ = timeout(rest, self.redial.notified()).await;
        }
    }

    fn note_directory(&self, peer: &Hello) {
        let mut status = self.status.lock();
        status.directory = Some(peer.directory);
        status.has_controller_replica = peer.controller_replica.is_some();
        status.is_too_old = peer.levels.newest < mq_types::Level::OLDEST_SERVED;
    }

    /// Returns whether the link has come up or gone down by this.
    fn set_problem(&self, problem: Option<String>) -> bool {
        let mut status = self.status.lock();
        let has_changed = status.is_connected != problem.is_none();
        if has_changed {
            (status.is_connected, status.since_ms, status.clock_behind_ms) =
                (problem.is_none(), wall_ms(), None);
        }
        status.problem = problem;
        has_changed
    }

    async fn connect_and_send(&self, peers: &Peers, endpoint: &str) -> Result<Infallible, PeerError> {
        let (peer, mut control) = self.dial(peers, endpoint, Purpose::Control).await?;
        // Together, since the peer ends a control connection that waits too long for its first ping.
        let ((bulk_peer, mut bulk), (forward_peer, forward)) = tokio::try_join!(
            self.dial(peers, endpoint, Purpose::Bulk),
            self.dial(peers, endpoint, Purpose::Forward)
        )?;
        let handshakes = [
            (&peer, control.reader.evidence),
            (&bulk_peer, bulk.reader.evidence),
            (&forward_peer, forward.reader.evidence),
        ];
        // The first ping makes all earlier copies of this directory old, before a vote or an acknowledgement follows it.
        let age_at_start = peers.identity.hello().age_at_start;
        if peers.identity.age() == age_at_start {
            peers.store_roster(age_at_start + 1).await;
        }
        self.try_large_packets(peers, &peer, &mut control).await?;
        self.note_directory(&peer);
        self.set_problem(None);
        tracing::info!("connected to broker {} at {endpoint}", self.broker);
        let mut calls = pin!(forward::call(peers.broker.wait().await.clone(), self.broker, forward));
        let mut ping_count = 0_u64;
        let pinged_at = Mutex::new(VecDeque::new());
        let next_ping = || {
            ping_count += 1;
            pinged_at.lock().push_back(Instant::now());
            let ping = peers.ping(self);
            Some(if ping_count.is_multiple_of(PINGS_PER_LARGE_PING) { padded(peers, ping) } else { ping })
        };
        let Err(error) = tokio::select! {
            error = &mut calls => return Err(error),
            refusal = peers.until_distrusted(&handshakes) => return Err(refusal.into()),
            failed = self.sender.run(Lane::Control, &mut control.writer, next_ping) => failed,
            failed = self.sender.run(Lane::Bulk, &mut bulk.writer, || None) => failed,
            failed = self.receive_pings(peers, &peer, &mut control.reader, &pinged_at) => failed,
            error = bulk.reader.closed() => Err(error),
        };
        let _ = timeout(LAST_RESULTS_WAIT, calls).await;
        Err(error)
    }

    async fn try_large_packets(
        &self,
        peers: &Peers,
        peer: &Hello,
        control: &mut Connection,
    ) -> Result<(), PeerError> {
        let packet = Packet { messages: Vec::new(), ping: Some(padded(peers, peers.ping(self))) };
        in_time(peers.silence_max, control.writer.write(&packet.into_frame().encode())).await?;
        let sent_at = Instant::now();
        match self.receive_ping(peers, peer, &mut control.reader).await {
            // The peer, which has heard nothing either, may give up a moment before this broker does.
            Err(PeerError::Silent(_) | PeerError::Closed) if sent_at.elapsed() > peers.silence_max / 2 => {
                Err(PeerError::LargePacketsLost)
            }
            outcome => outcome,
        }
    }

    async fn dial(
        &self,
        peers: &Peers,
        endpoint: &str,
        purpose: Purpose,
    ) -> Result<(Hello, Connection), PeerError> {
        let (peer, connection) = peers.dial(endpoint, purpose, Some(self.broker)).await?;
        match peer.broker == self.broker && peer.has_cluster() {
            true => Ok((peer, connection)),
            false => Err(PeerError::Unexpected(peer.broker)),
        }
    }

    /// The peer answers each ping, in order. `pinged_at` has the times of those without an answer yet.
    async fn receive_pings(
        &self,
        peers: &Peers,
        peer: &Hello,
        reader: &mut FrameReader,
        pinged_at: &Mutex<VecDeque<Instant>>,
    ) -> Result<Infallible, PeerError> {
        let forwarding = &peers.broker.wait().await.forwarding;
        loop {
            self.receive_ping(peers, peer, reader).await?;
            if let Some(sent_at) = pinged_at.lock().pop_front() {
                forwarding.set_round_trip(self.broker, sent_at.elapsed());
            }
        }
    }

    async fn receive_ping(
        &self,
        peers: &Peers,
        peer: &Hello,
        reader: &mut FrameReader,
    ) -> Result<(), PeerError> {
        let mut ping: wire::Ping = in_time(peers.silence_max, reader.read(HANDSHAKE_BYTES_MAX)).await?.head;
        peers.heard(peer, reader.evidence, &mut ping)?;
        self.status.lock().clock_behind_ms = Some(wall_ms().saturating_sub(ping.wall_ms));
        *self.contact.lock() =
            if ping.is_one_way { Contact::OutOfReach } else { Contact::Answering(ping.vitals) };
        if !ping.dial_problem.is_empty() {
            let (endpoint, problem) = (peers.identity.hello().endpoint, ping.dial_problem.escape_debug());
            peers.complain(&format!(
                "broker {} cannot reach this broker at {endpoint}: {problem}; set peer.advertise to an address \
                 that the other brokers reach",
                self.broker
            ));
        }
        Ok(())
    }
}

/// A large ping. Only these carry the keys of the members, which seldom change.
fn padded(peers: &Peers, ping: wire::Ping) -> wire::Ping {
    wire::Ping { padding: vec![0; PADDING_BYTES], members: peers.vouch(), ..ping }
}
