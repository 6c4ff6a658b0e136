//! What brokers send to each other, as pure code: no sockets, clocks or threads. `mq-node` adds those, and the
//! simulator sends its messages through the same code.
//!
//! Reading order: `proto/mq/peer/v1`, [`Frame`] (bytes and checksums), [`Packet`] (the engines' messages), [`Outbox`]
//! (what waits for a peer), [`Hello`] and [`Admission`] (who may connect), [`Transcript`], [`Members`] and
//! [`Authentication`] (how brokers prove who they are without TLS), [`Roster`] (what a broker remembers of its peers),
//! [`Founding`] (how a cluster begins), [`Inquiry`] and [`RecoveryPlan`] (how it goes on without its majority),
//! [`Monitor`] (when a broker leaves its work to the others).

mod admission;
mod authentication;
mod clock_skew;
mod condition;
mod founding;
mod frame;
mod hello;
mod inquiry;
mod members;
mod outbox;
mod packet;
mod proof;
mod recovery;
mod roster;

/// The code that is generated from `proto/mq/peer/v1`.
#[allow(missing_docs, clippy::all, reason = "generated")]
pub mod wire {
    include!(concat!(env!("OUT_DIR"), "/mq.peer.v1.rs"));
}

pub use admission::{Admission, Expulsion, Refusal};
pub use authentication::Authentication;
pub use clock_skew::clock_skew_ms;
pub use condition::{
    Condition, Contact, Contacts, Fault, LOOK_INTERVAL_MS, Monitor, has_working_partition, silence_ms_max,
};
pub use founding::{Callers, Founding};
pub use frame::{DecodeError, FRAME_BYTES_MAX, Frame, HANDSHAKE_BYTES_MAX, HEADER_BYTES, Header};
pub use hello::{BROKERS_MAX, Hello};
pub use inquiry::{Heard, Inquiry, Objection};
pub use members::{Members, PEER_PROOFS};
pub use outbox::{Lane, Outbox, OutboxLimits, size_bytes};
pub use packet::Packet;
pub use proof::{DirectoryKey, Evidence, Nonce, PublicKey, Secret, SecretSource, Side, Transcript};
pub use recovery::{Loss, PlanError, RecoveryPlan};
pub use roster::Roster;
