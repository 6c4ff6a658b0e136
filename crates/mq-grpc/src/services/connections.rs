//! The calls of ClusterService that list and close the connections of clients.

use super::admin::page_size;
use super::cluster::optional_broker_id;
use super::describe;
use crate::call::Call;
use crate::status::{Answer, bad_page_token, counted};
use mq_broker::api::{Error, invalid};
use mq_broker::{ClientConnection, ConnectionFilter, ConnectionId, SelectedConnections};
use mq_proto::v1;

pub(super) async fn list_connections(
    call: &Call,
    request: v1::ListConnectionsRequest,
) -> Answer<v1::ListConnectionsResponse> {
    let (filter, page_size) = (filter(request.filter)?, page_size(request.page_size)?);
    let after = id(&request.page_token, bad_page_token)?;
    let listed = call.broker.operations().list_connections(&filter, after, page_size).await;
    let SelectedConnections { first, count } = listed.map_err(counted)?;
    let last = first.items.last().filter(|_| count > first.items.len());
    Ok(v1::ListConnectionsResponse {
        next_page_token: last.map(|last| last.id.to_string()).unwrap_or_default(),
        connections: first.items.into_iter().map(connection).collect(),
        unanswered: describe::unanswered(first.unanswered),
    })
}

pub(super) async fn close_connections(
    call: &Call,
    request: v1::CloseConnectionsRequest,
) -> Answer<v1::CloseConnectionsResponse> {
    let (filter, own) = (filter(request.filter)?, call.budget.connection().id());
    let closed = call
        .broker
        .operations()
        .close_connections(&filter, &request.reason, own, request.validate_only)
        .await;
    let SelectedConnections { first, count } = closed.map_err(counted)?;
    Ok(v1::CloseConnectionsResponse {
        closed_count: i32::try_from(count).unwrap_or(i32::MAX),
        connections: first.items.into_iter().map(connection).collect(),
        unanswered: describe::unanswered(first.unanswered),
    })
}

fn filter(given: Option<v1::ConnectionFilter>) -> Result<ConnectionFilter, Error> {
    let given = given.unwrap_or_default();
    let bad_id = || invalid("connection_id", "it is not a connection id; expected one like 2-9f3a01c4");
    Ok(ConnectionFilter {
        only_used: false,
        id: id(&given.connection_id, bad_id)?,
        broker: optional_broker_id(given.broker_id)?,
        protocol: Some(given.protocol).filter(|protocol| !protocol.is_empty()),
        user: Some(given.user).filter(|user| !user.is_empty()),
    })
}

/// The id in a field that may be empty.
fn id(text: &str, refusal: impl FnOnce() -> Error) -> Result<Option<ConnectionId>, Error> {
    (!text.is_empty()).then(|| ConnectionId::parse(text).ok_or_else(refusal)).transpose()
}

fn connection(connection: ClientConnection) -> v1::ClientConnection {
    v1::ClientConnection {
        connection_id: connection.id.to_string(),
        broker_id: describe::broker_id(connection.id.broker),
        protocol: connection.protocol,
        user: connection.user,
        client_address: connection.address,
        client_name: connection.client_name,
        age_ms: describe::signed(connection.age_ms),
    }
}
