//! The JSON of the commands that list and close connections.

#![allow(missing_docs, reason = "the names say it, as they do in the JSON")]

use mq_client::v1;
use serde::Serialize;

use super::Unanswered;

/// A client's connection.
#[derive(Debug, Serialize)]
pub struct Connection {
    pub connection_id: String,
    pub broker_id: i32,
    /// "grpc", "kafka" or "amqp".
    pub protocol: String,
    pub user: String,
    /// Null on the socket in the data directory.
    pub client_address: Option<String>,
    pub client_name: Option<String>,
    pub age_ms: i64,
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

impl From<v1::ClientConnection> for Connection {
    fn from(connection: v1::ClientConnection) -> Connection {
        Connection {
            connection_id: connection.connection_id,
            broker_id: connection.broker_id,
            protocol: connection.protocol,
            user: connection.user,
            client_address: Some(connection.client_address).filter(|address| !address.is_empty()),
            client_name: Some(connection.client_name).filter(|name| !name.is_empty()),
            age_ms: connection.age_ms,
        }
    }
}

impl List {
    /// The first `count_max` connections of the response.
    pub fn new(response: v1::ListConnectionsResponse, count_max: usize) -> List {
        List {
            has_more: response.connections.len() > count_max,
            connections: response.connections.into_iter().take(count_max).map(Connection::from).collect(),
            unanswered: response.unanswered.into_iter().map(Unanswered::from).collect(),
        }
    }
}

impl Close {
    pub fn new(response: v1::CloseConnectionsResponse, dry_run: bool) -> Close {
        Close {
            dry_run,
            closed_count: response.closed_count,
            connections: response.connections.into_iter().map(Connection::from).collect(),
            unanswered: response.unanswered.into_iter().map(Unanswered::from).collect(),
        }
    }
}
