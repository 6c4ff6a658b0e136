//! What the ports for clients share, whatever their protocol: a limit on connections, the threads that serve them, and
//! the memory for requests and responses. So a further protocol does not raise what clients can make a broker hold.
//!
//! Reading order: `front_end`, `limits`, `listeners`, `pool` (admits connections), `connection`, `login`,
//! `request_budget`, `call_budget`, `state_budget`, `workers`.
//! For requests that have waited through a pause of the process: `pauses` and `fence`.
//! For protocols on HTTP: `http_server`, `http_listeners`, `http_client` (who has sent a request), and `http_guard`,
//! which keeps web pages away. For those on gRPC: [`grpc`].

mod address_list;
mod call_budget;
mod closing;
mod connection;
mod fence;
mod front_end;
pub mod fuzzing;
pub mod grpc;
mod handshake_stream;
mod http_client;
mod http_guard;
mod http_listeners;
mod http_server;
mod limits;
mod listeners;
mod login;
mod pauses;
mod pool;
mod request_body;
mod request_budget;
mod shared_stream;
mod state_budget;
mod workers;

pub use call_budget::{CallBudget, FollowLimit, FollowedPartitions};
pub use closing::reset_if_stuck;
pub use connection::Connection;
pub use fence::Fence;
pub use front_end::{FrontEnd, serve};
pub use http_client::HttpClient;
pub use http_guard::{HttpGuard, HttpOptions, HttpRefusal, Protection};
pub use http_listeners::poll_accept_owner;
pub use http_server::{HttpProtocol, serve_http};
pub use limits::{ENVELOPE_BYTES, Limits};
pub use listeners::Ports;
pub use login::Login;
pub use mq_broker::responses::{COPIES, RETRY_AFTER_MS, ResponsePermit};
pub use pool::{ConnectionSlot, Pool};
pub use request_budget::{ORDINARY_BYTES_MAX, Overdraft, RequestBudget, RequestPermit};
pub use shared_stream::SharedStream;
pub use state_budget::{Account, Shortage, StateBudget, StateLimits, StatePermit};

#[cfg(test)]
mod tests;
