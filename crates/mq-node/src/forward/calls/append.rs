//! A batch for the leader of its partition.

use crate::append::{Append, deadline_after};
use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::codec::{decode_bounds, encode_bounds};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{Bounds, ResolvedPartition, WhenFull};
use mq_engine::api::{Acks, Durability, Error, Produced};
use mq_peer::wire::{call, response};
use mq_types::batch::{Offer, Provenance};
use mq_types::{Batch, Offset, Term};
use std::time::Duration;
use tokio::time::Instant;

impl Call for Append {
    type Reply = Produced;
    type Message = call::Produce;
    const PROVES_LEADER: bool = true;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        Window::Produce(self.batch.len_bytes())
    }

    fn is_repeatable(&self) -> bool {
        false
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.deadline)
    }

    async fn serve(self, local: &Local, term: Term) -> Result<Self::Reply, Error> {
        local.replicas.append_here(self, term).await?.await
    }

    fn encode(self, batches: &mut Vec<Batch>) -> WireRequest {
        batches.push(self.batch);
        let acks = match self.acks {
            Acks::None => call::Acks::None,
            Acks::Leader => call::Acks::Leader,
            Acks::Majority => call::Acks::Majority,
        };
        WireRequest::Produce(call::Produce {
            acks: acks.into(),
            expected_next_offset: self.expected_next_offset.map(|offset| offset.0),
            timeout_ms: self.deadline.saturating_duration_since(Instant::now()).as_millis() as u64,
            pipelined: self.when_full == WhenFull::Wait,
            transaction: self.transaction,
            confirmed_after: self.provenance.confirmed_after.map(|offset| offset.0),
            offer: encode_offer(self.provenance.offer).into(),
        })
    }

    fn decode(
        message: Self::Message,
        partition: Option<ResolvedPartition>,
        batches: Vec<Batch>,
    ) -> Option<Self> {
        let [batch] = batches.try_into().ok()?;
        Some(Append {
            partition: partition?,
            batch,
            acks: match message.acks() {
                call::Acks::None => Acks::None,
                call::Acks::Leader => Acks::Leader,
                call::Acks::Majority => Acks::Majority,
                call::Acks::Unspecified => return None,
            },
            expected_next_offset: message.expected_next_offset.map(Offset),
            deadline: deadline_after(Duration::from_millis(message.timeout_ms)),
            when_full: if message.pipelined { WhenFull::Wait } else { WhenFull::Refuse },
            transaction: message.transaction,
            provenance: decode_provenance(&message),
        })
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Produced(encode_produced(reply))
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Produced(produced) = reply else { return None };
        let Bounds { log_start, high_watermark, term, .. } = decode_bounds(produced.bounds?);
        let durability = match produced.reached() {
            call::Acks::None => Durability::None,
            call::Acks::Leader => Durability::LeaderFsync,
            call::Acks::Majority => Durability::MajorityFsync,
            call::Acks::Unspecified => return None,
        };
        let (base_offset, record_count) = (produced.base_offset.map(Offset), produced.record_count);
        Some(Produced {
            base_offset,
            record_count,
            term,
            is_duplicate: produced.is_duplicate,
            durability,
            log_start,
            high_watermark,
        })
    }
}

fn encode_offer(offer: Option<Offer>) -> call::Offer {
    match offer {
        None => call::Offer::Unspecified,
        Some(Offer::First) => call::Offer::First,
        Some(Offer::Repeated) => call::Offer::Repeated,
        Some(Offer::Overdue) => call::Offer::Overdue,
    }
}

fn decode_provenance(produce: &call::Produce) -> Provenance {
    let offer = match produce.offer() {
        call::Offer::Unspecified => None,
        call::Offer::First => Some(Offer::First),
        call::Offer::Repeated => Some(Offer::Repeated),
        call::Offer::Overdue => Some(Offer::Overdue),
    };
    Provenance { offer, confirmed_after: produce.confirmed_after.map(Offset) }
}

fn encode_produced(produced: Produced) -> response::Produced {
    let Produced { base_offset, record_count, term, is_duplicate, durability, log_start, high_watermark } =
        produced;
    let reached = match durability {
        Durability::None => call::Acks::None,
        Durability::LeaderFsync => call::Acks::Leader,
        Durability::MajorityFsync => call::Acks::Majority,
    };
    response::Produced {
        base_offset: base_offset.map(|offset| offset.0),
        record_count,
        reached: reached.into(),
        is_duplicate,
        bounds: Some(encode_bounds(Bounds { log_start, high_watermark, last_stable: high_watermark, term })),
    }
}
