//! Forwards the calls of clients to the broker that leads.

use crate::broker::Inner;
use crate::peers::{Connection, PeerError};
use mq_types::BrokerId;
use std::sync::Weak;

/// Sends calls to `peer` until the connection fails. Holding `Inner` for long would keep a dropped broker alive.
pub(crate) async fn call(_: Weak<Inner>, _peer: BrokerId, mut connection: Connection) -> PeerError {
    connection.reader.closed().await
}

/// Answers the calls of `peer` until the connection fails.
pub(crate) async fn serve(_: Weak<Inner>, _peer: BrokerId, mut connection: Connection) -> PeerError {
    connection.reader.closed().await
}
