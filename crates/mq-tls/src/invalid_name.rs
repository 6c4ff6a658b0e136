//! Handshakes with clients that name the server by something that is no host name.
//!
//! RocketMQ's client for Go sends its whole list of addresses, and rustls 0.23 refuses that with no way round. mq has no use
//! for the name, so it gives that extension a type which rustls ignores. Both sides must hash the same hello, so the hash of
//! such a handshake changes the type back. Nothing else differs from any handshake of TLS 1.3.
//!
//! Invariant: the hash covers exactly the bytes that arrived, or TLS would not detect a hello that was modified in transit.

use crate::directory::provider;
use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::crypto::ring::cipher_suite::TLS13_AES_128_GCM_SHA256;
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::pki_types::ServerName;
use rustls::server::NoServerSessionStorage;
use rustls::{HandshakeKind, ServerConfig, ServerConnection, SupportedCipherSuite, Tls13CipherSuite};
use std::borrow::Cow;
use std::io;
use std::sync::{Arc, LazyLock};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const SERVER_NAME: [u8; 2] = [0, 0];
/// A type for private use.
const HIDDEN_NAME: [u8; 2] = [0xff, 0x6d];
const RECORD_HEAD_BYTES: usize = 5;
const CHANGE_CIPHER_SPEC: u8 = 20;
const CLIENT_HELLO: u8 = 1;
/// A hello's type, size, version and random bytes.
const HELLO_HEAD_BYTES: usize = 38;
/// The sizes of the list of names and of its first name, and the kind of that.
const NAME_HEAD_BYTES: usize = 5;

/// The suite that all clients of TLS 1.3 have, with the hash below.
static SUITE: LazyLock<Tls13CipherSuite> = LazyLock::new(|| {
    let Tls13CipherSuite { common, hkdf_provider, aead_alg, .. } = usual_suite();
    let common = CipherSuiteCommon { hash_provider: &RestoringHash, ..*common };
    Tls13CipherSuite { common, hkdf_provider: *hkdf_provider, aead_alg: *aead_alg, quic: None }
});

fn usual_suite() -> &'static Tls13CipherSuite {
    TLS13_AES_128_GCM_SHA256.tls13().expect("it is of TLS 1.3")
}

/// Makes a handshake, whichever name the client has for the server.
pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    usual: &Arc<ServerConfig>,
    mut socket: S,
) -> io::Result<TlsStream<S>> {
    let mut record = read_record(&mut socket).await?;
    let is_hidden = hide_invalid_name(&mut record[RECORD_HEAD_BYTES..]);
    let config =
        if is_hidden { Arc::new(restoring(usual).map_err(io::Error::other)?) } else { Arc::clone(usual) };
    let mut begun = ServerConnection::new(Arc::clone(&config)).map_err(io::Error::other)?;
    feed(&mut begun, &record, &mut socket).await?;

    // A client that is asked for another kind of key sends its hello again, perhaps after a record without meaning.
    if is_hidden && begun.handshake_kind() == Some(HandshakeKind::FullWithHelloRetryRequest) {
        record = read_record(&mut socket).await?;
        if record[0] == CHANGE_CIPHER_SPEC {
            record = read_record(&mut socket).await?;
        }
        // The hash would change the private type in a hello that arrived with it, too.
        if !hide_invalid_name(&mut record[RECORD_HEAD_BYTES..]) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the server name has changed in the second ClientHello",
            ));
        }
        feed(&mut begun, &record, &mut socket).await?;
    }
    TlsAcceptor::from(config).accept_with(socket, |connection| *connection = begun).await
}

async fn read_record(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut record = vec![0; RECORD_HEAD_BYTES];
    socket.read_exact(&mut record).await?;
    let size_bytes = u16::from_be_bytes([record[3], record[4]]);
    socket.take(size_bytes.into()).read_to_end(&mut record).await?;
    Ok(record)
}

/// Gives a connection one record, and sends its answer, which may be an alert.
async fn feed(
    connection: &mut ServerConnection,
    mut record: &[u8],
    socket: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut processed = Ok(());
    while processed.is_ok() && !record.is_empty() && connection.read_tls(&mut record)? > 0 {
        processed = connection.process_new_packets().map(drop);
    }
    let mut answer = Vec::new();
    while connection.wants_write() {
        connection.write_tls(&mut answer)?;
    }
    socket.write_all(&answer).await?;
    processed.map_err(|refusal| io::Error::new(io::ErrorKind::InvalidData, refusal))
}

/// The same certificate with [`SUITE`]. Such a client shows none of its own, and resumes no session.
fn restoring(usual: &ServerConfig) -> Result<ServerConfig, rustls::Error> {
    let cipher_suites = vec![SupportedCipherSuite::Tls13(&SUITE)];
    let provider = CryptoProvider { cipher_suites, ..Arc::unwrap_or_clone(provider()) };
    let mut config = ServerConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::clone(&usual.cert_resolver));
    config.alpn_protocols.clone_from(&usual.alpn_protocols);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Returns whether the hello was changed.
pub(crate) fn hide_invalid_name(hello: &mut [u8]) -> bool {
    // With two extensions of the private type, the hash could restore the wrong one.
    if find_extension(hello, HIDDEN_NAME).is_some() {
        return false;
    }
    let Some((at, names)) = find_extension(hello, SERVER_NAME) else { return false };
    let is_invalid = ServerName::try_from(names.get(NAME_HEAD_BYTES..).unwrap_or_default()).is_err();
    if is_invalid {
        hello[at..at + 2].copy_from_slice(&HIDDEN_NAME);
    }
    is_invalid
}

/// A message of the handshake as the client has sent it.
pub(crate) fn restored(message: &[u8]) -> Cow<'_, [u8]> {
    match find_extension(message, HIDDEN_NAME) {
        Some((at, _)) => [&message[..at], &SERVER_NAME, &message[at + 2..]].concat().into(),
        None => message.into(),
    }
}

/// Where the extension of this type begins in a ClientHello, and its data.
fn find_extension(hello: &[u8], wanted: [u8; 2]) -> Option<(usize, &[u8])> {
    let mut rest = hello.get(HELLO_HEAD_BYTES..).filter(|_| hello[0] == CLIENT_HELLO)?;
    // The session's id, the suites, and the methods of compression.
    for count_bytes in [1, 2, 1] {
        take_sized(&mut rest, count_bytes)?;
    }
    rest.split_off(..2)?;
    loop {
        let at = hello.len() - rest.len();
        let kind = rest.split_off(..2)?;
        let data = take_sized(&mut rest, 2)?;
        if kind == wanted {
            return Some((at, data));
        }
    }
}

/// Takes bytes that follow their count.
fn take_sized<'a>(rest: &mut &'a [u8], count_bytes: usize) -> Option<&'a [u8]> {
    let count = rest.split_off(..count_bytes)?.iter().fold(0, |count, byte| count << 8 | usize::from(*byte));
    rest.split_off(..count)
}

struct RestoringHash;

impl Hash for RestoringHash {
    fn start(&self) -> Box<dyn Context> {
        Box::new(Transcript(usual_suite().common.hash_provider.start()))
    }

    fn hash(&self, data: &[u8]) -> Output {
        usual_suite().common.hash_provider.hash(data)
    }

    fn output_len(&self) -> usize {
        usual_suite().common.hash_provider.output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        usual_suite().common.hash_provider.algorithm()
    }
}

/// The hash of a handshake's messages, which are added one at a time.
struct Transcript(Box<dyn Context>);

impl Context for Transcript {
    fn fork_finish(&self) -> Output {
        self.0.fork_finish()
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(Transcript(self.0.fork()))
    }

    fn finish(self: Box<Self>) -> Output {
        self.0.finish()
    }

    fn update(&mut self, message: &[u8]) {
        self.0.update(&restored(message));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpStream;

    fn client(roots: rustls::RootCertStore) -> Arc<rustls::ClientConfig> {
        let builder = rustls::ClientConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        builder.with_root_certificates(roots).with_no_client_auth().into()
    }

    /// The hello of a client, with the bytes of one name replaced by those of another.
    fn hello_for(name: &[u8; 11]) -> Vec<u8> {
        let config = client(rustls::RootCertStore::empty());
        let mut client = rustls::ClientConnection::new(config, "placeholder".try_into().unwrap()).unwrap();
        let mut record = Vec::new();
        client.write_tls(&mut record).unwrap();
        let at = record.windows(name.len()).position(|bytes| bytes == b"placeholder").unwrap();
        record[at..at + name.len()].copy_from_slice(name);
        record.split_off(RECORD_HEAD_BYTES)
    }

    #[tokio::test]
    async fn a_connection_stays_open_after_its_handshake() {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let key = rustls::pki_types::PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let server =
            ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().unwrap();
        let server = server.with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key.into());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let connector = tokio_rustls::TlsConnector::from(client(roots));

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, far) = (Arc::new(server.unwrap()), listener.accept().await.unwrap().0);
        let connecting = connector.connect("localhost".try_into().unwrap(), near);
        let (mut near, mut far) = tokio::try_join!(connecting, accept(&server, far)).unwrap();
        let (read, _) = tokio::try_join!(far.read_u8(), near.write_u8(7)).unwrap();
        assert_eq!(read, 7);
    }

    #[test]
    fn only_an_invalid_name_is_hidden_and_the_hello_is_hashed_as_it_was_sent() {
        assert!(!hide_invalid_name(&mut hello_for(b"example.org")));

        let sent = hello_for(b"a:8081;b:81");
        let mut hidden = sent.clone();
        assert!(hide_invalid_name(&mut hidden) && find_extension(&hidden, SERVER_NAME).is_none());
        let mut transcript = RestoringHash.start();
        transcript.update(&hidden);
        assert_eq!(transcript.finish().as_ref(), RestoringHash.hash(&sent).as_ref());

        for size_bytes in 0..sent.len() {
            hide_invalid_name(&mut sent[..size_bytes].to_vec());
        }
    }
}
