//! The gRPC front end: translates requests into calls of the broker, and limits what clients can make it hold in
//! memory.
//!
//! `server` combines two halves: `services` (one file per service) and `transport` (logins, and the memory for
//! requests and responses). `status` is the only place where an error becomes a gRPC status. `transport` makes a
//! `call` of each request, and the services answer it. `gateway` lets the HTTP API call them too.

mod call;
mod gateway;
mod server;
mod services;
mod starting;
mod status;
mod transport;

use hashbrown as _; // only for its features; see Cargo.toml

pub use gateway::{Gateway, Services, Web};
pub use server::Grpc;
pub use services::keyed::{IDEMPOTENCY_KEY, header_key};
pub use services::search::RESUME_TOKEN;
pub use starting::serve_while_starting;
pub use status::status;
pub use transport::stream_decoding::decode_responses;

#[cfg(test)]
mod tests;
