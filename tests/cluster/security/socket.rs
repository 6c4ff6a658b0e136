//! Raw connections to a broker's ports, for what no well-behaved client would send.

use super::WAIT_LIMIT;
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

pub(crate) fn plain(address: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(address).expect("the port is open");
    socket.set_read_timeout(Some(WAIT_LIMIT)).expect("the timeout is not zero");
    socket
}

/// A connection that trusts the CA in `certs`, and shows the certificate in the directory `holder`.
pub(crate) fn tls(
    address: SocketAddr,
    certs: &Path,
    holder: Option<&Path>,
) -> StreamOwned<ClientConnection, TcpStream> {
    let certificate = |path| CertificateDer::from_pem_file(path).expect("it was generated");
    let mut roots = RootCertStore::empty();
    roots.add(certificate(certs.join("ca.crt"))).expect("it is a CA");
    let builder =
        ClientConfig::builder_with_provider(mq_tls::provider()).with_safe_default_protocol_versions();
    let builder = builder.expect("the provider has both versions").with_root_certificates(roots);
    let config = match holder {
        None => builder.with_no_client_auth(),
        Some(dir) => {
            let key = PrivateKeyDer::from_pem_file(dir.join("tls.key")).expect("it was generated");
            builder.with_client_auth_cert(vec![certificate(dir.join("tls.crt"))], key).expect("the key fits")
        }
    };
    let connection =
        ClientConnection::new(Arc::new(config), address.ip().into()).expect("the settings are valid");
    StreamOwned::new(connection, plain(address))
}

/// Sends bytes, and returns all that the broker says before it closes the connection.
pub(crate) fn exchange(mut stream: impl Read + Write, request: &[u8]) -> String {
    let _ = stream.write_all(request); // the broker may have closed already
    let mut response = Vec::new();
    let ended = stream.read_to_end(&mut response).map_err(|error| error.kind());
    assert!(!matches!(ended, Err(ErrorKind::WouldBlock | ErrorKind::TimedOut)), "the connection stays open");
    String::from_utf8_lossy(&response).into_owned()
}

/// A request of HTTP/1.1, such as `GET /metrics`. `login` is `user:password`.
pub(crate) fn http(request: &str, login: Option<&str>) -> Vec<u8> {
    let login = login.map(|login| format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login)));
    let login = login.unwrap_or_default();
    format!("{request} HTTP/1.1\r\nHost: mq\r\nConnection: close\r\nContent-Length: 0\r\n{login}\r\n")
        .into_bytes()
}
