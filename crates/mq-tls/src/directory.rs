//! A directory of certificates, and the TLS settings that are made of it.
//!
//! The files have the names that they have in a TLS secret of Kubernetes.

use crate::advice::explain;
use crate::certificate::{BrokerName, Certificate};
use crate::pem;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The holder's certificate, followed by those of intermediate authorities, in PEM.
pub const CERTIFICATE_FILE: &str = "tls.crt";
/// The holder's private key, in PEM.
pub const KEY_FILE: &str = "tls.key";
/// The authorities whose certificates the holder accepts, in PEM.
pub const CA_FILE: &str = "ca.crt";

/// A file of certificates cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {problem}", .path.display())]
pub struct LoadError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    pub problem: String,
}

/// The PEM in a directory's files.
#[derive(PartialEq, Eq)]
pub(crate) struct Directory {
    path: PathBuf,
    certificate: String,
    key: String,
    /// `None`: there is no such file.
    ca: Option<String>,
}

impl Directory {
    pub(crate) fn read(path: &Path) -> Result<Directory, LoadError> {
        let read = |name: &str| pem::read(&path.join(name));
        let failed = |name, error: io::Error| LoadError {
            path: path.join(name),
            problem: format!("it cannot be read: {error}; `mqctl generate certs` makes such a directory"),
        };
        let ca = match read(CA_FILE) {
            Err(error) if io::Error::kind(&error) == io::ErrorKind::NotFound => None,
            read => Some(read.map_err(|error| failed(CA_FILE, error))?),
        };
        Ok(Directory {
            path: path.to_owned(),
            certificate: read(CERTIFICATE_FILE).map_err(|error| failed(CERTIFICATE_FILE, error))?,
            key: read(KEY_FILE).map_err(|error| failed(KEY_FILE, error))?,
            ca,
        })
    }

    /// The settings of a port for clients, who may show a certificate if the directory has an authority.
    pub(crate) fn for_clients(&self, protocols: &[&[u8]]) -> Result<Arc<ServerConfig>, LoadError> {
        let verifier = match self.ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(_) => WebPkiClientVerifier::builder_with_provider(self.roots()?, provider())
                .allow_unauthenticated()
                .build()
                .map_err(|error| self.error(CA_FILE, error))?,
        };
        self.server(verifier, protocols)
    }

    /// The name in the certificate, which must be that of the broker with this id.
    pub(crate) fn broker_name(&self, id: u32) -> Result<BrokerName, LoadError> {
        let name = Certificate::parse(&self.chain()?[0]).and_then(|own| own.broker());
        name.filter(|name| name.id == id).ok_or_else(|| {
            let uri = BrokerName { cluster: "CLUSTER".to_owned(), id }.uri();
            let problem = format!(
                "it is not for broker {id}: it needs the alternative name URI:{uri}; `mqctl generate certs DIR \
                 --brokers {id}=HOST` makes one"
            );
            self.error(CERTIFICATE_FILE, problem)
        })
    }

    /// The settings of the peer port, and those for connecting to peers. Both sides show a certificate.
    pub(crate) fn for_peers(&self) -> Result<(Arc<ServerConfig>, Arc<ClientConfig>), LoadError> {
        let (chain, roots) = (self.chain()?, self.roots()?);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let verifier = verifier.map_err(|error| self.error(CA_FILE, error))?;
        verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()).map_err(|error| {
            let why = explain(&error);
            self.error(CERTIFICATE_FILE, format!("a broker with this {CA_FILE} would refuse it: {why}"))
        })?;
        let algorithms = provider().signature_verification_algorithms;
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("ring supports TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(PeerVerifier { roots, algorithms }))
            .with_client_auth_cert(chain, self.key()?)
            .map_err(|error| self.key_error(&error))?;
        client.resumption = Resumption::disabled();
        Ok((self.server(verifier, &[])?, Arc::new(client)))
    }

    pub(crate) fn has_same_ca(&self, other: &Directory) -> bool {
        self.ca == other.ca
    }

    /// Whether a client that calls this host name or IP address finds it in the certificate.
    pub(crate) fn is_for_host(&self, host: &str) -> bool {
        let (Ok(chain), Ok(name)) = (self.chain(), ServerName::try_from(host)) else { return false };
        ParsedCertificate::try_from(&chain[0]).is_ok_and(|own| verify_server_name(&own, &name).is_ok())
    }

    /// When each file stops working: the chain with its first certificate that expires, the authorities with the last.
    pub(crate) fn expiries(&self) -> Vec<(PathBuf, i64)> {
        let times = |pem: &str| {
            let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).flatten();
            Vec::from_iter(certificates.filter_map(|der| Some(Certificate::parse(&der)?.expires_at_ms)))
        };
        let own = times(&self.certificate).into_iter().min().map(|at| (self.path.join(CERTIFICATE_FILE), at));
        let ca = self.ca.iter().flat_map(|pem| times(pem)).max().map(|at| (self.path.join(CA_FILE), at));
        own.into_iter().chain(ca).collect()
    }

    fn server(
        &self,
        verifier: Arc<dyn ClientCertVerifier>,
        protocols: &[&[u8]],
    ) -> Result<Arc<ServerConfig>, LoadError> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain()?, self.key()?)
            .map_err(|error| self.key_error(&error))?;
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        // A resumed session would skip the check of the client's certificate.
        (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
        Ok(Arc::new(config))
    }

    pub(crate) fn chain(&self) -> Result<Vec<CertificateDer<'static>>, LoadError> {
        self.certificates(CERTIFICATE_FILE, &self.certificate)
    }

    fn roots(&self) -> Result<Arc<RootCertStore>, LoadError> {
        let missing = || self.error(CA_FILE, "it is missing; brokers need it to recognise each other");
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates(CA_FILE, self.ca.as_ref().ok_or_else(missing)?)? {
            roots.add(certificate).map_err(|error| self.error(CA_FILE, error))?;
        }
        Ok(Arc::new(roots))
    }

    fn certificates(&self, name: &str, pem: &str) -> Result<Vec<CertificateDer<'static>>, LoadError> {
        pem::certificates(pem).map_err(|problem| self.error(name, problem))
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, LoadError> {
        pem::key(&self.key).map_err(|problem| self.error(KEY_FILE, problem))
    }

    pub(crate) fn key_error(&self, error: &rustls::Error) -> LoadError {
        self.error(KEY_FILE, format!("it cannot be used with {CERTIFICATE_FILE}: {}", explain(error)))
    }

    fn error(&self, name: &str, problem: impl Display) -> LoadError {
        LoadError { path: self.path.join(name), problem: problem.to_string() }
    }
}

/// The broker whose certificate a directory has; `None`: it has none, or that of a client.
pub fn broker_in(dir: &Path) -> Option<BrokerName> {
    let pem = pem::read(&dir.join(CERTIFICATE_FILE)).ok()?;
    Certificate::parse(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)?.broker()
}

/// The cryptography of a broker's ports, and of its connections to peers.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the alternative takes minutes to compile"
)]
pub fn provider() -> Arc<CryptoProvider> {
    use rustls::crypto::ring::{default_provider, kx_group};
    // Without P-384: the client's order decides, many clients put it first, and it costs a broker over a millisecond.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1];
    Arc::new(CryptoProvider { kx_groups, ..default_provider() })
}

/// Verifies a peer's certificate, but not its host name. A peer is known by the [`BrokerName`] in its certificate,
/// which the handshake between brokers compares with the id that the peer claims.
#[derive(Debug)]
struct PeerVerifier {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
