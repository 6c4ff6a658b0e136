//! A relay on loopback that makes a store as slow as one across a network.

use anyhow::Result;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// 2 Gbit/s, for the responses of all connections together.
const BYTES_PER_SECOND: f64 = 250e6;
/// How much idle time the link makes up for. Timers are late by about a millisecond.
const SLACK: Duration = Duration::from_millis(4);

/// Returns the relay's address. It ends with the runtime.
pub(crate) async fn start(server: SocketAddr) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, free_at) = (listener.local_addr()?, Arc::new(Mutex::new(Instant::now())));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client, server, Arc::clone(&free_at)));
        }
    });
    Ok(address)
}

async fn relay(
    mut client: TcpStream,
    server: SocketAddr,
    free_at: Arc<Mutex<Instant>>,
) -> std::io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    let ((requests, mut to_client), (mut responses, mut to_server)) = (client.split(), server.split());
    let (mut requests, mut buffer) =
        (tokio::io::BufReader::with_capacity(1 << 20, requests), vec![0; 1 << 20]);
    let down = async {
        while let count @ 1.. = responses.read(&mut buffer).await? {
            let mut free_at = free_at.lock().await;
            *free_at = free_at.max(Instant::now() - SLACK)
                + Duration::from_secs_f64(count as f64 / BYTES_PER_SECOND);
            sleep_until(*free_at).await;
            drop(free_at);
            to_client.write_all(&buffer[..count]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = down => ended,
        ended = tokio::io::copy_buf(&mut requests, &mut to_server) => ended.map(drop),
    }
}
