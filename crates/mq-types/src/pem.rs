//! Reads a PEM file, however it was saved or pasted. Parsers skip a block behind a byte order mark, behind spaces or on
//! the line of the block before, and a CA would then silently not be trusted.

use crate::text::{self, BOM, TextError};

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
/// The length of a line of Base64, by RFC 7468.
const LINE_BYTES: usize = 64;

/// The blocks in a file, in the strict form of RFC 7468. Any indentation and empty lines are accepted. A block without its
/// end stays so, for the parser to refuse.
///
/// # Errors
/// The bytes are no text.
pub fn decode(file: &[u8]) -> Result<String, TextError> {
    let text = text::decode(file)?.replace(BOM, "");
    // UTF-8 that was appended to UTF-16 decodes to other valid characters, and its blocks would pass for a comment.
    if file.windows(BEGIN.len()).any(|bytes| bytes == BEGIN.as_bytes()) && str::from_utf8(file).is_err() {
        return Err(TextError::Mixed);
    }

    let mut rest = text.as_str();
    let mut pem = String::new();
    while !rest.is_empty() {
        let Some((label, body)) = rest.trim_start().strip_prefix(BEGIN).and_then(|it| it.split_once(DASHES))
        else {
            // A block that begins in a comment, as behind a `#`, is meant to be left out.
            rest = rest.trim_start().split_once('\n').map_or("", |(_, next)| next);
            continue;
        };
        pem += &format!("{BEGIN}{label}{DASHES}\n");
        let end = format!("-----END {label}{DASHES}");
        let Some((body, next)) = body.split_once(&end) else { break };
        let body = String::from_iter(body.split_whitespace());
        for line in body.as_bytes().chunks(LINE_BYTES).map(String::from_utf8_lossy).chain([end.into()]) {
            pem.push_str(&line);
            pem.push('\n');
        }
        rest = next;
    }
    Ok(pem)
}
