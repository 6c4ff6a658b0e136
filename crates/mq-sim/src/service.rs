//! Judges the promise to clients while the faults of a minority stay (C13).
//!
//! A client stays with its broker until that sends it away or stops answering. So each broker that runs and has not withdrawn
//! must serve each quorum that has a sound majority: it must know a leader that it reaches, and that acknowledges promptly.
//! The way to the leader is that of `mq-node`'s router, which forwards a call once.

use crate::broker::{broker_id, broker_index};
use crate::event_queue::BrokerIndex;
use crate::lasting_fault::LastingFault;
use crate::redundancy;
use crate::world::World;
use mq_engine::PartitionView;
use mq_model::image::Image;
use mq_types::{QuorumId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// The longest pause that a client may have, in microseconds, with the default election timeout.
const PAUSE_US_MAX: u64 = 10_000_000;
/// A leader is prompt if it has acknowledged a batch that was sent at most this long ago, in microseconds.
const PROMPT_US_MAX: u64 = 600_000;

/// The judge of one run.
pub(crate) struct Service<'faults> {
    faults: &'faults [LastingFault],
    pause_us_max: u64,
    began_us: u64,
    /// Since when the clients of a broker have waited for a quorum.
    waiting_since_us: BTreeMap<(BrokerIndex, QuorumId), u64>,
    /// The brokers whose clients have left for good. They may open again, for the partitions on their side.
    deserted: BTreeSet<BrokerIndex>,
}

impl<'faults> Service<'faults> {
    /// `scale` is the election timeout, divided by its default.
    pub(crate) fn new(faults: &'faults [LastingFault], scale: u64, now_us: u64) -> Service<'faults> {
        Service {
            faults,
            pause_us_max: scale * PAUSE_US_MAX,
            began_us: now_us,
            waiting_since_us: BTreeMap::new(),
            deserted: BTreeSet::new(),
        }
    }

    /// Fails if a client has waited too long, or was sent away for nothing. Sends the batches for the next judgement.
    pub(crate) fn judge(&mut self, world: &mut World) -> Result<(), String> {
        let now_us = world.context.now_us();
        let (quorums, partitions) = (self.promised_quorums(world), world.clients.partitions());
        let mut waiting_since_us = BTreeMap::new();
        let mut probed = BTreeSet::new();

        for broker in (0..world.brokers.len()).filter(|broker| world.is_running(*broker)) {
            if has_withdrawn(broker, world) {
                self.check_withdrawal(broker, now_us)?;
                if matches!(self.faults, [LastingFault::CutOffTogether(..)]) && !self.is_early(now_us) {
                    self.deserted.insert(broker);
                }
                continue;
            }
            if self.deserted.contains(&broker) {
                continue;
            }
            for quorum in &quorums {
                let leader = reached_leader(broker, *quorum, world);
                let is_probed = partitions.contains(quorum);
                probed.extend(leader.filter(|_| is_probed).map(|leader| (*quorum, leader)));
                if leader.is_some_and(|leader| !is_probed || is_prompt(leader, *quorum, world)) {
                    continue;
                }

                let since_us = self.waiting_since_us.get(&(broker, *quorum)).copied().unwrap_or(now_us);
                if now_us - since_us > self.pause_us_max {
                    return Err(format!(
                        "C13: the clients of broker {} have waited for quorum {quorum} since {since_us} us, under \
                         {:?}; its leader there is {:?}",
                        broker_id(broker),
                        self.faults,
                        leader.map(broker_id)
                    ));
                }
                waiting_since_us.insert((broker, *quorum), since_us);
            }
        }

        self.waiting_since_us = waiting_since_us;
        world.with_clients(|clients, io| {
            probed.into_iter().for_each(|(quorum, leader)| clients.probe(quorum, leader, io));
        });
        Ok(())
    }

    /// Fails if this broker leads a quorum that others could lead.
    pub(crate) fn check_leads_nothing(&self, broker: BrokerIndex, world: &World) -> Result<(), String> {
        let is_led = |quorum: &QuorumId| view(broker, *quorum, world).is_some_and(|view| view.serving);
        match self.promised_quorums(world).into_iter().find(is_led) {
            Some(quorum) => {
                Err(format!("C13: broker {} flaps, and leads quorum {quorum} again", broker_id(broker)))
            }
            None => Ok(()),
        }
    }

    /// Only a faulty broker may send clients away, and only if others do better.
    fn check_withdrawal(&self, broker: BrokerIndex, now_us: u64) -> Result<(), String> {
        let is_alone_in_it = self.is_faulty(broker) && self.faults != [LastingFault::AllDisksHang];
        if is_alone_in_it || self.is_early(now_us) {
            return Ok(());
        }
        Err(format!(
            "C13: broker {} sends its clients away for nothing, under {:?}",
            broker_id(broker),
            self.faults
        ))
    }

    /// Whether a broker may not have looked yet since the earlier faults have ended.
    fn is_early(&self, now_us: u64) -> bool {
        now_us - self.began_us < PROMPT_US_MAX
    }

    fn is_faulty(&self, broker: BrokerIndex) -> bool {
        self.faults.iter().any(|fault| fault.spoils(broker))
    }

    /// The quorums with a sound majority, by the oldest metadata that a sound broker has.
    fn promised_quorums(&self, world: &World) -> Vec<QuorumId> {
        let sound = world.brokers.iter().filter(|broker| !self.is_faulty(broker.index));
        let images = sound.filter_map(|broker| Some(&*broker.process.as_ref()?.image));
        let Some(image) = images.min_by_key(|image| image.revision) else { return Vec::new() };

        let promised = redundancy::quorums(image).filter(|(quorum, _, assigned)| {
            self.is_mostly_sound(assigned)
                && self.are_present_voters_sound(*quorum, world)
                && !is_in_trash(*quorum, image)
        });
        promised.map(|(quorum, ..)| quorum).collect()
    }

    /// A topic that was created while a broker was down begins with fewer voters than it is assigned later.
    fn are_present_voters_sound(&self, quorum: QuorumId, world: &World) -> bool {
        let sound = (0..world.brokers.len()).filter(|broker| !self.is_faulty(*broker));
        sound.filter_map(|broker| view(broker, quorum, world)).all(|view| {
            let voters = BTreeSet::from_iter(view.voters());
            voters.is_empty() || self.is_mostly_sound(&voters)
        })
    }

    fn is_mostly_sound(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let brokers = Vec::from_iter(voters.iter().map(|voter| broker_index(voter.broker())));
        // No replica relays the entries of another, so two voters alone need their link.
        let is_split = |fault: &LastingFault| matches!(*fault, LastingFault::BrokenLink(one, other) if brokers == [one, other] || brokers == [other, one]);
        let sound = brokers.iter().filter(|broker| !self.is_faulty(**broker));
        2 * sound.count() > voters.len() && !self.faults.iter().any(is_split)
    }
}

fn is_in_trash(quorum: QuorumId, image: &Image) -> bool {
    image.partitions().any(|(topic, partition)| partition.quorum == quorum && topic.deleted_at_ms.is_some())
}

fn has_withdrawn(broker: BrokerIndex, world: &World) -> bool {
    world.brokers[broker].process.as_ref().is_some_and(|process| process.watch.condition.is_withdrawn)
}

fn view(broker: BrokerIndex, quorum: QuorumId, world: &World) -> Option<&PartitionView> {
    world.brokers[broker].process.as_ref()?.views.get(&quorum)
}

/// The broker to which `broker` passes the calls for a quorum, if that gets them and serves.
fn reached_leader(broker: BrokerIndex, quorum: QuorumId, world: &World) -> Option<BrokerIndex> {
    let is_reached = |other: &BrokerIndex| world.is_running(*other) && world.network.connects(broker, *other);
    // A broker that has no say in the quorum asks those that have.
    let own = view(broker, quorum, world).filter(|view| view.leader.is_some() || view.caught_up);
    let others = (0..world.brokers.len()).filter(is_reached).filter_map(|other| view(other, quorum, world));
    let informed =
        own.or_else(|| others.filter(|view| view.leader.is_some()).max_by_key(|view| view.term))?;

    let leader = broker_index(informed.leader?.broker());
    let is_serving = view(leader, quorum, world).is_some_and(|view| view.serving);
    let is_hung = world.brokers[leader].disk.hang_faults > 0;
    (is_reached(&leader) && is_serving && !is_hung).then_some(leader)
}

fn is_prompt(leader: BrokerIndex, quorum: QuorumId, world: &World) -> bool {
    let sent_us = world.clients.acknowledged_sent_us.get(&(quorum, leader));
    sent_us.is_some_and(|sent_us| world.context.now_us() - sent_us <= PROMPT_US_MAX)
}
