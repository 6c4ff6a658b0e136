//! `key.fair`: the order in which the keys of the window are served. The key with the fewest running jobs comes first, and equal keys
//! take turns by their *tickets*.
//!
//! With many thousands of keys, a round takes too long for a key that has just arrived. A few such *newcomers* therefore get tickets
//! near the front, where they alternate with the other keys, so that neither kind starves.

use mq_types::Offset;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// How many newcomers may wait at a time.
const NEWCOMERS_MAX_COUNT: u64 = 16;
/// How many records a new scan may put into the window for one key. The others become its surplus.
const KEY_RECORDS_MAX_COUNT: usize = 256;

struct Turn {
    ticket: u64,
    /// How many records the key has in the window; never 0.
    records_count: usize,
    /// The number of running jobs under which the key is listed; `None`: it cannot be served now.
    listed_with: Option<u32>,
}

#[derive(Default)]
pub(super) struct FairTurns {
    turns: BTreeMap<u64, Turn>,
    /// Running jobs, ticket and key.
    order: BTreeSet<(u32, u64, u64)>,
    /// The highest tickets that were served, given to a newcomer, and given at all.
    served_ticket: u64,
    newcomer_ticket: u64,
    last_ticket: u64,
    /// The records below this offset were seen before, so their keys are no newcomers.
    seen_until: Offset,
}

impl FairTurns {
    pub(super) fn first(&self) -> Option<u64> {
        self.order.first().map(|(_, _, key)| *key)
    }

    pub(super) fn listed_count(&self) -> usize {
        self.order.len()
    }

    pub(super) fn has_records(&self, key: u64) -> bool {
        self.turns.contains_key(&key)
    }

    /// Whether a record that a scan has found belongs into the window.
    pub(super) fn admits(&self, key: u64, offset: Offset, is_crowded: bool) -> bool {
        match self.turns.get(&key) {
            _ if offset < self.seen_until => true,
            Some(turn) => !is_crowded && turn.records_count < KEY_RECORDS_MAX_COUNT,
            None => !is_crowded || self.has_room_for_newcomer(),
        }
    }

    fn has_room_for_newcomer(&self) -> bool {
        self.newcomer_ticket < self.served_ticket + NEWCOMERS_MAX_COUNT
    }

    pub(super) fn note_seen(&mut self, offset: Offset) {
        self.seen_until = self.seen_until.max(offset + 1);
    }

    /// Notes a record that enters the window.
    pub(super) fn add(&mut self, key: u64, offset: Offset) {
        let is_newcomer = offset >= self.seen_until && self.has_room_for_newcomer();
        self.note_seen(offset);
        match self.turns.entry(key) {
            Entry::Occupied(known) => known.into_mut().records_count += 1,
            Entry::Vacant(new) => {
                let mut ticket = self.last_ticket + 1;
                if is_newcomer {
                    ticket = self.newcomer_ticket.max(self.served_ticket) + 1;
                    self.newcomer_ticket = ticket;
                }
                self.last_ticket = self.last_ticket.max(ticket);
                new.insert(Turn { ticket, records_count: 1, listed_with: None });
            }
        }
    }

    /// Notes a record that leaves the window.
    pub(super) fn remove(&mut self, key: u64) {
        let turn = self.turns.get_mut(&key).expect("the key has this record in the window");
        turn.records_count -= 1;
        if turn.records_count == 0 {
            self.list(key, None);
            self.turns.remove(&key);
        }
    }

    /// Sends a key to the back, before its record leaves the window.
    pub(super) fn note_delivery(&mut self, key: u64) {
        self.list(key, None);
        let turn = self.turns.get_mut(&key).expect("the key has this record in the window");
        self.served_ticket = self.served_ticket.max(turn.ticket);
        self.last_ticket += 1;
        turn.ticket = self.last_ticket;
    }

    /// Lists a key with so many running jobs, or with `None` takes it off the list.
    pub(super) fn list(&mut self, key: u64, running_count: Option<u32>) {
        let Some(turn) = self.turns.get_mut(&key).filter(|turn| turn.listed_with != running_count) else {
            return;
        };
        if let Some(before) = std::mem::replace(&mut turn.listed_with, running_count) {
            self.order.remove(&(before, turn.ticket, key));
        }
        self.order.extend(running_count.map(|count| (count, turn.ticket, key)));
    }
}
