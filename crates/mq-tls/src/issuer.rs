//! A certificate authority that makes the certificates of a cluster's brokers and clients. All keys are ECDSA P-256.

use crate::certificate::BrokerName;
use crate::directory::{CA_FILE, CERTIFICATE_FILE, KEY_FILE};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyUsagePurpose, SanType};
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};
use time::OffsetDateTime;

/// How long an authority is valid.
const CA_LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// Certificates are valid from so long before they are made, for machines whose clocks are behind.
const BACKDATING: Duration = Duration::from_secs(24 * 3600);

/// A certificate cannot be made.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct IssueError(#[from] rcgen::Error);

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

    /// An authority that was made earlier.
    ///
    /// # Errors
    /// The certificate or the key is malformed.
    pub fn load(own: KeyPair) -> Result<Issuer, IssueError> {
        let signer = rcgen::Issuer::from_ca_cert_pem(&own.certificate, rcgen::KeyPair::from_pem(&own.key)?)?;
        Ok(Issuer { own, signer })
    }

    /// The authority's own certificate and key.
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
        let files = [
            (CA_FILE, &self.own.certificate, 0o644),
            (KEY_FILE, &holder.key, key_mode),
            (CERTIFICATE_FILE, &holder.certificate, 0o644),
        ];
        for (name, text, mode) in files {
            let new = dir.join(format!("{name}.new"));
            let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            file.set_permissions(Permissions::from_mode(mode))?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(new, dir.join(name))?;
        }
        Ok(())
    }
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
