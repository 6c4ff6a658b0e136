//! Accepts the connections of a protocol that runs directly on TCP.

use crate::pool::{Place, Pool};
use futures::future::join_all;
use mq_broker::Session;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::pin::pin;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// After this much silence, the system checks whether a client's machine is still there. Kafka's protocol has no ping,
/// and AMQP's can be turned off.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);

impl Pool {
    /// Runs `serve` for each connection that gets a place, on that place's thread, with the number of its listener.
    /// Returns when `stopping` is cancelled and all connections have ended. Dropping the future closes them.
    pub async fn listen<F: Future<Output = ()> + Send + 'static>(
        &self,
        protocol: &'static str,
        listeners: Vec<TcpListener>,
        stopping: &CancellationToken,
        serve: impl Fn(usize, Place, TcpStream) -> F,
    ) {
        let serve = &serve;
        let listen = |(number, listener)| async move {
            let mut open = JoinSet::new();
            let mut stopping = pin!(stopping.cancelled());
            loop {
                let accepted = tokio::select! {
                    biased;
                    () = &mut stopping => break,
                    Some(_) = open.join_next() => continue,
                    accepted = accept(&listener) => accepted,
                };
                match accepted {
                    Ok((socket, address)) => {
                        let Some(place) = self.admit(Session::anonymous(address, protocol)).await else {
                            continue;
                        };
                        let runtime = place.runtime();
                        open.spawn_on(serve(number, place, socket), &runtime);
                    }
                    Err(error) => self.accept_failed(&error).await,
                }
            }
            drop(listener);
            while open.join_next().await.is_some() {}
        };
        join_all(listeners.into_iter().enumerate().map(listen)).await;
    }
}

async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (socket, address) = listener.accept().await?;
    // With Nagle's algorithm, a small response would wait until the previous one is acknowledged.
    socket.set_nodelay(true)?;
    SockRef::from(&socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_AFTER))?;
    Ok((socket.into_std()?, address))
}
