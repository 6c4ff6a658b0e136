//! Converts requests and their outcomes to and from the messages of `proto/mq/peer/v1/forward.proto`.

mod call;
mod report;
mod response;

pub(super) use call::{decode_call, encode_call};
pub(super) use response::{decode_response, encode_response};

use crate::broker::Bounds;
use mq_peer::wire;
use mq_types::{Offset, Term};

fn encode_bounds(Bounds { log_start, high_watermark, term }: Bounds) -> wire::Bounds {
    wire::Bounds { log_start: log_start.0, high_watermark: high_watermark.0, term: term.0 }
}

fn decode_bounds(wire::Bounds { log_start, high_watermark, term }: wire::Bounds) -> Bounds {
    Bounds { log_start: Offset(log_start), high_watermark: Offset(high_watermark), term: Term(term) }
}

#[cfg(test)]
mod tests;
