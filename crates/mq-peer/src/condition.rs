//! Decides whether a broker that runs is fit to lead and to serve, from its own delays and what its peers say in their pings.
//!
//! A broker has a fault only if others can do better. So a single broker serves on, and so do brokers that are all slow.
//! No promise about data depends on this: a wrong judgement only moves leaders or clients. Time is counted in looks, so a
//! process that was paused blames neither its disk nor its network.

use crate::wire::Vitals;
use mq_model::image::{Image, Topic};
use mq_types::{Backoff, BrokerId, planted};
use std::collections::{BTreeMap, VecDeque};

/// The time between two calls of [`Monitor::look`], in ms.
pub const LOOK_INTERVAL_MS: u32 = 250;

/// How long a majority must be out of reach, in ms, after the connections have timed out. A reconnect takes less.
const CUT_OFF_AFTER_MS: u32 = 1_500;
/// For how long a broker that is cut off sends clients away, in ms, if a partition has its majority on this side. Those
/// that know a broker on the other side have left by then. It cannot be for good: the other side may have lost power.
const SHORT_WITHDRAWAL_MS: u32 = 6_000;
/// A shard hangs when its inputs have waited this long, in ms.
const HUNG_DELAY_MS: u32 = 4_000;
/// Shards are slow when their inputs wait this long half of the time, in ms.
const SLOW_DELAY_MS: u32 = 200;
/// A peer does better if its delay is shorter by this factor.
const BETTER_FACTOR: u32 = 4;
/// The delays of so many looks are kept. Their median ignores a stall of 3 s.
const DELAYS_COUNT: usize = 26;
/// A shorter outage does not count as flapping, in ms.
const OUTAGE_MS_MIN: u32 = 500;
/// How long a broker avoids leadership after its second outage. Each further one doubles that.
const PROBATION: Backoff = Backoff { first_ms: 15_000, max_ms: 300_000 };
/// Outages are forgotten after this time without one, in ms.
const OUTAGES_KEPT_MS: u32 = 600_000;

/// How long a peer may take for a handshake or be silent before it is out of reach, in ms.
pub const fn silence_ms_max(election_timeout_ms: u64) -> u64 {
    election_timeout_ms * 4 / 3
}

/// Why a broker should leave leadership to others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A majority of the brokers may run, and is out of reach.
    #[error("it is cut off from most brokers")]
    CutOff,
    /// A shard does not return from its writes.
    #[error("its disk hangs")]
    HungDisk,
    /// Writes take far longer than on most brokers.
    #[error("its disk is much slower than those of most brokers")]
    SlowDisk,
    /// It cannot reach this broker, and a third one reaches both.
    #[error("its link to broker {0} is down")]
    BrokenLink(BrokerId),
    /// It works now, and has had this many outages in a short time.
    #[error("it was cut off or hung {0} times in a row")]
    Flapping(u32),
}

/// How a broker is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// The worst fault. With any, the broker leads only where no other can.
    pub fault: Option<Fault>,
    /// Whether the broker sends its clients away.
    pub is_withdrawn: bool,
}

impl Condition {
    /// The fault for which the broker sends its clients away.
    pub fn withdrawal(self) -> Option<Fault> {
        self.fault.filter(|_| self.is_withdrawn)
    }
}

/// Another broker, as this one sees it.
#[derive(Clone, Debug, PartialEq)]
pub enum Contact {
    /// Its process has ended: it has closed its connections, and its machine refuses new ones.
    Ended,
    /// It may run, and the two are not connected both ways.
    OutOfReach,
    /// It answers. An older version sends no vitals.
    Answering(Option<Vitals>),
}

impl Contact {
    /// Whether the broker answers, and has not withdrawn.
    pub fn is_serving(&self) -> bool {
        matches!(self, Contact::Answering(vitals) if !vitals.as_ref().is_some_and(|it| it.is_withdrawn))
    }

    /// Whether the broker serves, and says that `other` does.
    pub fn vouches_for(&self, other: BrokerId) -> bool {
        self.serving_vitals().is_some_and(|vitals| vitals.serving_peers.contains(&other.0))
    }

    fn serving_vitals(&self) -> Option<&Vitals> {
        match self {
            Contact::Answering(Some(vitals)) if !vitals.is_withdrawn => Some(vitals),
            _ => None,
        }
    }
}

/// The other brokers of the cluster.
pub type Contacts = BTreeMap<BrokerId, Contact>;

/// Whether a partition has its majority among this broker and those that answer it.
pub fn has_working_partition(image: &Image, contacts: &Contacts) -> bool {
    // This broker is not among its own contacts.
    let is_reached = |broker| matches!(contacts.get(&broker), None | Some(Contact::Answering(_)));
    // An exclusive queue ends with its connection, and so keeps nobody here.
    let is_needed = |topic: &Topic| {
        topic.deleted_at_ms.is_none() && image.declared_queue(topic).is_none_or(|queue| queue.owner.is_none())
    };
    image.partitions().any(|(topic, it)| it.assignment.is_mostly_on(is_reached) && is_needed(topic))
}

/// Follows one broker over time.
#[derive(Debug, Default)]
pub struct Monitor {
    delays_ms: VecDeque<u32>,
    isolated_ms: u32,
    /// Held for longer than a hang needs to show, or a disk that takes five seconds for each write would let clients back
    /// in after each.
    hung_disk: Debounce<0, 5_000>,
    /// Held for long, because a broker that no longer leads writes less.
    slow_disk: Debounce<1_000, 30_000>,
    /// Brokers notice the start or the end of another one at different times.
    broken_link: Debounce<2_000, 0>,
    outages: Outages,
    condition: Condition,
}

impl Monitor {
    /// Judges the broker anew. `delay_ms` is how long the inputs of its slowest shard have waited by now.
    /// `has_working_partition` is asked only while the broker is cut off.
    pub fn look(
        &mut self,
        delay_ms: u32,
        contacts: &Contacts,
        has_working_partition: impl FnOnce() -> bool,
    ) -> Condition {
        self.delays_ms.push_front(delay_ms);
        self.delays_ms.resize(DELAYS_COUNT, 0);

        let is_isolated = is_majority(contacts, |contact| *contact == Contact::OutOfReach);
        self.isolated_ms = if is_isolated { later(self.isolated_ms) } else { 0 };

        // A shard that hangs takes no messages, so in the end its connections fail too, and there is nothing to compare.
        let is_alone_in_it =
            self.hung_disk.is_on || do_most_better(contacts, delay_ms, |it| it.longest_delay_ms);
        self.hung_disk.note(delay_ms >= HUNG_DELAY_MS && is_alone_in_it);

        let median_ms = self.median_delay_ms();
        self.slow_disk
            .note(median_ms >= SLOW_DELAY_MS && do_most_better(contacts, median_ms, |it| it.median_delay_ms));

        let far_end = far_end_of_broken_link(contacts);
        self.broken_link.note(far_end.is_some());
        self.outages.note(self.isolated_ms >= OUTAGE_MS_MIN || self.hung_disk.is_on);

        let fault = self.worst_fault(far_end);
        let is_withdrawn = match fault {
            Some(Fault::HungDisk) => !planted!("hung_disk_keeps_its_clients"),
            Some(Fault::CutOff) if planted!("cut_off_broker_keeps_its_clients") => false,
            Some(Fault::CutOff) if has_working_partition() => {
                self.isolated_ms < CUT_OFF_AFTER_MS + SHORT_WITHDRAWAL_MS
                    && !planted!("two_that_are_cut_off_together_keep_their_clients")
            }
            Some(Fault::CutOff) => true,
            _ => false,
        };
        self.condition = Condition { fault, is_withdrawn };
        self.condition
    }

    /// The vitals for the next pings.
    pub fn vitals(&self, contacts: &Contacts) -> Vitals {
        let serving = contacts.iter().filter(|(_, contact)| contact.is_serving());
        Vitals {
            is_withdrawn: self.condition.is_withdrawn,
            serving_peers: serving.map(|(broker, _)| broker.0).collect(),
            median_delay_ms: self.median_delay_ms(),
            longest_delay_ms: self.delays_ms.iter().copied().max().unwrap_or(0),
        }
    }

    fn worst_fault(&self, far_end: Option<BrokerId>) -> Option<Fault> {
        if self.hung_disk.is_on {
            Some(Fault::HungDisk)
        } else if self.isolated_ms >= CUT_OFF_AFTER_MS {
            Some(Fault::CutOff)
        } else if self.slow_disk.is_on && !planted!("slow_disk_keeps_leading") {
            Some(Fault::SlowDisk)
        } else if self.broken_link.is_on && !planted!("end_of_a_broken_link_keeps_leading") {
            far_end.map(Fault::BrokenLink)
        } else {
            self.outages.is_on_probation().then_some(Fault::Flapping(self.outages.count))
        }
    }

    fn median_delay_ms(&self) -> u32 {
        let mut sorted = Vec::from(self.delays_ms.clone());
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied().unwrap_or(0)
    }
}

/// Whether such peers are a majority of the cluster without this broker.
fn is_majority(contacts: &Contacts, counts: impl Fn(&Contact) -> bool) -> bool {
    2 * contacts.values().filter(|contact| counts(contact)).count() > contacts.len() + 1
}

fn do_most_better(contacts: &Contacts, own_ms: u32, delay_ms: fn(&Vitals) -> u32) -> bool {
    if planted!("brokers_that_all_hang_withdraw") {
        return true;
    }
    is_majority(contacts, |contact| {
        contact.serving_vitals().is_some_and(|it| delay_ms(it) < own_ms / BETTER_FACTOR)
    })
}

/// A broker that serves, and that this one hears of only through others.
fn far_end_of_broken_link(contacts: &Contacts) -> Option<BrokerId> {
    let unreached = contacts.iter().filter(|(_, contact)| !matches!(contact, Contact::Answering(_)));
    unreached
        .map(|(broker, _)| *broker)
        .find(|broker| contacts.values().any(|third| third.vouches_for(*broker)))
}

fn later(ms: u32) -> u32 {
    ms.saturating_add(LOOK_INTERVAL_MS)
}

/// Comes on when a sign has lasted for `ON_MS`, and goes off when it has been gone for `OFF_MS`.
#[derive(Debug, Default)]
struct Debounce<const ON_MS: u32, const OFF_MS: u32> {
    is_on: bool,
    differing_ms: u32,
}

impl<const ON_MS: u32, const OFF_MS: u32> Debounce<ON_MS, OFF_MS> {
    fn note(&mut self, is_seen: bool) {
        self.differing_ms = if is_seen == self.is_on { 0 } else { later(self.differing_ms) };
        if self.differing_ms >= if is_seen { ON_MS } else { OFF_MS } {
            *self = Debounce { is_on: is_seen, differing_ms: 0 };
        }
    }
}

/// The recent times that the broker was cut off or hung. Each pauses the partitions that it leads.
#[derive(Debug, Default)]
struct Outages {
    count: u32,
    since_last_ms: u32,
}

impl Outages {
    fn note(&mut self, is_out: bool) {
        if is_out && self.since_last_ms > 0 {
            self.count += 1;
        }
        self.since_last_ms = if is_out { 0 } else { later(self.since_last_ms) };
        if self.since_last_ms >= OUTAGES_KEPT_MS {
            self.count = 0;
        }
    }

    fn is_on_probation(&self) -> bool {
        if planted!("flapping_broker_leads_again_at_once") {
            return false;
        }
        let Some(doublings) = self.count.checked_sub(2) else { return false };
        u64::from(self.since_last_ms) < PROBATION.nth_ms(doublings)
    }
}
