//! `mqctl connection list` and `close`.

use anyhow::bail;
use mq_client::v1;

use super::cluster::age_text;
use crate::{
    cli::connection::{ClientConnection, ConnectionClose, ConnectionFilter},
    exit::Exit,
    json::connection::{Close, Connection, List},
    output::{counted, print_message},
    session::Session,
    table::{Table, or_dash},
};

pub(super) async fn run(session: &Session, command: ClientConnection) -> anyhow::Result<Exit> {
    match command {
        ClientConnection::List { filter, count, .. } => list(session, filter, count).await,
        ClientConnection::Close(args) => close(session, args).await,
    }
}

async fn list(session: &Session, filter: ConnectionFilter, count: usize) -> anyhow::Result<Exit> {
    let listed = session.client.list_connections(selecting(None, filter), count.saturating_add(1));
    let listed = List::new(session.call(listed).await?, count);
    session.output.print(&listed, |_| connection_table(&listed.connections))?;
    if listed.has_more {
        session.say("there are more: raise -n, or choose with --of-user, --on-broker and --protocol");
    }
    for broker in &listed.unanswered {
        print_message(&format!("mqctl: {broker}"));
    }
    Ok(Exit::Ok)
}

/// Exits with 1 if a broker has not answered: its connections may still be open.
async fn close(session: &Session, args: ConnectionClose) -> anyhow::Result<Exit> {
    let request = v1::CloseConnectionsRequest {
        filter: Some(selecting(args.id.clone(), args.filter)),
        reason: args.reason.unwrap_or_default(),
        validate_only: args.dry_run,
    };
    let closed = Close::new(session.call(session.client.close_connections(request)).await?, args.dry_run);
    if let Some(id) = args.id.filter(|_| closed.closed_count == 0 && closed.unanswered.is_empty()) {
        bail!("no open connection matches {id}; mqctl connection list shows those that are open");
    }
    if session.output.is_json() || !(session.quiet || closed.connections.is_empty()) {
        session.output.print(&closed, |_| connection_table(&closed.connections))?;
    }
    let verb = if closed.dry_run { "would close" } else { "closed" };
    session.say(&format!("{verb} {}", counted(closed.closed_count, "connection")));
    for broker in &closed.unanswered {
        print_message(&format!("mqctl: {broker}; its connections may still be open"));
    }
    Ok(if closed.unanswered.is_empty() { Exit::Ok } else { Exit::Error })
}

fn selecting(id: Option<String>, filter: ConnectionFilter) -> v1::ConnectionFilter {
    v1::ConnectionFilter {
        connection_id: id.unwrap_or_default(),
        broker_id: filter.on_broker.unwrap_or(0),
        protocol: filter.protocol.unwrap_or_default(),
        user: filter.of_user.unwrap_or_default(),
    }
}

/// The client's name is the last column, because it may have spaces.
fn connection_table(connections: &[Connection]) -> String {
    Table::of(connections)
        .column("ID", |connection| &connection.connection_id)
        .column("BROKER", |connection| connection.broker_id)
        .column("PROTOCOL", |connection| &connection.protocol)
        .column("USER", |connection| &connection.user)
        .column("ADDRESS", |connection| or_dash(connection.client_address.as_ref()))
        .column("AGE", |connection| age_text(connection.age_ms))
        .column("CLIENT", |connection| or_dash(connection.client_name.as_ref()))
        .text()
}
