//! A certificate authority that makes the certificates of a cluster's brokers and clients. All keys are ECDSA P-256.

use crate::certificate::BrokerName;
use crate::directory::{CA_FILE, CERTIFICATE_FILE, KEY_FILE};
use crate::pem;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyUsagePurpose, SanType};
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};
use time::OffsetDateTime;
use x509_parser::prelude::{FromDer, X509Certificate};

/// How long an authority is valid.
const CA_LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// Certificates are valid from so long before they are made, for machines whose clocks are behind.
const BACKDATING: Duration = Duration::from_secs(24 * 3600);

/// A certificate cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// A certificate, a key or a name is malformed.
    #[error(transparent)]
    Malformed(#[from] rcgen::Error),
    /// Nobody would accept the certificates that this key signs.
    #[error("the private key belongs to none of the CA certificates")]
    KeyMismatch,
}

/// A certificate with its private key, both in PEM.
pub struct KeyPair {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

/// Whom a certificate is for.
#[derive(Clone, Copy, Debug)]
pub enum Holder<'name> {
    /// A broker, as a server for clients and as a peer.
    Broker {
        /// The broker's cluster and id.
        name: &'name BrokerName,
        /// The names and IP addresses under which clients reach the broker.
        hosts: &'name [String],
    },
    /// A client that logs in as the user of this name.
    User(&'name str),
}

/// A certificate authority.
pub struct Issuer {
    own: KeyPair,
    signing_certificate: String,
    signer: rcgen::Issuer<'static, rcgen::KeyPair>,
}

impl Issuer {
    /// Makes a new authority.
    ///
    /// # Errors
    /// The system gives no random numbers.
    pub fn generate() -> Result<Issuer, IssueError> {
        let key = new_key()?;
        // Clients that trust several clusters tell their authorities apart by name.
        let tag: String = key.public_key_raw()[1..5].iter().map(|byte| format!("{byte:02x}")).collect();
        let mut params = params(&format!("mq CA {tag}"), &[], SystemTime::now() + CA_LIFE)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Issuer::load(KeyPair { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    /// An authority that was made earlier. `own.certificate` may list further authorities, as it does during a rotation;
    /// holders trust them all.
    ///
    /// # Errors
    /// The key is malformed, or belongs to none of the certificates.
    pub fn load(own: KeyPair) -> Result<Issuer, IssueError> {
        let key = rcgen::KeyPair::from_pem(&own.key)?;
        let mut certificates = own.certificate.split_inclusive("-----END CERTIFICATE-----\n");
        let signing_certificate =
            certificates.find(|text| has_key(text, &key)).ok_or(IssueError::KeyMismatch)?.to_owned();

        let signer = rcgen::Issuer::from_ca_cert_pem(&signing_certificate, key)?;
        Ok(Issuer { own, signing_certificate, signer })
    }

    /// The certificate that belongs to the authority's key, in PEM.
    pub fn signing_certificate(&self) -> &str {
        &self.signing_certificate
    }

    /// The certificates of all trusted authorities, and this one's key.
    pub fn key_pair(&self) -> &KeyPair {
        &self.own
    }

    /// Makes a certificate with a new key.
    ///
    /// # Errors
    /// A host name is not ASCII.
    pub fn issue(&self, holder: Holder<'_>, expires_at: SystemTime) -> Result<KeyPair, IssueError> {
        let params = match holder {
            Holder::User(name) => {
                let mut params = params(name, &[], expires_at)?;
                params.extended_key_usages = vec![ClientAuth];
                params
            }
            Holder::Broker { name, hosts } => {
                let mut params = params(&format!("mq broker {}", name.id), hosts, expires_at)?;
                params.subject_alt_names.push(SanType::URI(name.uri().try_into()?));
                params.extended_key_usages = vec![ServerAuth, ClientAuth];
                params
            }
        };
        let key = new_key()?;
        Ok(KeyPair { certificate: params.signed_by(&key, &self.signer)?.pem(), key: key.serialize_pem() })
    }

    /// Fills the directory of a holder: its certificate, its key with the file mode `key_mode`, and this authority's
    /// certificate. Each file is replaced at once, so a broker may be using the directory.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write_directory(&self, dir: &Path, holder: &KeyPair, key_mode: u32) -> io::Result<()> {
        fs::create_dir_all(dir)?;
        replace_file(&dir.join(CA_FILE), &self.own.certificate, 0o644)?;
        replace_file(&dir.join(KEY_FILE), &holder.key, key_mode)?;
        replace_file(&dir.join(CERTIFICATE_FILE), &holder.certificate, 0o644)
    }
}

/// Creates or replaces a file atomically, with the file mode `mode`.
///
/// # Errors
/// The file cannot be written.
pub fn replace_file(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let new = path.with_added_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)
}

fn has_key(certificate: &str, key: &rcgen::KeyPair) -> bool {
    let Ok(certificates) = pem::certificates(certificate) else { return false };
    let Ok((_, parsed)) = X509Certificate::from_der(&certificates[0]) else { return false };
    *parsed.public_key().subject_public_key.data == *key.public_key_raw()
}

fn params(name: &str, hosts: &[String], expires_at: SystemTime) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = OffsetDateTime::from(SystemTime::now().min(expires_at) - BACKDATING);
    params.not_after = OffsetDateTime::from(expires_at);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// With the library's default, P-384, the signature in each handshake would cost a broker far more.
fn new_key() -> Result<rcgen::KeyPair, rcgen::Error> {
    rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}
