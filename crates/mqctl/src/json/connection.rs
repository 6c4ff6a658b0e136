//! The JSON of the commands that list and close connections.

use mq_client::v1;
use serde::Serialize;

use super::{Unanswered, converted, unless_empty};

from_message! { connection: v1::ClientConnection =>
    /// A client's connection.
    pub struct Connection {
        pub connection_id: String,
        pub broker_id: i32,
        /// "grpc", "kafka", "amqp", "rocketmq" or "zeromq".
        pub protocol: String,
        pub user: String,
        /// Null on the socket in the data directory.
        pub client_address: Option<String> = unless_empty(&connection.client_address),
        pub client_name: Option<String> = unless_empty(&connection.client_name),
        pub age_ms: i64,
    }
}

/// `connection list`.
#[derive(Debug, Serialize)]
pub struct List {
    pub connections: Vec<Connection>,
    /// Whether more connections match than were asked for.
    pub has_more: bool,
    pub unanswered: Vec<Unanswered>,
}

/// `connection close`.
#[derive(Debug, Serialize)]
pub struct Close {
    pub dry_run: bool,
    pub closed_count: i32,
    /// The first 1,000.
    pub connections: Vec<Connection>,
    pub unanswered: Vec<Unanswered>,
}

impl List {
    /// The first `count_max` connections of the response.
    pub fn new(response: v1::ListConnectionsResponse, count_max: usize) -> List {
        List {
            has_more: response.connections.len() > count_max,
            connections: response.connections.into_iter().take(count_max).map(Connection::from).collect(),
            unanswered: converted(response.unanswered),
        }
    }
}

impl Close {
    pub fn new(response: v1::CloseConnectionsResponse, dry_run: bool) -> Close {
        Close {
            dry_run,
            closed_count: response.closed_count,
            connections: converted(response.connections),
            unanswered: converted(response.unanswered),
        }
    }
}
