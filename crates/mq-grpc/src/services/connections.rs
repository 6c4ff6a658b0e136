//! The calls of ClusterService that list and close the connections of clients.

use super::admin::page_size;
use super::cluster::broker_id;
use super::describe;
use crate::status::{invalid, status};
use crate::transport::calls::Call;
use mq_broker::{BrokerSession, ClientConnection, ConnectionFilter, ConnectionId, SelectedConnections};
use mq_port::HttpClient;
use mq_proto::v1;
use std::sync::Arc;
use tonic::{Request, Status};

pub(super) async fn list(
    request: Request<v1::ListConnectionsRequest>,
) -> Result<v1::ListConnectionsResponse, Status> {
    let broker = Call::of(request.extensions()).broker;
    let request = request.into_inner();
    let (filter, page_size) = (filter(&broker, request.filter)?, page_size(&broker, request.page_size)?);
    let bad_token =
        || invalid(&broker, "page_token", "it is not one that this call gave; begin with an empty one");
    let after = id(&request.page_token, bad_token)?;
    let SelectedConnections { first, count } = broker
        .operations()
        .list_connections(&filter, after, page_size)
        .await
        .map_err(|error| status(&error))?;
    let last = first.items.last().filter(|_| count > first.items.len());
    Ok(v1::ListConnectionsResponse {
        next_page_token: last.map(|last| last.id.to_string()).unwrap_or_default(),
        connections: first.items.into_iter().map(connection).collect(),
        unanswered: describe::unanswered(first.unanswered),
    })
}

pub(super) async fn close(
    request: Request<v1::CloseConnectionsRequest>,
) -> Result<v1::CloseConnectionsResponse, Status> {
    let broker = Call::of(request.extensions()).broker;
    let own = request.extensions().get::<Arc<HttpClient>>().and_then(|client| client.connection.id());
    let request = request.into_inner();
    let filter = filter(&broker, request.filter)?;
    let closed =
        broker.operations().close_connections(&filter, &request.reason, own, request.validate_only).await;
    let SelectedConnections { first, count } = closed.map_err(|error| status(&error))?;
    Ok(v1::CloseConnectionsResponse {
        closed_count: i32::try_from(count).unwrap_or(i32::MAX),
        connections: first.items.into_iter().map(connection).collect(),
        unanswered: describe::unanswered(first.unanswered),
    })
}

fn filter(broker: &BrokerSession, given: Option<v1::ConnectionFilter>) -> Result<ConnectionFilter, Status> {
    let given = given.unwrap_or_default();
    let bad_id =
        || invalid(broker, "connection_id", "it is no id of a connection; expected one like 2-9f3a01c4");
    Ok(ConnectionFilter {
        id: id(&given.connection_id, bad_id)?,
        broker: (given.broker_id != 0).then(|| broker_id(broker, given.broker_id)).transpose()?,
        protocol: Some(given.protocol).filter(|protocol| !protocol.is_empty()),
        user: Some(given.user).filter(|user| !user.is_empty()),
    })
}

/// The id in a field that may be empty.
fn id(text: &str, refusal: impl FnOnce() -> Status) -> Result<Option<ConnectionId>, Status> {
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
