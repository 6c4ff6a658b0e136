//! Asks a broker what follows these positions in the partitions that it leads.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::codec::{decode_bounds, encode_bounds};
use crate::local::Local;
use crate::replicas::tails::{Position, Tail};
use mq_model::api::Error;
use mq_peer::wire::{self, call, response};
use mq_types::{Offset, QuorumId, Term};
use std::collections::{BTreeMap, BTreeSet};

/// Asks a broker what follows these positions in the partitions that it leads.
#[derive(Clone, Debug)]
pub struct Tails(pub BTreeSet<Position>);

impl Request for Tails {
    type Reply = BTreeMap<Position, Tail>;

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.tails.at(self.0).await)
    }
}

impl Codec<call::Tails> for Tails {
    fn into_wire(self, _: &mut Attached) -> call::Tails {
        call::Tails { positions: self.0.into_iter().map(encode_position).collect() }
    }

    fn from_wire(message: call::Tails, _: Attached) -> Option<Self> {
        Some(Tails(message.positions.into_iter().map(decode_position).collect()))
    }
}

impl Codec<response::Tails> for BTreeMap<Position, Tail> {
    fn into_wire(self, _: &mut Attached) -> response::Tails {
        response::Tails { tails: self.into_iter().map(encode_tail).collect() }
    }

    fn from_wire(message: response::Tails, _: Attached) -> Option<Self> {
        message.tails.into_iter().map(decode_tail).collect()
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
