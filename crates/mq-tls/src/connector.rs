//! TLS towards a server that is no broker of the own cluster. It is known by its host name.

use crate::directory::{Directory, LoadError, provider};
use crate::tls::Stream;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The client's side of handshakes.
#[derive(Clone, Debug)]
pub struct Connector(Arc<ClientConfig>);

impl Connector {
    /// Trusts the authorities in the PEM file `ca`, or else those of the system. Shows the certificate in `dir`.
    ///
    /// # Errors
    /// A file cannot be read, or has something else.
    pub fn new(ca: Option<&Path>, dir: Option<&Path>) -> Result<Connector, LoadError> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_root_certificates(roots(ca)?);
        let config = match dir.map(Directory::read).transpose()? {
            None => builder.with_no_client_auth(),
            Some(own) => builder
                .with_client_auth_cert(own.chain()?, own.key()?)
                .map_err(|error| own.key_error(&error))?,
        };
        Ok(Connector(Arc::new(config)))
    }

    /// Shakes hands with a server whose certificate must name this host name or IP address.
    ///
    /// # Errors
    /// The connection has broken. With the kind `InvalidData`: one side does not accept the other.
    pub async fn connect(&self, host: &str, socket: TcpStream) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let stream = TlsConnector::from(Arc::clone(&self.0)).connect(name, socket).await?;
        Ok(Stream::Right(Box::new(stream.into())))
    }
}

fn roots(ca: Option<&Path>) -> Result<RootCertStore, LoadError> {
    let mut roots = RootCertStore::empty();
    let Some(path) = ca else {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        return Ok(roots);
    };
    let failed = |problem: String| LoadError { path: path.to_owned(), problem };
    let read: Result<Vec<_>, _> = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    roots.add_parsable_certificates(read.map_err(|error| failed(error.to_string()))?);
    match roots.is_empty() {
        true => Err(failed("expected certificates in PEM".to_owned())),
        false => Ok(roots),
    }
}
