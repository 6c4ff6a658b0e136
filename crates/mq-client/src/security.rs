//! How a client recognises its brokers, and how it logs in.

use std::{convert::Infallible, fmt, fs, io, path::Path, sync::Arc};

use base64::prelude::{BASE64_STANDARD, Engine};
use tonic::transport::{Certificate, ClientTlsConfig, Identity};

/// The TLS of a client. The default trusts the system's certificate authorities.
#[derive(Clone, Default)]
pub struct Tls {
    ca: Option<Vec<u8>>,
    identity: Option<Identity>,
}

impl Tls {
    /// Trusts only the certificate authorities in this PEM file.
    ///
    /// # Errors
    /// The file cannot be read, or has no certificate.
    pub fn with_ca_file(self, path: impl AsRef<Path>) -> io::Result<Tls> {
        Ok(Tls { ca: Some(read_pem(path.as_ref(), "CERTIFICATE")?), ..self })
    }

    /// Logs in with the certificate and the private key in these PEM files.
    ///
    /// # Errors
    /// A file cannot be read, or has something else.
    pub fn with_identity_files(
        self,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> io::Result<Tls> {
        let certificate = read_pem(certificate.as_ref(), "CERTIFICATE")?;
        Ok(Tls {
            identity: Some(Identity::from_pem(certificate, read_pem(key.as_ref(), "PRIVATE KEY")?)),
            ..self
        })
    }

    /// The same as [`Tls::with_ca_file`], for PEM in memory. It is checked when the client connects.
    pub fn with_ca_pem(self, pem: impl Into<Vec<u8>>) -> Tls {
        Tls { ca: Some(pem.into()), ..self }
    }

    /// The same as [`Tls::with_identity_files`], for PEM in memory. It is checked when the client connects.
    pub fn with_identity_pem(self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Tls {
        Tls { identity: Some(Identity::from_pem(certificate, key)), ..self }
    }

    pub(crate) fn config(&self) -> ClientTlsConfig {
        let config = match &self.ca {
            Some(ca) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca)),
            None => ClientTlsConfig::new().with_native_roots(),
        };
        self.identity.iter().cloned().fold(config, ClientTlsConfig::identity)
    }
}

/// Never shows the private key.
impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

fn read_pem(path: &Path, label: &str) -> io::Result<Vec<u8>> {
    let read = fs::read(path).and_then(|bytes| {
        let pem = mq_types::pem::decode(&bytes)?;
        if !pem.contains(&format!("{label}-----")) {
            return Err(io::Error::other(format!("expected a {} in PEM", label.to_lowercase())));
        }
        Ok(pem.into_bytes())
    });
    read.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

/// What a client sends with each call to log in. Without [`Tls`], others can read it on its way.
#[derive(Clone)]
pub struct Credentials(Arc<dyn Fn() -> Result<String, String> + Send + Sync>);

impl Credentials {
    /// A user and its password.
    pub fn password(user: &str, password: &str) -> Credentials {
        let header = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")));
        Credentials(Arc::new(move || Ok(header.clone())))
    }

    /// A token of the brokers' OpenID Connect provider.
    pub fn token(token: String) -> Credentials {
        Credentials::token_from(move || token.clone())
    }

    /// Tokens that are renewed: `current` is asked before each call, and must not block for long. When a token expires,
    /// producers and consumers go on with the next one.
    pub fn token_from(current: impl Fn() -> String + Send + Sync + 'static) -> Credentials {
        Credentials::try_token_from(move || Ok::<_, Infallible>(current()))
    }

    /// The same as [`Credentials::token_from`], for a function that can fail. The request is then retried as if a broker had
    /// refused it for the moment.
    pub fn try_token_from<E: fmt::Display>(
        current: impl Fn() -> Result<String, E> + Send + Sync + 'static,
    ) -> Credentials {
        Credentials(Arc::new(move || match current() {
            Ok(token) => Ok(format!("Bearer {}", token.trim())),
            Err(error) => Err(error.to_string()),
        }))
    }

    /// The value of the metadata `authorization`, or why there is none.
    pub(crate) fn authorization(&self) -> Result<String, String> {
        (self.0)()
    }
}

/// Never shows the secret.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}
