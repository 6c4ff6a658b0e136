//! The TLS of one broker: handshakes on its ports and with its peers, by certificates that can be replaced at any time.

use crate::advice::explain_handshake;
use crate::certificate::{BrokerName, Certificate};
use crate::directory::{Directory, LoadError};
use crate::trust::Trust;
use arc_swap::ArcSwap;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tokio_util::either::Either;

/// A connection, without or with TLS.
pub type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// Where a broker's certificates are.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory for the ports of clients.
    pub dir: PathBuf,
    /// The directory for connections between brokers. It may be the same.
    pub peer_dir: PathBuf,
    /// The id that the certificate in `peer_dir` must name.
    pub broker_id: u32,
    /// Whether connections without TLS are served too, while a cluster changes over.
    pub allow_plaintext: bool,
    /// The listeners that serve connections without TLS for good.
    pub plaintext_listeners: Vec<SocketAddr>,
}

/// The ports of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// gRPC over HTTP/2, and grpc-web over HTTP/1.1.
    Grpc,
    /// Kafka's protocol.
    Kafka,
    /// AMQP 0-9-1.
    Amqp,
    /// RocketMQ's gRPC and classic protocols.
    RocketMq,
    /// HTTP/1.1.
    Admin,
    /// Other brokers, which must show a certificate.
    Peer,
}

/// A connection after its handshake.
pub enum Accepted {
    /// The connection may be served.
    Allowed(Stream),
    /// The client does not speak TLS, and must get nothing but a refusal.
    NeedsTls(TcpStream),
}

/// When a file of certificates stops working.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The file.
    pub path: PathBuf,
    /// In ms since the Unix epoch.
    pub at_ms: i64,
}

/// A host that a broker tells its clients to connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedHost {
    /// The host name or IP address.
    pub host: String,
    /// The config key that sets the host.
    pub key: &'static str,
}

/// The TLS of one broker.
pub struct Tls {
    options: Options,
    advertised_hosts: Vec<AdvertisedHost>,
    loaded: ArcSwap<Loaded>,
    /// How many reloads have changed which peers are accepted.
    trust_changes: Arc<AtomicU64>,
}

/// The files as they were last read, and what was made of them.
struct Loaded {
    directories: [Directory; 2],
    name: BrokerName,
    grpc: Arc<ServerConfig>,
    /// For protocols that have no name in the handshake (ALPN).
    unnamed: Arc<ServerConfig>,
    admin: Arc<ServerConfig>,
    peer_port: Arc<ServerConfig>,
    to_peers: Arc<ClientConfig>,
    expiries: Vec<Expiry>,
    /// When the certificate for clients expires. Intermediates do not count, since a client may not need them.
    expires_at_ms: Option<i64>,
}

impl Loaded {
    fn new(directories: [Directory; 2], broker_id: u32) -> Result<Loaded, LoadError> {
        let [clients, peers] = &directories;
        let (grpc, admin) =
            (clients.for_clients(&[b"h2", b"http/1.1"])?, clients.for_clients(&[b"http/1.1"])?);
        let unnamed = clients.for_clients(&[])?;
        let (name, (peer_port, to_peers)) = (peers.broker_name(broker_id)?, peers.for_peers()?);
        let expiries = directories.iter().flat_map(Directory::expiries);
        let mut expiries = Vec::from_iter(expiries.map(|(path, at_ms)| Expiry { path, at_ms }));
        expiries.sort();
        expiries.dedup();
        let expires_at_ms = Certificate::parse(&clients.chain()?[0]).map(|own| own.expires_at_ms);
        Ok(Loaded { directories, name, grpc, unnamed, admin, peer_port, to_peers, expiries, expires_at_ms })
    }
}

impl Options {
    fn read(&self) -> Result<[Directory; 2], LoadError> {
        Ok([Directory::read(&self.dir)?, Directory::read(&self.peer_dir)?])
    }
}

impl Tls {
    /// Reads the certificates.
    ///
    /// # Errors
    /// A file is missing or malformed, a key does not fit, or peers would refuse this broker's certificate.
    pub fn open(options: Options) -> Result<Tls, LoadError> {
        let loaded = Loaded::new(options.read()?, options.broker_id)?;
        Ok(Tls {
            options,
            advertised_hosts: Vec::new(),
            loaded: ArcSwap::from_pointee(loaded),
            trust_changes: Arc::default(),
        })
    }

    /// Sets the hosts that [`Tls::uncovered_hosts`] checks.
    pub fn with_advertised_hosts(self, advertised_hosts: Vec<AdvertisedHost>) -> Tls {
        Tls { advertised_hosts, ..self }
    }

    /// Reads the files again, and returns whether they have changed. Blocks. Open connections are not affected,
    /// except through their [`Trust`].
    ///
    /// # Errors
    /// As for [`Tls::open`]. The certificates from before stay in use: the files may be half replaced.
    pub fn reload(&self) -> Result<bool, LoadError> {
        let directories = self.options.read()?;
        if directories == self.loaded.load().directories {
            return Ok(false);
        }
        let loaded = Arc::new(Loaded::new(directories, self.options.broker_id)?);
        let before = self.loaded.swap(Arc::clone(&loaded));
        // Counted after the swap, or a handshake by the old CAs could get the new count.
        if !loaded.directories[1].has_same_ca(&before.directories[1]) || loaded.name != before.name {
            self.trust_changes.fetch_add(1, Ordering::SeqCst);
        }
        Ok(true)
    }

    /// The trust for a new connection with a peer. Take it before the handshake, or it misses a reload meanwhile.
    pub fn trust(&self) -> Trust {
        Trust::new(&self.trust_changes)
    }

    /// The advertised hosts that the current certificate for clients does not cover.
    pub fn uncovered_hosts(&self) -> Vec<&AdvertisedHost> {
        let loaded = self.loaded.load();
        let [clients, _] = &loaded.directories;
        self.advertised_hosts.iter().filter(|advertised| !clients.is_for_host(&advertised.host)).collect()
    }

    /// Whether the certificate for clients has expired at this time, in ms since the Unix epoch.
    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.loaded.load().expires_at_ms.is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// When the files in use stop working.
    pub fn expiries(&self) -> Vec<Expiry> {
        self.loaded.load().expiries.clone()
    }

    /// See [`Options::allow_plaintext`].
    pub fn allows_plaintext(&self) -> bool {
        self.options.allow_plaintext
    }

    /// Makes the handshake of a new connection to a port. The caller limits how long that may take.
    ///
    /// # Errors
    /// With [`io::ErrorKind::InvalidData`] if the client or its certificate is refused, or refuses ours.
    pub async fn accept(&self, port: Port, stream: TcpStream) -> io::Result<Accepted> {
        let mut first = [0; 3];
        let arrived = stream.peek(&mut first).await?;
        if !begins_like_tls(&first[..arrived]) {
            let own = stream.local_addr()?;
            let is_own = |at: &SocketAddr| {
                at.port() == own.port() && (at.ip().is_unspecified() || at.ip() == own.ip())
            };
            return Ok(
                match self.options.allow_plaintext || self.options.plaintext_listeners.iter().any(is_own) {
                    true => Accepted::Allowed(Either::Left(stream)),
                    false => Accepted::NeedsTls(stream),
                },
            );
        }
        let loaded = self.loaded.load_full();
        let config = match port {
            Port::Grpc | Port::RocketMq => &loaded.grpc,
            Port::Kafka | Port::Amqp => &loaded.unnamed,
            Port::Admin => &loaded.admin,
            Port::Peer => &loaded.peer_port,
        };
        let stream = match port {
            Port::RocketMq => crate::invalid_name::accept(config, stream).await,
            _ => TlsAcceptor::from(Arc::clone(config)).accept(stream).await,
        };
        let stream = stream.map_err(explain_handshake)?;
        Ok(Accepted::Allowed(Either::Right(Box::new(stream.into()))))
    }

    /// Makes the handshake of a connection to another broker. The caller must check [`Tls::peer_id`].
    ///
    /// # Errors
    /// As for [`Tls::accept`].
    pub async fn connect_to_peer(&self, stream: TcpStream) -> io::Result<Stream> {
        let connector = TlsConnector::from(Arc::clone(&self.loaded.load().to_peers));
        let stream =
            connector.connect(stream.peer_addr()?.ip().into(), stream).await.map_err(explain_handshake)?;
        Ok(Either::Right(Box::new(stream.into())))
    }

    /// The id of the broker at the other end; `None`: the connection has no TLS.
    ///
    /// # Errors
    /// Its certificate is not for a broker of this cluster.
    pub fn peer_id(&self, stream: &Stream) -> Result<Option<u32>, String> {
        let ours = &self.loaded.load().name.cluster;
        match certificate_of(stream).and_then(|certificate| certificate.broker()) {
            None if matches!(stream, Either::Left(_)) => Ok(None),
            None => Err("the certificate is not that of a broker".to_owned()),
            Some(BrokerName { cluster, id }) if cluster == *ours => Ok(Some(id)),
            Some(BrokerName { cluster, .. }) => {
                Err(format!("the certificate is for a broker of the cluster {cluster:?}, not of {ours:?}"))
            }
        }
    }
}

/// The certificate that the other side has shown. The handshake has verified it.
pub fn certificate_of(stream: &Stream) -> Option<Certificate> {
    let Either::Right(stream) = stream else { return None };
    Certificate::parse(stream.get_ref().1.peer_certificates()?.first()?)
}

/// The socket under a connection.
pub fn socket_of(stream: &Stream) -> &TcpStream {
    match stream {
        Either::Left(socket) => socket,
        Either::Right(stream) => stream.get_ref().0,
    }
}

/// Whether these may be the first bytes of a TLS client: a handshake record of version 3.x. No HTTP request begins so,
/// and no greeting of a broker.
pub fn begins_like_tls(bytes: &[u8]) -> bool {
    matches!(bytes, [] | [0x16] | [0x16, 3] | [0x16, 3, 1..=4, ..])
}

/// Lets the caller's runtime drive a connection whose handshake another runtime has made. A socket belongs to the
/// runtime that it was made on.
///
/// # Errors
/// No file descriptor is free.
pub fn adopt(stream: &mut Stream) -> io::Result<()> {
    let socket = match stream {
        Either::Left(socket) => socket,
        Either::Right(stream) => stream.get_mut().0,
    };
    *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
    Ok(())
}
