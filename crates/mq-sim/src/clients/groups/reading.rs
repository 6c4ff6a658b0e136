//! Members fetch the records of their partitions, and deliver them as long as their [`Membership`] has a lease.
//!
//! [`Membership`]: mq_groups::client::membership::Membership

use super::record;
use crate::client_api::{ClientRequest, ClientResponse, FetchError};
use crate::clients::{ClientIo, Clients, Purpose};
use crate::context::SimContext;
use crate::sometimes;
use mq_checker::history::{GroupFact, GroupPartition, MemberId};
use mq_model::api::Error;
use mq_types::{Offset, QuorumId};

/// Members read slowly, so that records are left and the offsets of different commits differ.
const FETCH_BYTES_MAX: usize = 1_000;

/// A member's fetch without a response yet.
#[derive(Clone, Copy, Debug)]
pub(in crate::clients) struct MemberFetch {
    member: MemberId,
    partition: GroupPartition,
    pub(in crate::clients) quorum: QuorumId,
    from: Offset,
}

impl Clients {
    /// Fetches from one of a member's partitions. Only the delivery needs a lease.
    pub(super) fn fetch_for_member(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let member = &self.groups.members[slot];
        let (member, positions) = (member.session, Vec::from_iter(member.positions()));
        if positions.is_empty() {
            return;
        }
        let (partition, from) = *self.random.pick(&positions);
        let Some(quorum) = self.groups.quorum_of(partition) else { return };
        let request = ClientRequest::Fetch { quorum, from, bytes_max: FETCH_BYTES_MAX, from_any: false };
        let leader = self.leader(quorum);
        self.send_request(
            leader,
            request,
            Purpose::MemberFetch(MemberFetch { member, partition, quorum, from }),
            io,
        );
    }

    pub(in crate::clients) fn member_fetch_answered(
        &mut self,
        MemberFetch { member, partition, from, .. }: MemberFetch,
        answer: &ClientResponse,
        context: &mut SimContext,
    ) {
        let offsets = match answer {
            ClientResponse::Fetched(Ok(fetched)) => {
                // Only compaction may leave a gap before the first record.
                let first = fetched.batches.first().filter(|_| self.config.compaction.is_none());
                first.map_or(from, |batch| batch.base_offset().max(from))..fetched.next_offset
            }
            // Records below the log start count as delivered. Other rules check what may be trimmed.
            ClientResponse::Fetched(Err(FetchError {
                error: Error::OffsetOutOfRange { log_start, high_watermark, .. },
                ..
            })) => from..from.clamp(*log_start, *high_watermark),
            _ => return,
        };
        let Some(slot) = self.groups.slot(member) else { return };
        let reader = &mut self.groups.members[slot];
        if !reader.has_lease(context.now_us()) {
            sometimes!("a member held records back for want of a lease");
        } else if reader.move_position(partition, from, offsets.end) && !offsets.is_empty() {
            record(reader.group, GroupFact::Delivered { member: Some(member), partition, offsets }, context);
        }
    }
}
