//! Asks a broker that does not answer whether it is starting. Until it serves, its gRPC port answers only `GET /readyz`.

use std::time::Duration;

use mq_client::Client;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};

use crate::session::WAIT_REPORT_DELAY;

/// Where to learn more about a broker that is starting.
pub(crate) const LOCAL_HINT: &str =
    "`mqctl --local DATA_DIR cluster health` on its machine shows which are missing";
/// What `/readyz` begins with if the broker waits for others.
const WAITING: &str = "the broker is starting: it waits for ";
/// Includes the DNS lookup, to which each dead name server adds 5 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);
const RESPONSE_BYTES_MAX: u64 = 4 << 10;

/// Returns once the client's broker says that it waits for other brokers: its endpoint, and its words. A client with TLS
/// never asks, since anybody could answer.
pub(crate) async fn waiting_broker(client: &Client) -> (String, String) {
    loop {
        sleep(WAIT_REPORT_DELAY).await;
        let endpoint = client.endpoint();
        if client.options().tls.is_none()
            && let Ok(Some(said)) = timeout(RESPONSE_TIMEOUT, readyz(&endpoint)).await
            && said.starts_with(WAITING)
        {
            return (endpoint, said);
        }
    }
}

async fn readyz(endpoint: &str) -> Option<String> {
    let mut stream = TcpStream::connect(endpoint).await.ok()?;
    let request = format!("GET /readyz HTTP/1.1\r\nHost: {endpoint}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await.ok()?;
    let (_, body) = response.split_once("\r\n\r\n")?;
    Some(body.trim_end().to_owned())
}
