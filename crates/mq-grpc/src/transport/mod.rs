//! The layer between sockets and services: connections, and the memory that requests and responses may take.
//!
//! `connection`, `request_budget` and `response_budget` know no protocol, so that listeners for other protocols can
//! hold their clients to the same limits (`cargo xtask tidy` checks that they name neither HTTP nor gRPC). The other
//! files are HTTP/2 and gRPC.

pub(crate) mod calls;
pub(crate) mod connection;
pub(crate) mod connections;
mod handshake_stream;
pub(crate) mod listeners;
pub(crate) mod logins;
pub(crate) mod request_body;
pub(crate) mod request_budget;
pub(crate) mod response_body;
pub(crate) mod response_budget;
mod workers;

#[cfg(test)]
mod tests;
