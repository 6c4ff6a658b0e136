//! Charges the quotas of clients, so that no front end has to.
//!
//! Bytes count on the broker that the client has called: where a batch is queued, a read is served or a dead letter is
//! moved. A leader that gets a forwarded call charges nothing.

#![expect(clippy::disallowed_methods, reason = "this is the one place that charges")]

use mq_auth::{Meter, Session};
use mq_node::{Fetched, Node};
use mq_types::batch::{Batch, Record};
use std::time::Duration;

/// What reads have cost a client's quota, for [`BrokerSession::refund`](crate::BrokerSession::refund).
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadCharge {
    pub(crate) size_bytes: usize,
}

impl ReadCharge {
    /// What [`BrokerSession::fetch`](crate::BrokerSession::fetch) has charged for this result.
    pub fn of(fetched: &Fetched) -> ReadCharge {
        ReadCharge { size_bytes: fetched.batches.iter().map(Batch::len_bytes).sum() }
    }

    /// What [`QueueCalls::read_queued`](crate::QueueCalls::read_queued) has charged for this record.
    pub fn of_record(record: &Record) -> ReadCharge {
        ReadCharge { size_bytes: mq_node::record_bytes(record) }
    }
}

impl std::ops::AddAssign for ReadCharge {
    fn add_assign(&mut self, other: ReadCharge) {
        self.size_bytes += other.size_bytes;
    }
}

/// Counts what a client has used. Returns how long it should pause now.
pub(crate) fn charge(node: &Node, client: &Session, meter: Meter, amount: usize) -> Duration {
    node.security.authority.charge(client, meter, amount)
}

pub(crate) fn refund(node: &Node, client: &Session, read: ReadCharge) {
    node.security.authority.refund(client, Meter::BytesOut, read.size_bytes);
}
