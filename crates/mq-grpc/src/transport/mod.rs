//! The layer between sockets and services: HTTP connections, and bodies that hold to the budgets of `mq-port`.

pub(crate) mod calls;
pub(crate) mod connections;
pub(crate) mod guard;
mod handshake_stream;
pub(crate) mod listeners;
pub(crate) mod logins;
pub(crate) mod request_body;
pub(crate) mod response_body;

#[cfg(test)]
mod tests;
