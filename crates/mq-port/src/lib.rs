//! What the ports for clients share, whatever their protocol: a limit on connections, the threads that serve them, and
//! the memory for requests and responses. So a further protocol does not raise what clients can make a broker hold.
//!
//! Reading order: `front_end`, `limits`, `listeners`, `pool` (admits connections), `connection`, `request_budget`,
//! `response_budget`, `state_budget`, `workers`.
//! `http_guard` stands alone: it keeps web pages away from the ports that speak HTTP.

mod connection;
mod front_end;
mod http_guard;
mod limits;
mod listeners;
mod pool;
mod request_budget;
mod response_budget;
mod state_budget;
mod workers;

pub use connection::Connection;
pub use front_end::{FrontEnd, serve};
pub use http_guard::{HttpGuard, HttpOptions, HttpRefusal, Protection};
pub use limits::{ENVELOPE_BYTES, Limits};
pub use pool::{Place, Pool};
pub use request_budget::{RequestBudget, RequestPermit};
pub use response_budget::{
    COPIES, CallBudget, FollowedPartitions, RETRY_AFTER_MS, ResponseBudget, ResponsePermit,
};
pub use state_budget::{Account, Shortage, StateBudget, StateLimits, StatePermit};

#[cfg(test)]
mod tests;
