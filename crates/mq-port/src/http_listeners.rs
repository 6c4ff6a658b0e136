//! The ports and the socket in the data directory: from a new connection to a stream that HTTP can be spoken on.

use crate::connection::Connection;
use crate::http_client::HttpClient;
use crate::listeners::{accepted, on_port};
use crate::pool::Pool;
use crate::shared_stream::SharedStream;
use futures::stream::{self, BoxStream, StreamExt};
use mq_broker::Session;
use mq_broker::auth::ConnectionLogins;
use mq_broker::tls::{self, Accepted, Port};
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_util::either::Either;

/// A connection on the port or on the socket.
pub(crate) type Stream = Either<SharedStream, UnixStream>;

/// A new connection. It belongs to no runtime yet.
pub(crate) enum Incoming {
    Port(std::net::TcpStream),
    Socket(StdUnixStream),
}

/// The new connections, those in `held` first, each with the session of its calls that have no credentials.
pub(crate) fn incoming<'a>(
    pool: &'a Pool,
    ports: Vec<TcpListener>,
    socket: Option<UnixListener>,
    held: Vec<(TcpStream, SocketAddr)>,
    protocol: &'static str,
) -> BoxStream<'a, io::Result<(Incoming, Session)>> {
    let on_ports = stream::iter(held).map(Ok).chain(stream::select_all(ports.into_iter().map(accepted)));
    let on_ports = on_ports.map(move |accepted| {
        let (stream, session) = on_port(pool, accepted?, protocol)?;
        Ok((Incoming::Port(stream), session))
    });
    let Some(socket) = socket else { return on_ports.boxed() };
    let on_socket = stream::poll_fn(move |context| poll_accept_owner(&socket, context).map(Some))
        .map(|accepted| Ok((Incoming::Socket(accepted?.into_std()?), Session::local("socket"))));
    stream::select(on_ports, on_socket).boxed()
}

/// Accepts a client of the socket only if it is root or the broker's user. The mode of the socket's file says the
/// same, but is set only after the file is made.
///
/// # Errors
/// The accept has failed, or the client is another user.
pub fn poll_accept_owner(socket: &UnixListener, context: &mut Context<'_>) -> Poll<io::Result<UnixStream>> {
    socket.poll_accept(context).map(|accepted| {
        let (stream, _) = accepted?;
        let uid = stream.peer_cred()?.uid();
        if uid != 0 && uid != rustix::process::geteuid().as_raw() {
            return Err(io::Error::other(format!("user {uid} is neither root nor the user of this broker")));
        }
        Ok(stream)
    })
}

impl Incoming {
    /// Makes the handshake of TLS, if there is one. The result belongs to the caller's runtime.
    pub(crate) async fn open(
        self,
        pool: &Pool,
        port: Port,
        connection: Arc<Connection>,
    ) -> io::Result<(Stream, HttpClient)> {
        let logins = |certificate| Some(ConnectionLogins::new(connection.session.clone(), certificate));
        let (logins, stream) = match self {
            Incoming::Socket(socket) => (logins(None), Either::Right(UnixStream::from_std(socket)?)),
            Incoming::Port(socket) => match pool.open(port, socket, &connection.session).await? {
                Accepted::Allowed(stream) => (logins(tls::certificate_of(&stream)), Either::Left(stream)),
                Accepted::NeedsTls(socket) => (None, Either::Left(Either::Left(socket))),
            },
        };
        let has_tls = matches!(stream, Either::Left(Either::Right(_)));
        let stream = match stream {
            Either::Left(stream) => Either::Left(SharedStream::new(&pool.broker, stream)),
            Either::Right(local) => Either::Right(local),
        };
        Ok((stream, HttpClient { connection, logins, has_tls }))
    }
}
