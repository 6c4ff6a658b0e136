//! Carries the messages between brokers through the outbox, the frames and the handshake's rules of `mq-peer`.
//!
//! The network is harsher than TCP: it loses, duplicates and reorders single frames, and flips bits in them.

use crate::broker::{Broker, broker_id};
use crate::event_queue::{BrokerIndex, Event, Incarnation};
use crate::random::Random;
use crate::world::World;
use crate::{sometimes, trace};
use bytes::Bytes;
use mq_engine::{Input, PeerMessage};
use mq_peer::{Admission, Frame, Hello, Lane, Outbox, OutboxLimits, Packet, Refusal, Roster};
use mq_types::{Levels, QuorumId, ReplicaId};
use std::sync::Arc;

/// The side of a process that faces its peers.
pub(crate) struct Peers {
    hello: Arc<Hello>,
    /// One for each broker.
    outboxes: Vec<Outbox>,
}

/// A frame on its way.
#[derive(Clone, Debug)]
pub(crate) struct SentFrame {
    pub(crate) from: BrokerIndex,
    sender: Arc<Hello>,
    pub(crate) bytes: Bytes,
    is_damaged: bool,
}

impl Peers {
    /// For the process that starts now. Some processes get limits that the simulator's small messages reach.
    pub(crate) fn new(
        broker: &Broker,
        brokers: usize,
        run: u64,
        controller_replica: Option<ReplicaId>,
    ) -> Peers {
        let (mut random, mut limits) = (Random::new(run, "outbox"), OutboxLimits::default());
        if random.one_in(2) {
            limits.packet_bytes_max = random.scaled(1..=2_000) as usize;
        }
        if random.one_in(8) {
            limits.bulk_bytes_max = random.scaled(2_000..=20_000) as usize;
        }
        let hello = Hello {
            cluster_id: "sim".to_owned(),
            broker: broker_id(broker.index),
            directory: broker.directory,
            run,
            controller_replica,
            levels: Levels::SUPPORTED,
            ..Hello::default()
        };
        Peers { hello: Arc::new(hello), outboxes: (0..brokers).map(|_| Outbox::new(limits)).collect() }
    }
}

impl World {
    /// Puts a message into the outbox for `to`. A broker's messages to itself need no network.
    pub(crate) fn post(&mut self, from: BrokerIndex, to: BrokerIndex, message: PeerMessage) {
        if from == to {
            return self.deliver(to, message);
        }
        if let Some(quorum) = self.outbox(from, to).and_then(|outbox| outbox.push(message)) {
            sometimes!("an outbox was full");
            self.report_unreachable(from, to, quorum);
        }
    }

    /// Sends all that waits in a broker's outboxes.
    pub(crate) fn flush(&mut self, from: BrokerIndex) {
        for to in 0..self.brokers.len() {
            for lane in Lane::ALL {
                while let Some(packet) = self.outbox(from, to).and_then(|outbox| outbox.pop(lane)) {
                    self.send(from, to, packet);
                }
            }
        }
    }

    /// A broker notices that its connection to another one has broken.
    pub(crate) fn connection_lost(&mut self, from: BrokerIndex, to: BrokerIndex) {
        for quorum in self.outbox(from, to).map(Outbox::connection_lost).unwrap_or_default() {
            self.report_unreachable(from, to, quorum);
        }
    }

    /// A frame arrives. It was sent while the receiver ran its process `incarnation`.
    pub(crate) fn receive(
        &mut self,
        to: BrokerIndex,
        incarnation: Incarnation,
        frame: &SentFrame,
    ) -> Result<(), String> {
        let (Some(process), sender) = (&self.brokers[to].process, &frame.sender) else { return Ok(()) };
        if incarnation != self.brokers[to].incarnation {
            sometimes!("a message arrived at a later process than the one it was sent to");
        }
        // No directory is ever copied here, so the roster has nothing to say.
        let (own, image) = (&process.peers.hello, &process.image);
        match (Admission { own, roster: &Roster::default(), image, connected_run: None }).check(sender) {
            Ok(()) => {}
            Err(Refusal::Removed(_)) => return Ok(()),
            Err(_) if sender.directory != self.brokers[frame.from].directory => return Ok(()),
            Err(refusal) => {
                return Err(format!("broker {} refuses a peer for no reason: {refusal}", own.broker));
            }
        }
        let read = |frame| Packet::from_frame(frame, (sender.broker, sender.directory), own.broker);
        match Frame::decode_whole(&frame.bytes).and_then(read) {
            Ok(packet) => packet.messages.into_iter().for_each(|message| self.deliver(to, message)),
            Err(_) if frame.is_damaged => {
                sometimes!("a frame was damaged on its way");
                self.connection_lost(frame.from, to);
            }
            Err(error) => return Err(format!("broker {} refuses a sound frame: {error}", own.broker)),
        }
        Ok(())
    }

    fn send(&mut self, from: BrokerIndex, to: BrokerIndex, packet: Packet) {
        let Some(process) = &self.brokers[from].process else { return };
        let (sender, now_us) = (Arc::clone(&process.peers.hello), self.context.now_us());
        self.report_loss(from, to);
        let is_snapshot =
            |message: &PeerMessage| matches!(message, PeerMessage::Raft(raft) if raft.snapshot.is_some());
        let arrivals = match packet.messages.iter().any(is_snapshot) {
            true => self.network.send_large(from, to, now_us),
            false => self.network.send(from, to, now_us),
        };
        if arrivals[1].is_some() {
            sometimes!("a message arrived twice");
        }
        let mut bytes = packet.into_frame().encode().concat();
        let is_damaged = self.network.damage(&mut bytes);
        let frame = SentFrame { from, sender, bytes: bytes.into(), is_damaged };
        let incarnation = self.brokers[to].incarnation;
        for arrival_us in arrivals.into_iter().flatten() {
            let frame = Box::new(frame.clone());
            self.context.schedule_at(arrival_us, Event::PeerFrame { broker: to, incarnation, frame });
        }
    }

    fn deliver(&mut self, to: BrokerIndex, message: PeerMessage) {
        let text = || format!("b{} gets {}", to + 1, trace::message_text(&message));
        self.context.step(&[8, to as u64, message.quorum().0], text);
        let shards = message.shards(self.brokers[to].shard_rule, self.brokers[to].shards);
        for (copy, shard) in std::iter::repeat_n(message, shards.len()).zip(shards) {
            self.brokers[to].deliver(shard, Input::Peer(copy), &mut self.context);
        }
    }

    fn report_unreachable(&mut self, from: BrokerIndex, to: BrokerIndex, quorum: QuorumId) {
        let input = Input::Unreachable { quorum, broker: broker_id(to) };
        self.brokers[from].deliver_to_quorum(quorum, input, &mut self.context);
    }

    fn outbox(&mut self, from: BrokerIndex, to: BrokerIndex) -> Option<&mut Outbox> {
        Some(&mut self.brokers[from].process.as_mut()?.peers.outboxes[to])
    }
}
