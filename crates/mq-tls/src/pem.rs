//! Reads the certificates and private keys in PEM files.

use crate::directory::LoadError;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// More than this is not read of a file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The certificates in a file, in strict PEM.
///
/// # Errors
/// The file cannot be read, or has no certificate or a damaged one.
pub fn read_certificates_pem(path: &Path) -> Result<String, LoadError> {
    let failed = |problem: String| LoadError { path: path.to_owned(), problem };
    let pem = read(path).map_err(|error| failed(error.to_string()))?;
    certificates(&pem).map_err(|problem| failed(problem.to_owned()))?;
    Ok(pem)
}

/// The private key in a file, in strict PEM.
///
/// # Errors
/// The file cannot be read, or has no key that can be used without a passphrase.
pub fn read_key_pem(path: &Path) -> Result<String, LoadError> {
    let failed = |problem: String| LoadError { path: path.to_owned(), problem };
    let pem = read(path).map_err(|error| failed(error.to_string()))?;
    key(&pem).map_err(|problem| failed(problem.to_owned()))?;
    Ok(pem)
}

pub(crate) fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let all: Option<Vec<_>> = CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::ok).collect();
    all.filter(|all| !all.is_empty())
        .ok_or("expected certificates in PEM, each from -----BEGIN CERTIFICATE----- to its END line")
}

pub(crate) fn key(pem: &str) -> Result<PrivateKeyDer<'static>, &'static str> {
    // The parser's own error may quote the file.
    PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map_err(|_| "expected a private key in PEM, without a passphrase")
}

pub(crate) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    mq_types::pem::decode(&bytes)
        .map_err(|error| io::Error::other(format!("expected a file in PEM, but {error}")))
}

#[cfg(test)]
mod tests {
    use crate::{Issuer, read_authorities};

    #[test]
    fn each_certificate_of_joined_files_is_read_in_either_encoding() {
        let pem = || Issuer::generate().expect("a CA").key_pair().certificate.clone();
        let joined = [pem(), pem()].map(|pem| format!("\u{feff}{}\r\n", pem.replace('\n', "\r\n"))).concat();
        let utf16 = Vec::from_iter(joined.encode_utf16().flat_map(u16::to_le_bytes));
        let file = tempfile::NamedTempFile::new().expect("a file");
        for bytes in [joined.into_bytes(), utf16] {
            std::fs::write(&file, bytes).expect("it is written");
            assert_eq!(read_authorities(file.path()).map(|all| all.len()), Ok(2));
        }
    }

    #[test]
    fn a_file_in_der_is_refused_with_the_expected_format() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, b"\x30\x82\x01\x00").expect("it is written");
        let problem = read_authorities(file.path()).expect_err("DER is not supported").problem;
        assert!(problem.starts_with("expected a file in PEM"), "{problem}");
    }
}
