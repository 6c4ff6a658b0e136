//! The ports and the socket in the data directory: from a new connection to a stream that HTTP can be spoken on.

use crate::connection::Connection;
use crate::http_client::HttpClient;
use crate::pool::Pool;
use futures::future::select_all;
use mq_broker::Session;
use mq_broker::auth::ConnectionLogins;
use mq_broker::tls::{self, Accepted, Port};
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_util::either::Either;

/// A connection on the port or on the socket.
pub(crate) type Stream = Either<tls::Stream, UnixStream>;

/// Where clients connect.
pub struct HttpListeners {
    /// At least one.
    pub ports: Vec<TcpListener>,
    /// Here root and the user of this process are administrators without a login.
    pub socket: Option<UnixListener>,
    /// Connections to the port that were accepted while the broker started. Nothing was read from them.
    pub held: Vec<(TcpStream, SocketAddr)>,
}

/// A new connection. It belongs to no runtime yet.
pub(crate) enum Incoming {
    Port(std::net::TcpStream),
    Socket(StdUnixStream),
}

impl HttpListeners {
    /// The next connection, and the session of its calls that have no credentials. The future can be dropped.
    pub(crate) async fn accept(&mut self, name: &'static str) -> io::Result<(Incoming, Session)> {
        if let Some((stream, address)) = self.held.pop() {
            return on_port(stream, address, name);
        }
        let on_socket = async {
            let Some(socket) = &self.socket else { return std::future::pending().await };
            socket.accept().await
        };
        tokio::select! {
            (accepted, ..) = select_all(self.ports.iter().map(|port| Box::pin(port.accept()))) => {
                let (stream, address) = accepted?;
                on_port(stream, address, name)
            }
            accepted = on_socket => {
                let (stream, _) = accepted?;
                check_owner(&stream)?;
                Ok((Incoming::Socket(stream.into_std()?), Session::local("socket")))
            }
        }
    }
}

fn on_port(stream: TcpStream, address: SocketAddr, name: &'static str) -> io::Result<(Incoming, Session)> {
    // With Nagle's algorithm, a small response would wait until the previous one is acknowledged.
    stream.set_nodelay(true)?;
    Ok((Incoming::Port(stream.into_std()?), Session::anonymous(address, name)))
}

/// Refuses a client of the socket that is neither root nor the broker's user. The mode of the socket's file says the
/// same, but is set only after the file is made.
///
/// # Errors
/// Who the client is instead.
pub fn check_owner(stream: &UnixStream) -> io::Result<()> {
    let uid = stream.peer_cred()?.uid();
    if uid != 0 && uid != rustix::process::geteuid().as_raw() {
        return Err(io::Error::other(format!("user {uid} is neither root nor the user of this broker")));
    }
    Ok(())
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
        Ok((stream, HttpClient { connection, logins, has_tls }))
    }
}
