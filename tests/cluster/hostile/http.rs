//! Badly behaved clients of the HTTP API.

use super::all_ports::{Load, Target};
use super::attacker::Attacker;
use super::broker::{LOG_RECORDS, MIB, REQUEST_BYTES_MAX};

const CLIENTS: u64 = 4;
const DEFINITIONS_BYTES: usize = 900_000;
const POST: &str = "POST /v1/topics/t/records HTTP/1.1\r\nhost: localhost\r\n";

/// Clients that send these requests, and read nothing.
async fn send_blindly(target: &Target<'_>, requests: &[Vec<u8>]) -> Vec<Attacker> {
    let mut clients = Vec::new();
    for request in requests.iter().cycle().take(CLIENTS as usize * requests.len()) {
        clients.push_mut(Attacker::connect(target.broker.mqd.grpc).await).send(request).await;
    }
    clients
}

/// The records are bytes that JSON writes six times as long.
pub(crate) async fn unread_records(target: &Target<'_>) -> Load {
    let get = |accepted| {
        format!("GET /v1/topics/t/records HTTP/1.1\r\nhost: localhost\r\naccept: {accepted}\r\n\r\n")
    };
    let clients = send_blindly(target, &[get("text/event-stream").into(), get("*/*").into()]).await;
    let offered_bytes = 2 * CLIENTS * 6 * u64::from(LOG_RECORDS) * MIB / 2;
    Load::new("HTTP: pages and events that are never read", offered_bytes, clients)
}

/// The lists of RabbitMQ's management API, many on each connection, and files that take much memory for their size.
pub(crate) async fn unread_definitions(target: &Target<'_>) -> Load {
    let get = |path| format!("GET /api/{path} HTTP/1.1\r\nhost: localhost\r\n\r\n").repeat(20).into();
    let file = format!(r#"{{"queues": [{{"arguments": [{}0]}}]}}"#, "{},".repeat(DEFINITIONS_BYTES / 3));
    let post = format!(
        "POST /api/definitions HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{file}",
        file.len()
    );
    let clients = send_blindly(target, &[get("queues"), get("definitions"), post.into()]).await;
    Load::new("HTTP: definitions and lists that are never read", CLIENTS * DEFINITIONS_BYTES as u64, clients)
}

pub(crate) async fn unfinished_bodies(target: &Target<'_>) -> Load {
    let begun = |head: String| [head.as_bytes(), &[b'x'; 200_000]].concat();
    let requests = [
        begun(format!("{POST}content-length: {REQUEST_BYTES_MAX}\r\n\r\n")),
        begun(format!("{POST}transfer-encoding: chunked\r\n\r\n{REQUEST_BYTES_MAX:x}\r\n")),
        begun(format!("{POST}content-encoding: gzip\r\ncontent-length: 300000\r\n\r\n")),
    ];
    let offered_bytes = CLIENTS * requests.len() as u64 * REQUEST_BYTES_MAX;
    Load::new("HTTP: bodies that never end", offered_bytes, send_blindly(target, &requests).await)
}
