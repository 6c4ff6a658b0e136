//! The rules by which budgets share memory.
//!
//! 1. No budget exceeds its cap.
//! 2. A budget that is below its reserve admits a request of any size. Otherwise a request larger than the pool could
//!    never be served. The pool can thus be overdrawn by one request per budget, and lends nothing while it is.
//! 3. A budget borrows at most two thirds of what the others have left, so memory that clients hold for hours does
//!    not confine all other budgets to their reserves.
//! 4. Stored state that exceeds its own share reduces what can be borrowed, but never a reserve.
//! 5. The requests of one budget are served in order, so small ones cannot starve a large one.

use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// Identifies a budget in its ledger.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowId(usize);

/// Identifies a waiting request. Later requests have higher tickets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// A request that waits for memory. Dropping this wakes its task.
pub(super) struct Waiter {
    size_bytes: usize,
    _wake: oneshot::Sender<()>,
}

struct Row {
    cap_bytes: usize,
    reserve_bytes: usize,
    used_bytes: usize,
    waiters: BTreeMap<Ticket, Waiter>,
}

impl Row {
    fn borrowed_bytes(&self) -> usize {
        self.used_bytes.saturating_sub(self.reserve_bytes)
    }
}

/// The usage of the budgets that share some memory.
#[derive(Default)]
pub(super) struct Ledger {
    rows: Vec<Row>,
    /// The memory that is in no reserve.
    lendable_bytes: usize,
    /// The part of that which stored state has taken.
    state_bytes: usize,
    /// Whether caches are confined to their reserves.
    is_alarmed: bool,
    /// The sum of what the rows use beyond their reserves.
    borrowed_bytes: usize,
    /// The waiters of all rows.
    waiters_count: usize,
    last_ticket: Ticket,
}

impl Ledger {
    pub(super) fn new(size_bytes: usize) -> Ledger {
        Ledger { lendable_bytes: size_bytes, ..Ledger::default() }
    }

    /// Withdraws the memory of a reserve from lending.
    pub(super) fn set_aside(&mut self, reserve_bytes: usize) {
        self.lendable_bytes = self.lendable_bytes.saturating_sub(reserve_bytes);
    }

    pub(super) fn add_row(&mut self, cap_bytes: usize, reserve_bytes: usize) -> RowId {
        assert!(reserve_bytes <= cap_bytes, "a reserve of {reserve_bytes} under a cap of {cap_bytes}");
        self.rows.push(Row { cap_bytes, reserve_bytes, used_bytes: 0, waiters: BTreeMap::new() });
        RowId(self.rows.len() - 1)
    }

    /// Notes how much stored state has taken, and whether the broker's memory alarm is raised.
    pub(super) fn set_pressure(&mut self, state_bytes: usize, is_alarmed: bool) {
        self.state_bytes = state_bytes;
        self.is_alarmed = is_alarmed;
    }

    /// The memory that caches may use beyond their reserves.
    pub(super) fn idle_bytes(&self) -> usize {
        if self.is_alarmed {
            0
        } else {
            self.lendable_bytes.saturating_sub(self.state_bytes + self.borrowed_bytes)
        }
    }

    pub(super) fn used_bytes(&self, id: RowId) -> usize {
        self.rows[id.0].used_bytes
    }

    /// The most that the row may use without overdrawing the pool, given what the others use now.
    pub(super) fn capacity_bytes(&self, id: RowId) -> usize {
        let row = &self.rows[id.0];
        let others_bytes = self.state_bytes + self.borrowed_bytes - row.borrowed_bytes();
        let left_bytes = self.lendable_bytes.saturating_sub(others_bytes);
        row.cap_bytes.min(row.reserve_bytes + left_bytes / 3 * 2)
    }

    pub(super) fn available_bytes(&self, id: RowId) -> usize {
        if !self.rows[id.0].waiters.is_empty() {
            return 0;
        }
        self.capacity_bytes(id).saturating_sub(self.used_bytes(id))
    }

    /// Takes the memory if that needs no wait.
    pub(super) fn try_take(&mut self, id: RowId, size_bytes: usize) -> bool {
        self.rows[id.0].waiters.is_empty() && self.take_if_room(id, size_bytes)
    }

    pub(super) fn give_back(&mut self, id: RowId, size_bytes: usize) {
        let used_bytes = self.used_bytes(id).checked_sub(size_bytes);
        self.set_used(id, used_bytes.expect("no more comes back than was taken"));
    }

    /// Queues a request. `wake` is dropped when the request has its memory.
    pub(super) fn enqueue(&mut self, id: RowId, size_bytes: usize, wake: oneshot::Sender<()>) -> Ticket {
        let row = &mut self.rows[id.0];
        assert!(size_bytes <= row.cap_bytes, "a request above the cap would wait for ever");

        self.last_ticket.0 += 1;
        self.waiters_count += 1;
        row.waiters.insert(self.last_ticket, Waiter { size_bytes, _wake: wake });
        self.last_ticket
    }

    /// Removes a request from its queue. `None`: the request has got its memory already.
    pub(super) fn dequeue(&mut self, id: RowId, ticket: Ticket) -> Option<Waiter> {
        let waiter = self.rows[id.0].waiters.remove(&ticket)?;
        self.waiters_count -= 1;
        Some(waiter)
    }

    /// Takes the memory for all waiters that now fit, and returns them. If waiters took it themselves, one whose task
    /// is not being polled would block its whole queue.
    pub(super) fn serve_waiters(&mut self) -> Vec<Waiter> {
        let mut served = Vec::new();
        if self.waiters_count == 0 {
            return served;
        }

        for id in (0..self.rows.len()).map(RowId) {
            while let Some((&ticket, &Waiter { size_bytes, .. })) = self.rows[id.0].waiters.first_key_value()
                && self.take_if_room(id, size_bytes)
            {
                served.extend(self.dequeue(id, ticket));
            }
        }
        served
    }

    fn take_if_room(&mut self, id: RowId, size_bytes: usize) -> bool {
        let row = &self.rows[id.0];
        let bytes_max =
            if row.used_bytes < row.reserve_bytes { row.cap_bytes } else { self.capacity_bytes(id) };
        let has_room = size_bytes <= bytes_max.saturating_sub(row.used_bytes);
        if has_room {
            self.set_used(id, row.used_bytes + size_bytes);
        }
        has_room
    }

    fn set_used(&mut self, id: RowId, used_bytes: usize) {
        let row = &mut self.rows[id.0];
        assert!(used_bytes <= row.cap_bytes, "{used_bytes} bytes under a cap of {}", row.cap_bytes);

        self.borrowed_bytes -= row.borrowed_bytes();
        row.used_bytes = used_bytes;
        self.borrowed_bytes += row.borrowed_bytes();
    }
}
