//! The gRPC port and the socket in the data directory: from a new connection to a stream that HTTP can be spoken on.

use super::logins::Client;
use futures::future::select_all;
use mq_broker::Session;
use mq_broker::auth::ConnectionLogins;
use mq_broker::tls::{self, Accepted, Port};
use mq_port::Pool;
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_util::either::Either;

/// A connection on the port or on the socket.
pub(crate) type Stream = Either<tls::Stream, UnixStream>;

/// Where clients connect.
pub(crate) struct Listeners {
    pub(crate) ports: Vec<TcpListener>,
    pub(crate) socket: Option<UnixListener>,
    /// Connections to the port that were accepted while the broker started. Nothing was read from them.
    pub(crate) held: Vec<(TcpStream, SocketAddr)>,
}

/// A new connection. It belongs to no runtime yet.
pub(crate) enum Incoming {
    Port(std::net::TcpStream),
    Socket(StdUnixStream),
}

impl Listeners {
    /// The next connection, and the session of its calls that have no credentials. The future can be dropped.
    pub(crate) async fn accept(&mut self) -> io::Result<(Incoming, Session)> {
        if let Some((stream, address)) = self.held.pop() {
            return on_port(stream, address);
        }
        let on_socket = async {
            let Some(socket) = &self.socket else { return std::future::pending().await };
            socket.accept().await
        };
        tokio::select! {
            (accepted, ..) = select_all(self.ports.iter().map(|port| Box::pin(port.accept()))) => {
                let (stream, address) = accepted?;
                on_port(stream, address)
            }
            accepted = on_socket => {
                let (stream, _) = accepted?;
                check_owner(&stream)?;
                Ok((Incoming::Socket(stream.into_std()?), Session::local("socket")))
            }
        }
    }
}

fn on_port(stream: TcpStream, address: SocketAddr) -> io::Result<(Incoming, Session)> {
    // With Nagle's algorithm, a small response would wait until the previous one is acknowledged.
    stream.set_nodelay(true)?;
    Ok((Incoming::Port(stream.into_std()?), Session::anonymous(address, "grpc")))
}

/// Refuses a client of the socket that is neither root nor the broker's user. The mode of the socket's file says the
/// same, but is set only after the file is made.
pub(crate) fn check_owner(stream: &UnixStream) -> io::Result<()> {
    let uid = stream.peer_cred()?.uid();
    if uid != 0 && uid != rustix::process::geteuid().as_raw() {
        return Err(io::Error::other(format!("user {uid} is neither root nor the user of this broker")));
    }
    Ok(())
}

impl Incoming {
    /// Makes the handshake of TLS, if there is one. The result belongs to the caller's runtime.
    pub(crate) async fn open(self, pool: &Pool, session: &Session) -> io::Result<(Stream, Client)> {
        let client =
            |certificate| Client(Some(Arc::new(ConnectionLogins::new(session.clone(), certificate))));
        Ok(match self {
            Incoming::Socket(socket) => (Either::Right(UnixStream::from_std(socket)?), client(None)),
            Incoming::Port(socket) => match pool.open(Port::Grpc, socket, session).await? {
                Accepted::Allowed(stream) => {
                    let certificate = tls::certificate_of(&stream);
                    (Either::Left(stream), client(certificate))
                }
                Accepted::NeedsTls(socket) => (Either::Left(Either::Left(socket)), Client(None)),
            },
        })
    }
}
