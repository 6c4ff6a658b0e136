//! Asks a broker what follows these positions in the partitions that it leads.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::codec::{decode_bounds, encode_bounds};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use crate::tails::{Position, Tail};
use mq_engine::api::Error;
use mq_peer::wire;
use mq_peer::wire::{call, response};
use mq_types::{Batch, Offset, QuorumId, Term};
use std::collections::{BTreeMap, BTreeSet};

/// Asks a broker what follows these positions in the partitions that it leads.
#[derive(Clone, Debug)]
pub struct Tails(pub BTreeSet<Position>);

impl Call for Tails {
    type Reply = BTreeMap<Position, Tail>;
    type Message = call::Tails;

    fn window(&self) -> Window {
        Window::Slow
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.tails.at(self.0).await)
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::Tails(call::Tails { positions: self.0.into_iter().map(encode_position).collect() })
    }

    fn decode(message: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(Tails(message.positions.into_iter().map(decode_position).collect()))
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Tails(response::Tails { tails: reply.into_iter().map(encode_tail).collect() })
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Tails(found) = reply else { return None };
        found.tails.into_iter().map(decode_tail).collect()
    }
}

fn encode_position((quorum, offset): Position) -> wire::Position {
    wire::Position { quorum: quorum.0, offset: offset.0 }
}

fn decode_position(wire::Position { quorum, offset }: wire::Position) -> Position {
    (QuorumId(quorum), Offset(offset))
}

fn encode_tail((position, Tail { bounds, age_ms }): (Position, Tail)) -> response::Tail {
    response::Tail { position: Some(encode_position(position)), bounds: Some(encode_bounds(bounds)), age_ms }
}

fn decode_tail(response::Tail { position, bounds, age_ms }: response::Tail) -> Option<(Position, Tail)> {
    Some((decode_position(position?), Tail { bounds: decode_bounds(bounds?), age_ms }))
}
