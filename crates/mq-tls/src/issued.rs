//! The certificate in a holder's directory, with everything that its replacement must keep.

use crate::certificate::Certificate;
use crate::directory::{CERTIFICATE_FILE, LoadError};
use crate::pem;
use std::net::IpAddr;
use std::path::Path;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// A certificate that was issued earlier.
pub struct Issued {
    /// The holder's names, and the expiry.
    pub certificate: Certificate,
    /// The host names and IP addresses that the certificate covers.
    pub hosts: Vec<String>,
    /// The name of the signing authority, in DER.
    issuer: Vec<u8>,
}

impl Issued {
    /// Reads the certificate in a holder's directory. Returns `None` if there is no such file.
    ///
    /// # Errors
    /// The file is unreadable or malformed.
    pub fn read(dir: &Path) -> Result<Option<Issued>, LoadError> {
        let path = dir.join(CERTIFICATE_FILE);
        if !path.exists() {
            return Ok(None);
        }
        let issued = Issued::parse(&pem::read_certificates_pem(&path)?);
        issued.map(Some).ok_or_else(|| LoadError { path, problem: "the certificate is malformed".to_owned() })
    }

    fn parse(text: &str) -> Option<Issued> {
        let chain = pem::certificates(text).ok()?;
        let (_, parsed) = X509Certificate::from_der(&chain[0]).ok()?;
        let names = parsed.subject_alternative_name().ok()?;
        let hosts = names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect();
        Some(Issued {
            certificate: Certificate::parse(&chain[0])?,
            hosts,
            issuer: parsed.issuer().as_raw().to_vec(),
        })
    }

    /// Whether the certificate names this authority, given in PEM, as its issuer. The signature is not verified.
    pub fn names_issuer(&self, authority: &str) -> bool {
        let Ok(authorities) = pem::certificates(authority) else { return false };
        X509Certificate::from_der(&authorities[0])
            .is_ok_and(|(_, parsed)| parsed.subject().as_raw() == self.issuer)
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(host) => Some(host.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let version_4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let version_6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
            Some(version_4.or(version_6).ok()?.to_string())
        }
        _ => None,
    }
}
