//! The gRPC port and the socket in the data directory: from a new connection to a stream that HTTP can be spoken on.

use super::logins::Client;
use mq_broker::auth::ConnectionLogins;
use mq_broker::tls::{self, Accepted, Port};
use mq_broker::{Broker, Session};
use std::io;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::either::Either;

/// A connection on the port or on the socket.
pub(crate) type Stream = Either<tls::Stream, UnixStream>;

/// Where clients connect.
pub(crate) struct Listeners {
    pub(crate) port: TcpListener,
    pub(crate) socket: Option<UnixListener>,
}

/// A new connection. It belongs to no runtime yet.
pub(crate) enum Incoming {
    Port(std::net::TcpStream),
    Socket(StdUnixStream),
}

impl Listeners {
    /// The next connection, and the session of its calls that have no credentials. The future can be dropped.
    pub(crate) async fn accept(&self) -> io::Result<(Incoming, Session)> {
        let on_socket = async {
            let Some(socket) = &self.socket else { return std::future::pending().await };
            socket.accept().await
        };
        tokio::select! {
            accepted = self.port.accept() => {
                let (stream, address) = accepted?;
                // With Nagle's algorithm, a small response would wait until the previous one is acknowledged.
                stream.set_nodelay(true)?;
                Ok((Incoming::Port(stream.into_std()?), Session::anonymous(address, "grpc")))
            }
            accepted = on_socket => {
                let (stream, _) = accepted?;
                // The mode of the socket's file says the same, but is set only after the file is made.
                let uid = stream.peer_cred()?.uid();
                if uid != 0 && uid != rustix::process::geteuid().as_raw() {
                    return Err(io::Error::other(format!("user {uid} is neither root nor the user of this broker")));
                }
                Ok((Incoming::Socket(stream.into_std()?), Session::local("socket")))
            }
        }
    }
}

impl Incoming {
    /// Makes the handshake of TLS, if there is one, on the runtime `handshakes`. The result belongs to the caller's.
    pub(crate) async fn open(
        self,
        broker: &Broker,
        session: &Session,
        handshakes: &Handle,
    ) -> io::Result<(Stream, Client)> {
        let client =
            |certificate| Client(Some(Arc::new(ConnectionLogins::new(session.clone(), certificate))));
        let (socket, tls) = match (self, broker.tls().cloned()) {
            (Incoming::Socket(socket), _) => {
                return Ok((Either::Right(UnixStream::from_std(socket)?), client(None)));
            }
            (Incoming::Port(socket), None) => {
                return Ok((Either::Left(Either::Left(TcpStream::from_std(socket)?)), client(None)));
            }
            (Incoming::Port(socket), Some(tls)) => (socket, tls),
        };
        let mut handshake = JoinSet::new(); // ends the task when this future is dropped
        handshake
            .spawn_on(async move { tls.accept(Port::Grpc, TcpStream::from_std(socket)?).await }, handshakes);
        let accepted = handshake.join_next().await.expect("it was just spawned")?;
        let refuse = |why: &dyn std::fmt::Display| broker.authority().audit_refused_connection(session, why);
        let (mut stream, client) = match accepted {
            Ok(Accepted::Allowed(stream)) => {
                let certificate = tls::certificate_of(&stream);
                (stream, client(certificate))
            }
            Ok(Accepted::NeedsTls(socket)) => {
                refuse(&"it does not speak TLS");
                (Either::Left(socket), Client(None))
            }
            Err(error) => {
                if error.kind() == io::ErrorKind::InvalidData {
                    refuse(&error);
                }
                return Err(error);
            }
        };
        tls::adopt(&mut stream)?;
        Ok((Either::Left(stream), client))
    }
}
