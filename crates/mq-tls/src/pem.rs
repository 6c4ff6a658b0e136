//! Reads a PEM file, however an editor has saved it.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// More than this is not read of a file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The ASCII in a file. PEM has nothing else outside of comments, so what remains of UTF-16, or of files that were
/// joined with their byte order marks, is plain PEM. The parser would skip a certificate behind such a mark.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    bytes.retain(|byte| byte.is_ascii() && *byte != 0);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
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
}
