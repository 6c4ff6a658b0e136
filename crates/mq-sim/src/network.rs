//! The network between brokers, and between clients and brokers: whether a message arrives, and when.
//!
//! Each direction between two nodes is a link of its own. The contents of messages do not matter here.

use crate::random::Random;
use crate::run_config::NetworkOptions;

/// The longest delay of a message that arrives very late, in microseconds.
const LATE_US_MAX: u64 = 30_000_000;

/// How often a sender is told about lost messages at most, in microseconds.
const REPORT_EVERY_US: u64 = 500_000;

/// One direction between two nodes.
#[derive(Clone, Debug, Default)]
struct Link {
    /// How many active faults cut the link.
    cuts: u32,
    /// The share of messages that a fault makes the link lose, in millionths.
    loss_ppm: u32,
    /// When the sender was last told about lost messages.
    reported_us: u64,
    /// When the last message arrives. Later messages arrive after it, unless the run allows reordering.
    last_arrival_us: u64,
}

/// The arrival times of a message and of its duplicate. `None`: lost, or not duplicated.
pub(crate) type Arrivals = [Option<u64>; 2];

/// The network. All clients together are one node, after those of the brokers.
#[derive(Debug)]
pub(crate) struct Network {
    nodes: usize,
    links: Vec<Link>,
    options: NetworkOptions,
    random: Random,
    pub(crate) lost: u64,
    pub(crate) duplicated: u64,
    pub(crate) late: u64,
}

impl Network {
    /// A network without faults.
    pub(crate) fn new(brokers: usize, options: NetworkOptions, random: Random) -> Network {
        let nodes = brokers + 1;
        let links = vec![Link::default(); nodes * nodes];
        Network { nodes, links, options, random, lost: 0, duplicated: 0, late: 0 }
    }

    /// The node of the clients.
    pub(crate) fn clients(&self) -> usize {
        self.nodes - 1
    }

    /// Sends a message between brokers.
    pub(crate) fn send(&mut self, from: usize, to: usize, now_us: u64) -> Arrivals {
        let options = self.options;
        let Some(arrival_us) = self.arrival(from, to, now_us) else { return [None, None] };
        if self.random.per_million(options.late_ppm) {
            self.late += 1;
            return [Some(now_us + self.random.scaled(100_000..=LATE_US_MAX)), None];
        }
        let first = self.in_order(from, to, arrival_us, options.reorders);
        let second = self.random.per_million(options.duplicate_ppm).then(|| {
            self.duplicated += 1;
            first + self.random.scaled(10..=5_000_000)
        });
        [Some(first), second]
    }

    /// Sends a message that may be large, such as a snapshot. The connection is more likely to break before it is
    /// complete.
    pub(crate) fn send_large(&mut self, from: usize, to: usize, now_us: u64) -> Arrivals {
        if self.random.per_million(self.options.large_loss_ppm) {
            self.lost += 1;
            return [None, None];
        }
        self.send(from, to, now_us)
    }

    /// Flips a bit of a frame, as often as frames are lost without a fault. Returns whether it has.
    pub(crate) fn damage(&mut self, bytes: &mut [u8]) -> bool {
        let is_damaged = self.random.per_million(self.options.loss_ppm);
        if is_damaged {
            bytes[self.random.below(bytes.len() as u64) as usize] ^= 1 << self.random.below(8);
        }
        is_damaged
    }

    /// Whether the sender notices now that messages are lost, as it would notice a broken connection.
    pub(crate) fn reports_loss(&mut self, from: usize, to: usize, is_down: bool, now_us: u64) -> bool {
        let link = &mut self.links[from * self.nodes + to];
        let tells = (link.cuts > 0 || is_down) && now_us >= link.reported_us + REPORT_EVERY_US;
        if tells {
            link.reported_us = now_us;
        }
        tells
    }

    /// Sends a client's request or its response. A connection keeps the order and makes no duplicates.
    pub(crate) fn call(&mut self, from: usize, to: usize, now_us: u64) -> Option<u64> {
        let arrival_us = self.arrival(from, to, now_us)?;
        Some(self.in_order(from, to, arrival_us, false))
    }

    fn arrival(&mut self, from: usize, to: usize, now_us: u64) -> Option<u64> {
        let options = self.options;
        let delay_us = self.random.between(options.delay_us_min..=options.delay_us_max);
        let slow = if self.random.one_in(64) { 10 } else { 1 };
        let link = &self.links[from * self.nodes + to];
        let (cuts, loss_ppm) = (link.cuts, link.loss_ppm + options.loss_ppm);
        if cuts > 0 || self.random.per_million(loss_ppm) {
            self.lost += 1;
            return None;
        }
        Some(now_us + delay_us * slow)
    }

    fn in_order(&mut self, from: usize, to: usize, arrival_us: u64, may_overtake: bool) -> u64 {
        let link = &mut self.links[from * self.nodes + to];
        if may_overtake {
            return arrival_us;
        }
        link.last_arrival_us = link.last_arrival_us.max(arrival_us);
        link.last_arrival_us
    }

    /// Cuts a link. A link that was cut twice must be restored twice.
    pub(crate) fn cut(&mut self, from: usize, to: usize) {
        self.links[from * self.nodes + to].cuts += 1;
    }

    /// Whether a connection between two nodes works: neither direction is cut.
    pub(crate) fn connects(&self, one: usize, other: usize) -> bool {
        self.links[one * self.nodes + other].cuts == 0 && self.links[other * self.nodes + one].cuts == 0
    }

    /// Undoes one cut of a link.
    pub(crate) fn restore(&mut self, from: usize, to: usize) {
        let cuts = &mut self.links[from * self.nodes + to].cuts;
        assert!(*cuts > 0, "the link from {from} to {to} is not cut");
        *cuts -= 1;
    }

    /// Sets the share of messages that a link loses, in millionths.
    pub(crate) fn lose(&mut self, from: usize, to: usize, loss_ppm: u32) {
        self.links[from * self.nodes + to].loss_ppm = loss_ppm;
    }

    /// Ends all faults: every message arrives once, and in order.
    pub(crate) fn heal(&mut self) {
        for link in &mut self.links {
            (link.cuts, link.loss_ppm) = (0, 0);
        }
        let NetworkOptions { loss_ppm, large_loss_ppm, duplicate_ppm, late_ppm, .. } = &mut self.options;
        (*loss_ppm, *large_loss_ppm, *duplicate_ppm, *late_ppm) = (0, 0, 0, 0);
    }
}
