//! TLS towards a server that is no broker of the own cluster. It is known by its host name.

use crate::advice::explain_handshake;
use crate::directory::{Directory, LoadError, provider};
use crate::pem;
use crate::tls::Stream;
use rustls::crypto::CryptoProvider;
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
        let builder = ClientConfig::builder_with_provider(provider_for_foreign_servers())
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
        let stream =
            TlsConnector::from(Arc::clone(&self.0)).connect(name, socket).await.map_err(explain_handshake)?;
        Ok(Stream::Right(Box::new(stream.into())))
    }
}

/// The settings for an HTTP client that trusts the authorities in the PEM file `ca`, or else those of the system. A system
/// may have none, since its URLs may need no TLS.
///
/// # Errors
/// As for [`read_authorities`].
pub fn config_for_web_servers(ca: Option<&Path>) -> Result<ClientConfig, LoadError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca {
        None => rustls_native_certs::load_native_certs().certs,
        Some(path) => read_authorities(path)?,
    });
    let builder = ClientConfig::builder_with_provider(provider_for_foreign_servers())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions");
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

/// The cryptography of connections to servers that are no brokers. On TLS 1.2, a server can show a certificate with a
/// P-384 key only to a client that offers that curve for the exchange of keys too.
pub fn provider_for_foreign_servers() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups.push(rustls::crypto::ring::kx_group::SECP384R1);
    Arc::new(provider)
}

/// The certificates of authorities in a PEM file.
///
/// # Errors
/// The file cannot be read, or has no certificate that can be used.
pub fn read_authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, LoadError> {
    let failed = |problem: String| LoadError { path: path.to_owned(), problem };
    let pem = pem::read(path).map_err(|error| failed(error.to_string()))?;
    let mut certificates = pem::certificates(&pem).map_err(|problem| failed(problem.to_owned()))?;
    certificates.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
    match certificates.is_empty() {
        true => Err(failed("expected certificates in PEM".to_owned())),
        false => Ok(certificates),
    }
}

fn roots(ca: Option<&Path>) -> Result<RootCertStore, LoadError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca {
        Some(path) => read_authorities(path)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    Ok(roots)
}
