//! The peer port: accepts the connections of other brokers, and hands what they send to the shards.

use super::Peers;
use super::complaints::Complaints;
use super::connection::{Connection, PeerError, in_time};
use super::link::Link;
use super::proofs::Greeted;
use super::resolver::REFRESH_WAIT;
use super::tasks::Tasks;
use crate::acceptor::Acceptor;
use crate::forward;
use mq_auth::{Session, choose_eviction};
use mq_engine::{Input, PeerMessage};
use mq_peer::wire::Purpose;
use mq_peer::{FRAME_BYTES_MAX, Frame, Hello, Lane, Packet};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Connections that may be in their handshake. Another one ends the oldest of the address that has most, so a flood
/// from a few addresses keeps no broker out.
const HANDSHAKES_MAX: usize = 16;
/// A longer line about a refusal is cut: errors of TLS quote a stranger's certificate.
const REFUSAL_BYTES_MAX: usize = 1_024;
/// How long a peer whose connections have ended may take to show that it still runs. If it is wrongly taken for dead,
/// pre-votes fail and nothing changes.
const PROBE_WAIT: Duration = Duration::from_millis(100);
const _: () =
    assert!(2 * REFRESH_WAIT.as_millis() <= PROBE_WAIT.as_millis(), "slow DNS leaves time for a probe");

/// The connections that one process has opened to this broker. They end with the control connection.
pub(super) struct Inbound {
    pub(super) run: u64,
    pub(super) opened_at: Instant,
    has_bulk: AtomicBool,
    has_forward: AtomicBool,
    tasks: Tasks,
}

/// Accepts connections for ever.
pub(super) async fn run(peers: Arc<Peers>, listener: TcpListener) {
    let mut handshakes: Vec<(IpAddr, CancellationToken)> = Vec::new();
    // Apart from the other complaints, which strangers could otherwise crowd out.
    let refusals = Arc::new(Mutex::new(Complaints::default()));
    let mut acceptor = Acceptor::new("peer", |context| listener.poll_accept(context));
    loop {
        let (stream, address) = acceptor.accept().await;
        handshakes.retain(|(_, handshake)| !handshake.is_cancelled());
        if handshakes.len() == HANDSHAKES_MAX
            && let Some(evicted) = choose_eviction(handshakes.iter().map(|(ip, _)| *ip))
        {
            handshakes.remove(evicted).1.cancel();
        }
        let (handshake, own, refusals) =
            (CancellationToken::new(), Arc::clone(&peers), Arc::clone(&refusals));
        handshakes.push((address.ip(), handshake.clone()));
        peers.tasks.spawn(async move {
            let served = serve(&own, stream, handshake).await;
            if let Some(error) = served.err().filter(PeerError::is_refusal) {
                own.security.authority.audit_refused_connection(&Session::anonymous(address, "peer"), &error);
                own.refused_count.fetch_add(1, Ordering::Relaxed);
                let mut line =
                    format!("refused a connection from {} to the peer port: {error}", address.ip());
                line.truncate(line.floor_char_boundary(REFUSAL_BYTES_MAX));
                if refusals.lock().is_due(&line, Instant::now()) {
                    tracing::warn!("{line}");
                }
            }
        });
        tokio::task::yield_now().await; // lets the evicted handshake close its socket before another one is opened
    }
}

async fn serve(peers: &Arc<Peers>, stream: TcpStream, handshake: CancellationToken) -> Result<(), PeerError> {
    let greeted =
        handshake.run_until_cancelled(in_time(peers.silence_max, read_greeting(peers, stream))).await;
    handshake.cancel();
    let (mut greeted, purpose) = greeted.ok_or(PeerError::Silent(peers.silence_max))??;
    let peer = greeted.peer.clone();
    let evidence = greeted.connection.reader.evidence;
    if let Err(unproved) = peers.identity.authenticate(&peer, evidence) {
        return Err(peers.refuse_stranger(&mut greeted, unproved).await?.into());
    }
    if purpose == Purpose::Inquiry {
        return peers.answer(&mut greeted, None).await;
    }
    if let Err(refusal) = peers.check(&peer) {
        peers.answer(&mut greeted, Some(&refusal)).await?;
        return Err(refusal.into());
    }
    let link = peers.meet(&peer).inspect(|link| link.redial.notify_one());
    let Some(link) = link.filter(|_| purpose != Purpose::Probe) else {
        return peers.answer(&mut greeted, None).await;
    };
    let inbound = enter(&link, &peer, purpose).ok_or(PeerError::Closed)?;
    let receiving = async {
        peers.answer(&mut greeted, None).await?;
        let connection = greeted.connection;
        match purpose {
            Purpose::Control => receive(peers, &link, &peer, Lane::Control, connection).await,
            Purpose::Bulk => receive(peers, &link, &peer, Lane::Bulk, connection).await,
            _ => Err(forward::serve(peers.broker.wait().await.clone(), peer.broker, connection).await),
        }
    };
    let handshakes = [(&peer, evidence)];
    let while_trusted = async {
        tokio::select! {
            ended = receiving => ended,
            refusal = peers.until_distrusted(&handshakes) => Err(refusal.into()),
        }
    };
    let Err(error) = inbound.tasks.run(while_trusted).await.unwrap_or(Err(PeerError::Closed));
    if purpose == Purpose::Control {
        leave(peers, &link, &inbound).await;
    }
    Err(error)
}

/// Reads a greeting. Unless it is a probe or an inquiry, waits until the engines run.
async fn read_greeting(peers: &Peers, stream: TcpStream) -> Result<(Greeted, Purpose), PeerError> {
    let (connection, certified) = peers.accept(stream).await?;
    let greeted = peers.challenge(connection, &certified).await?;
    let Greeted { connection, peer, greeting, .. } = &greeted;
    let is_meant = greeting.to == peers.id.0 || greeting.purpose() == Purpose::Inquiry;
    let purpose = if is_meant { greeting.purpose() } else { Purpose::Probe };
    let own = peers.identity.hello();
    let unproved = peers.identity.authenticate(peer, connection.reader.evidence).err();
    peers.callers.lock().note(&own, peer, unproved, peers.created_at.elapsed());
    if !matches!(purpose, Purpose::Probe | Purpose::Inquiry) {
        peers.broker.wait().await;
    }
    Ok((greeted, purpose))
}

/// Adds a connection to those of its process. A control connection comes first, and replaces all earlier connections.
fn enter(link: &Link, peer: &Hello, purpose: Purpose) -> Option<Arc<Inbound>> {
    let mut current = link.inbound.lock();
    if current.as_ref().is_some_and(|inbound| inbound.run != peer.run) {
        return None;
    }
    let is_first = |has: &AtomicBool| !has.swap(true, Ordering::Relaxed);
    match purpose {
        Purpose::Control => {
            let (has_bulk, has_forward, tasks) = Default::default();
            let inbound = Inbound { run: peer.run, opened_at: Instant::now(), has_bulk, has_forward, tasks };
            current.replace(Arc::new(inbound)).inspect(|earlier| earlier.tasks.cancel());
            current.clone()
        }
        Purpose::Bulk => current.clone().filter(|inbound| is_first(&inbound.has_bulk)),
        Purpose::Forward => current.clone().filter(|inbound| is_first(&inbound.has_forward)),
        Purpose::Probe | Purpose::Inquiry | Purpose::Unspecified => None,
    }
}

/// A control connection has ended. If its process is gone, the engines need not wait for their election timeouts.
async fn leave(peers: &Peers, link: &Link, inbound: &Arc<Inbound>) {
    // An append that came after `PeerDown` would make its follower believe in the dead leader again.
    inbound.tasks.end().await;
    if link.inbound.lock().take_if(|current| Arc::ptr_eq(current, inbound)).is_none() {
        return;
    }
    let endpoint = link.status().endpoint;
    let probed = timeout(PROBE_WAIT, peers.dial(&endpoint, Purpose::Probe, None)).await;
    let answers = matches!(probed, Ok(Ok((peer, _))) if peer.run == inbound.run);
    if !answers && link.connected_run() != Some(inbound.run) {
        peers.inboxes.iter().for_each(|inbox| inbox.push([Input::PeerDown { broker: link.broker }]));
    }
}

async fn receive(
    peers: &Peers,
    link: &Link,
    peer: &Hello,
    lane: Lane,
    Connection { mut reader, mut writer }: Connection,
) -> Result<Infallible, PeerError> {
    loop {
        let frame = match lane {
            Lane::Control => in_time(peers.silence_max, reader.read(FRAME_BYTES_MAX)).await?,
            Lane::Bulk => reader.read(FRAME_BYTES_MAX).await?,
        };
        let mut packet = Packet::from_frame(frame, (peer.broker, peer.directory), peers.id)?;
        if let Some(ping) = &mut packet.ping {
            peers.heard(peer, reader.evidence, ping)?;
            in_time(peers.silence_max, writer.write(&Frame::new(peers.ping(link)).encode())).await?;
        }
        deliver(peers, lane, packet.messages).await;
    }
}

/// Hands messages to their shards, as soon as there is room. A shard gives the room back after its next round, whether
/// or not anything is committed, so brokers cannot end up waiting for each other.
async fn deliver(peers: &Peers, lane: Lane, messages: Vec<PeerMessage>) {
    let mut by_shard: Vec<Vec<PeerMessage>> = vec![Vec::new(); peers.inboxes.len()];
    for message in messages {
        let receivers = &mut by_shard[message.shards(peers.inboxes.rule(), peers.inboxes.shard_count())];
        for (copy, receiver) in std::iter::repeat_n(message, receivers.len()).zip(receivers) {
            receiver.push(copy);
        }
    }
    for (inbox, messages) in peers.inboxes.iter().zip(by_shard) {
        let size_bytes = messages.iter().map(mq_peer::size_bytes).sum::<usize>();
        if size_bytes > 0 {
            inbox.push_received(messages, peers.received_bytes[lane as usize].acquire(size_bytes).await);
        }
    }
}
