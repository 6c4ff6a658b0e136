//! A batch for the leader of its partition.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::codec::{decode_bounds, encode_bounds, variants};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{Bounds, ResolvedPartition, WhenFull};
use crate::replicas::append::{Append, deadline_after};
use mq_model::api::{Acks, Durability, Error, Produced};
use mq_peer::wire::{call, response};
use mq_types::batch::{CallKey, CallKeys, Offer, Provenance};
use mq_types::{Offset, Term};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

impl Request for Append {
    type Reply = Produced;
    const PROVES_LEADER: bool = true;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        Window::Produce(self.batch.len_bytes())
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.deadline)
    }

    async fn serve(self, local: &Local, term: Term) -> Result<Self::Reply, Error> {
        local.replicas.append_here(self, term).await?.await
    }
}

impl Codec<call::Produce> for Append {
    fn into_wire(self, attached: &mut Attached) -> call::Produce {
        attached.batches.push(self.batch);
        call::Produce {
            acks: encode_acks(self.acks),
            expected_next_offset: self.expected_next_offset.map(|offset| offset.0),
            timeout_ms: self.deadline.saturating_duration_since(Instant::now()).as_millis() as u64,
            pipelined: self.when_full == WhenFull::Wait,
            transaction: self.transaction,
            confirmed_after: self.provenance.confirmed_after.map(|offset| offset.0),
            waives_default_size_limit: self.provenance.waives_default_size_limit,
            offer: self.provenance.offer.map(encode_offer).unwrap_or_default(),
            call_keys: self.call_keys.as_ref().map(|it| CallKey::encode_all(&it.keys)).unwrap_or_default(),
            jobs: self.call_keys.as_ref().map(|it| it.jobs.clone()).unwrap_or_default(),
            partition_count: self.call_keys.map_or(0, |it| it.partition_count),
        }
    }

    fn from_wire(message: call::Produce, attached: Attached) -> Option<Self> {
        let [batch] = attached.batches.try_into().ok()?;
        let confirmed_after = message.confirmed_after.map(Offset);
        let keys = Vec::from_iter(CallKey::decode_all(&message.call_keys)?);
        let (partition_count, jobs) = (message.partition_count, message.jobs.clone());
        Some(Append {
            call_keys: (!keys.is_empty() || !jobs.is_empty())
                .then(|| Arc::new(CallKeys { keys, partition_count, jobs })),
            partition: attached.partition?,
            batch,
            acks: decode_acks(message.acks())?,
            expected_next_offset: message.expected_next_offset.map(Offset),
            deadline: deadline_after(Duration::from_millis(message.timeout_ms)),
            when_full: if message.pipelined { WhenFull::Wait } else { WhenFull::Refuse },
            transaction: message.transaction,
            provenance: Provenance {
                offer: decode_offer(message.offer()),
                waives_default_size_limit: message.waives_default_size_limit,
                confirmed_after,
            },
        })
    }
}

impl Codec<response::Produced> for Produced {
    fn into_wire(self, _: &mut Attached) -> response::Produced {
        let Produced { base_offset, record_count, term, is_duplicate, durability, log_start, high_watermark } =
            self;
        response::Produced {
            base_offset: base_offset.map(|offset| offset.0),
            record_count,
            reached: encode_durability(durability),
            is_duplicate,
            bounds: Some(encode_bounds(Bounds {
                log_start,
                high_watermark,
                last_stable: high_watermark,
                term,
            })),
        }
    }

    fn from_wire(message: response::Produced, _: Attached) -> Option<Self> {
        let Bounds { log_start, high_watermark, term, .. } = decode_bounds(message.bounds?);
        Some(Produced {
            base_offset: message.base_offset.map(Offset),
            record_count: message.record_count,
            term,
            is_duplicate: message.is_duplicate,
            durability: decode_durability(message.reached())?,
            log_start,
            high_watermark,
        })
    }
}

variants!(encode_acks, decode_acks: Acks => call::Acks { None => None, Leader => Leader, Majority => Majority });
variants!(encode_offer, decode_offer: Offer => call::Offer { First => First, Repeated => Repeated, Overdue => Overdue });
variants!(encode_durability, decode_durability: Durability => call::Acks {
    None => None, LeaderFsync => Leader, MajorityFsync => Majority
});
