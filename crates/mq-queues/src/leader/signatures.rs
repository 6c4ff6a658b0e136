//! The secret of a lock token is a signature of its other fields. A late ack names a lock that the leader no longer knows, or
//! never knew; without the signature, anybody could settle a record with a token that no delivery has had.

use super::context::TurnContext;
use mq_model::queues::Token;
use mq_types::sip_hash::sip_hash;
use mq_types::{Offset, planted};

impl TurnContext<'_> {
    /// Gives a new token its secret.
    pub(super) fn sign(&self, queue: u64, token: Token) -> Token {
        Token { secret: self.signature(queue, token), ..token }
    }

    /// Whether a leader of this queue can have made the token.
    pub(super) fn is_genuine(&self, queue: u64, token: Token) -> bool {
        token.secret == self.signature(queue, token) || planted!("ack_without_a_delivery_counts")
    }

    /// The key is the cluster's random seed, which it gets with its first user. Before that, everybody may do everything.
    fn signature(&self, queue: u64, token: Token) -> u64 {
        let seed = &self.image.access.decoy_seed;
        let key = seed.first_chunk().map_or(0, |key| u128::from_le_bytes(*key));
        let fields = [self.quorum.0, queue, token.term, token.number, token.offset, token.attempts.into()];
        let mut signed = fields.map(u64::to_le_bytes).concat();
        // After a cut, a late ack for a lost record would otherwise settle the new record with its offset.
        signed.extend(self.image.lineage(self.quorum, Offset(token.offset)));
        sip_hash(key, [signed]).max(1) // 0 stands for no secret
    }
}
