//! Mutual TLS between brokers. A broker's certificate names its cluster and id, and nothing is said to a stranger without one.

use super::Peers;
use super::connection::{Connection, PeerError};
use mq_model::access::Mode;
use mq_peer::{Evidence, Hello};
use mq_tls::{Accepted, Port, Stream, Trust};
use std::io;
use std::net::SocketAddr;
use tokio::net::TcpStream;

/// The broker id in the certificate of the other side; `None`: the connection has no TLS.
pub(super) struct Certified(Option<u32>);

impl Certified {
    /// What the connection proves by itself.
    pub(super) fn evidence(&self) -> Evidence {
        if self.0.is_some() { Evidence::Credential } else { Evidence::None }
    }

    /// Refuses a broker that claims another id than its certificate has.
    pub(super) fn check(&self, peer: &Hello) -> Result<(), PeerError> {
        match self.0.filter(|id| *id != peer.broker.0) {
            None => Ok(()),
            Some(id) => Err(PeerError::NotCertified(format!(
                "broker {} has the certificate of broker {id}",
                peer.broker
            ))),
        }
    }
}

impl Peers {
    /// Makes the handshake of TLS, if there is one, on a socket that is connected to one of `addresses`.
    pub(super) async fn connect(
        &self,
        socket: TcpStream,
        addresses: &[SocketAddr],
    ) -> Result<(Connection, Certified), PeerError> {
        let Some(tls) = &self.security.tls else { return self.certify(Stream::Left(socket), None) };
        let trust = tls.trust();
        match tls.connect_to_peer(socket).await {
            Ok(stream) => self.certify(stream, Some(trust)),
            // A broker without TLS just closes the connection. A wrong certificate must show before TLS is required.
            Err(error) if tls.allows_plaintext() && error.kind() != io::ErrorKind::InvalidData => {
                self.certify(Stream::Left(TcpStream::connect(addresses).await?), None)
            }
            Err(error) => Err(PeerError::Tls(error)),
        }
    }

    pub(super) async fn accept(&self, socket: TcpStream) -> Result<(Connection, Certified), PeerError> {
        let refused = |why: &str| Err(PeerError::NotCertified(why.to_owned()));
        let Some(tls) = &self.security.tls else {
            return match self.is_closed_to_all() {
                true => refused("this broker enforces ACLs, and has neither seeds nor TLS"),
                false => self.certify(Stream::Left(socket), None),
            };
        };
        let trust = tls.trust();
        match tls.accept(Port::Peer, socket).await {
            Ok(Accepted::Allowed(stream)) => self.certify(stream, Some(trust)),
            Ok(Accepted::NeedsTls(_)) => refused("it does not speak TLS, and tls.allow_plaintext is not set"),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(PeerError::Tls(error)),
            Err(error) => Err(error.into()),
        }
    }

    fn certify(&self, stream: Stream, trust: Option<Trust>) -> Result<(Connection, Certified), PeerError> {
        let id = self.security.tls.as_ref().map_or(Ok(None), |tls| tls.peer_id(&stream));
        let trust = trust.and_then(|trust| trust.in_peer_of(&stream));
        let mut connection = Connection::new(stream)?;
        connection.reader.trust = trust;
        Ok((connection, Certified(id.map_err(PeerError::NotCertified)?)))
    }

    /// A single broker expects no peer. Without TLS, any program on its machine could join and get around its rules.
    fn is_closed_to_all(&self) -> bool {
        let image = self.images.current();
        let enforces = self.security.authority.mode() == Mode::Enforce;
        enforces && image.brokers.len() <= 1 && self.identity.hello().seeds.is_empty()
    }
}
