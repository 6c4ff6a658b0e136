//! Reads a PEM file, however it was saved or pasted. Parsers skip a block behind a byte order mark, behind spaces or on
//! the line of the block before, and a CA would then silently not be trusted.

use crate::directory::LoadError;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// More than this is not read of a file.
const FILE_BYTES_MAX: u64 = 1 << 20;
const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
/// The length of a line of Base64, by RFC 7468.
const LINE_BYTES: usize = 64;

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
    Ok(normalize(&bytes))
}

/// The blocks in a file, in the strict form of RFC 7468. Any encoding, line ends, indentation and empty lines are
/// accepted. A block without its end stays so, for the parser to refuse.
fn normalize(file: &[u8]) -> String {
    // PEM is ASCII outside of comments, so this leaves plain PEM of UTF-16, also in the middle of a file.
    let ascii = file.iter().filter(|byte| byte.is_ascii() && **byte != 0);
    let text = String::from_iter(ascii.copied().map(char::from));
    let (mut rest, mut pem) = (text.as_str(), String::new());
    while !rest.is_empty() {
        let Some((label, body)) = rest.trim_start().strip_prefix(BEGIN).and_then(|it| it.split_once(DASHES))
        else {
            // A comment. A block that begins in it, as behind a `#`, is meant to be left out.
            rest = rest.trim_start().split_once(['\r', '\n']).map_or("", |(_, next)| next);
            continue;
        };
        pem += &format!("{BEGIN}{label}{DASHES}\n");
        let end = format!("-----END {label}{DASHES}");
        let Some((body, next)) = body.split_once(&end) else { break };
        let body = String::from_iter(body.split_ascii_whitespace());
        for line in body.as_bytes().chunks(LINE_BYTES).map(String::from_utf8_lossy).chain([end.into()]) {
            pem.push_str(&line);
            pem.push('\n');
        }
        rest = next;
    }
    pem
}

#[cfg(test)]
mod tests {
    use super::normalize;
    use crate::{Issuer, read_authorities};

    #[test]
    fn each_certificate_of_joined_files_is_read_in_any_encoding() {
        let pem = || Issuer::generate().expect("a CA").key_pair().certificate.clone();
        let [first, second] = [pem(), pem()].map(|pem| format!("\u{feff}{}\r\n", pem.replace('\n', "\r\n")));
        let utf16 = Vec::from_iter(second.encode_utf16().flat_map(u16::to_le_bytes));
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, [first.as_bytes(), second.as_bytes(), &utf16].concat()).expect("it is written");
        assert_eq!(read_authorities(file.path()).map(|all| all.len()), Ok(3));
    }

    #[test]
    fn every_block_is_found_however_the_file_was_saved() {
        let block = format!("-----BEGIN A B-----\n{}\nQQ==\n-----END A B-----\n", "x".repeat(64));
        let utf16 = Vec::from_iter(format!("\u{feff}{block}").encode_utf16().flat_map(u16::to_le_bytes));
        let saved = [
            block.clone().into_bytes(),
            block.trim_end().into(),
            format!("\u{feff}{}", block.replace('\n', "\r\n")).into_bytes(),
            format!("  {}", block.replace('\n', " \n\n  ")).into_bytes(),
            block.replace('\n', "\r").into_bytes(),
            block.replace('\n', " ").into_bytes(),
            [&b"\n# M\xfcller\n"[..], block.as_bytes()].concat(),
            utf16,
        ];
        for first in &saved {
            for second in &saved {
                assert_eq!(normalize(&[first.as_slice(), second.as_slice()].concat()), block.repeat(2));
            }
        }
    }

    #[test]
    fn a_block_in_a_comment_is_left_out_and_one_without_its_end_is_not() {
        assert_eq!(normalize(b"# -----BEGIN A-----\nQQ==\n-----END A-----\n"), "");
        assert_eq!(normalize(b"-----BEGIN A-----\nQQ"), "-----BEGIN A-----\n");
    }
}
