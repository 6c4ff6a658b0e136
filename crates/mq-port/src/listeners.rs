//! Accepts the connections of a front end, and gives each its slot in the pool.

use crate::pool::{ConnectionSlot, Pool};
use futures::future::join_all;
use futures::stream::{self, Stream, StreamExt};
use mq_broker::{Acceptor, Session};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// After this much silence, the system checks whether a client's machine is still there. Kafka's protocol has no ping,
/// and AMQP's can be turned off.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);

/// The ports that a front end serves.
pub struct Ports {
    /// The connections of all front ends.
    pub pool: Arc<Pool>,
    /// Cancelled when the front end must stop.
    pub stopping: CancellationToken,
    pub(crate) listeners: Vec<TcpListener>,
}

impl Ports {
    /// Serves a protocol that runs directly on TCP: runs `serve` for each connection, on the thread of its slot and
    /// with the number of its listener. Returns when the front end stops and all connections have ended.
    pub async fn serve_tcp<F: Future<Output = ()> + Send + 'static>(
        self,
        protocol: &'static str,
        serve: impl Fn(usize, ConnectionSlot, std::net::TcpStream) -> F,
    ) {
        let accept = |accepted: io::Result<(TcpStream, SocketAddr)>| {
            let (socket, session) = on_port(&self.pool, accepted?, protocol)?;
            SockRef::from(&socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_AFTER))?;
            Ok((socket, session))
        };
        let serve = &serve;
        let listen = |(number, listener)| {
            let serve = move |slot, socket| serve(number, slot, socket);
            serve_each(&self.pool, protocol, accepted(listener).map(accept), &self.stopping, serve)
        };
        join_all(self.listeners.into_iter().enumerate().map(listen)).await;
    }
}

/// Runs `serve` for each connection that gets a slot. Closes the listeners when `stopping` is cancelled, and returns
/// when all connections have ended. Dropping the future closes them.
pub(crate) async fn serve_each<Socket, F: Future<Output = ()> + Send + 'static>(
    pool: &Pool,
    protocol: &'static str,
    mut incoming: impl Stream<Item = io::Result<(Socket, Session)>> + Unpin,
    stopping: &CancellationToken,
    serve: impl Fn(ConnectionSlot, Socket) -> F,
) {
    let mut open = JoinSet::new();
    let mut stopping = pin!(stopping.cancelled());
    let mut acceptor = Acceptor::new(protocol, |context| match incoming.poll_next_unpin(context) {
        Poll::Ready(Some(accepted)) => Poll::Ready(accepted),
        // The stream ends only if the front end has no listener.
        Poll::Ready(None) | Poll::Pending => Poll::Pending,
    });
    loop {
        let (socket, session) = tokio::select! {
            biased;
            () = &mut stopping => break,
            Some(_) = open.join_next() => continue,
            accepted = acceptor.accept() => accepted,
        };
        let Some(slot) = pool.admit(session).await else { continue };
        let runtime = slot.worker.runtime.clone();
        open.spawn_on(serve(slot, socket), &runtime);
    }
    drop(incoming);
    while open.join_next().await.is_some() {}
}

pub(crate) fn accepted(listener: TcpListener) -> impl Stream<Item = io::Result<(TcpStream, SocketAddr)>> {
    stream::poll_fn(move |context| listener.poll_accept(context).map(Some))
}

/// A new connection on a port, which belongs to no runtime yet, and its session until somebody logs in.
pub(crate) fn on_port(
    pool: &Pool,
    (socket, address): (TcpStream, SocketAddr),
    protocol: &'static str,
) -> io::Result<(std::net::TcpStream, Session)> {
    // With Nagle's algorithm, a small response would wait until the previous one is acknowledged.
    socket.set_nodelay(true)?;
    let socket = socket.into_std()?;
    pool.broker.memory().limit().limit_unsent_bytes(&socket);
    Ok((socket, Session::anonymous(address, protocol)))
}
