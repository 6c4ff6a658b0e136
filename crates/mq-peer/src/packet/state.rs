//! The encoding of the messages by which a replica gets a complete state.

use crate::DecodeError;
use crate::wire::{self, state::Content};
use mq_engine::{StateContent, StateMessage, StateOffer};
use mq_types::{Index, Offset, QuorumId, ReplicaId, Term};

pub(super) fn encode(StateMessage { quorum, from, to, content }: StateMessage) -> wire::State {
    let content = match content {
        StateContent::Request { index_min, prev_index, prev_term } => {
            Content::Request(wire::state::Request {
                index_min: index_min.0,
                prev_index: prev_index.0,
                prev_term: prev_term.0,
            })
        }
        StateContent::Offer(StateOffer { index, term, log_start, data }) => {
            Content::Offer(wire::state::Offer {
                index: index.0,
                term: term.0,
                log_start: log_start.0,
                data: data.into(),
            })
        }
        StateContent::Refusal => Content::Refusal(true),
    };
    wire::State { quorum: quorum.0, from: from.0, to: to.0, content: Some(content) }
}

pub(super) fn decode(
    wire::State { quorum, from, to, content }: wire::State,
) -> Result<StateMessage, DecodeError> {
    let content = match content.ok_or(DecodeError::Invalid("the content of a message about a state"))? {
        Content::Request(request) => StateContent::Request {
            index_min: Index(request.index_min),
            prev_index: Index(request.prev_index),
            prev_term: Term(request.prev_term),
        },
        Content::Offer(offer) => StateContent::Offer(StateOffer {
            index: Index(offer.index),
            term: Term(offer.term),
            log_start: Offset(offer.log_start),
            data: offer.data.into(),
        }),
        Content::Refusal(_) => StateContent::Refusal,
    };
    Ok(StateMessage { quorum: QuorumId(quorum), from: ReplicaId(from), to: ReplicaId(to), content })
}
