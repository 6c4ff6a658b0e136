//! What the HTTP server hands over, and what it gets back.

use bytes::Bytes;
use serde_json::Value as Json;
use std::net::SocketAddr;

/// A request to a route under `/api`.
#[derive(Debug)]
pub struct Request {
    /// `GET` stands for `HEAD` too.
    pub method: String,
    /// The decoded segments after `/api`.
    pub path: Vec<String>,
    /// What follows the `?`, not decoded.
    pub query: String,
    /// The header `x-reason`, which says why connections are closed.
    pub reason: Option<String>,
    /// The body. Unless the route is that of definitions, the caller has limited the number of its values.
    pub body: Bytes,
}

/// The answer to a [`Request`].
#[derive(Debug)]
pub struct Answer {
    /// HTTP's status.
    pub status: u16,
    /// The header `location` of a new binding.
    pub location: Option<String>,
    /// JSON, or nothing.
    pub body: Vec<u8>,
}

/// A port of this broker.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The protocol as RabbitMQ names it, such as `amqp` or `http`.
    pub protocol: String,
    /// Where it listens.
    pub address: SocketAddr,
}

impl Answer {
    pub(super) fn json(json: &Json) -> Answer {
        Answer::of_text(json.to_string())
    }

    pub(super) fn of_text(json: String) -> Answer {
        Answer { status: 200, location: None, body: json.into_bytes() }
    }

    pub(super) fn done() -> Answer {
        Answer { status: 204, location: None, body: Vec::new() }
    }

    /// The answer to a PUT.
    pub(super) fn put(is_new: bool) -> Answer {
        Answer { status: if is_new { 201 } else { 204 }, ..Answer::done() }
    }
}
