//! Converts requests and their outcomes to and from the messages of `proto/mq/peer/v1/forward.proto`.

mod call;
mod report;
mod response;

pub(super) use call::{decode_call, encode_call};
pub(super) use response::{decode_response, encode_response};

use crate::partition::Bounds;
use crate::tails::Position;
use mq_peer::wire;
use mq_types::{Offset, QuorumId, Term};

fn encode_bounds(Bounds { log_start, high_watermark, last_stable, term }: Bounds) -> wire::Bounds {
    let unstable_count = high_watermark.0.saturating_sub(last_stable.0);
    wire::Bounds { log_start: log_start.0, high_watermark: high_watermark.0, term: term.0, unstable_count }
}

fn decode_bounds(wire::Bounds { log_start, high_watermark, term, unstable_count }: wire::Bounds) -> Bounds {
    Bounds {
        log_start: Offset(log_start),
        high_watermark: Offset(high_watermark),
        last_stable: Offset(high_watermark.saturating_sub(unstable_count)),
        term: Term(term),
    }
}

fn encode_position((quorum, offset): Position) -> wire::Position {
    wire::Position { quorum: quorum.0, offset: offset.0 }
}

fn decode_position(wire::Position { quorum, offset }: wire::Position) -> Position {
    (QuorumId(quorum), Offset(offset))
}

#[cfg(test)]
mod tests;
