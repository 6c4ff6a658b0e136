//! Reads text as editors, shells and spreadsheets save it. `encoding_rs` decodes it: as UTF-8, unless a byte order mark
//! (BOM) says UTF-16. Every line end becomes `\n`.

use encoding_rs::{DecoderResult, UTF_8};

pub(crate) const BOM: char = '\u{feff}';

/// Why bytes are not the text that was expected. No variant quotes the text, which may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The bytes are in an older encoding, are binary, or end inside a character.
    #[error("it is not {encoding} text: line {line} is binary or has another encoding; save it as UTF-8")]
    Malformed {
        /// The encoding that the BOM names, or UTF-8.
        encoding: &'static str,
        /// The number of the line, from 1.
        line: u64,
    },
    /// Text has no NUL.
    #[error(
        "line {line} has a NUL, so it is binary, UTF-32, or UTF-16 without a byte order mark; save it as UTF-8"
    )]
    Nul {
        /// The number of the line, from 1.
        line: u64,
    },
    /// Files of two encodings were joined.
    #[error("it begins in UTF-16 and continues in UTF-8; save all its parts as UTF-8")]
    Mixed,
    /// A password or token is missing, or something else stands beside it.
    #[error("it must have exactly one line, but has {count}")]
    NotOneLine {
        /// The lines that are not blank.
        count: usize,
    },
}

/// Decodes a text that arrives in pieces, which may end inside a character.
pub struct Decoder {
    characters: encoding_rs::Decoder,
    previous: Option<char>,
    line: u64,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder { characters: UTF_8.new_decoder(), previous: None, line: 1 }
    }
}

impl Decoder {
    /// Appends the complete characters of the next piece to `text`. No piece may follow the last one.
    ///
    /// # Errors
    /// The bytes are no text. `text` has everything before the fault.
    pub fn push(&mut self, piece: &[u8], is_last: bool, text: &mut String) -> Result<(), TextError> {
        let bytes_max = self.characters.max_utf8_buffer_length_without_replacement(piece.len());
        let mut decoded =
            String::with_capacity(bytes_max.expect("a piece is far smaller than the address space"));
        let (result, _) = self.characters.decode_to_string_without_replacement(piece, &mut decoded, is_last);

        for character in decoded.chars() {
            match (self.previous.replace(character), character) {
                (_, '\0') => return Err(TextError::Nul { line: self.line }),
                // Files that were joined with `cat` have a BOM at the start of a later line.
                (None | Some('\r' | '\n' | BOM), BOM) | (Some('\r'), '\n') => {}
                (_, '\r' | '\n') => {
                    text.push('\n');
                    self.line += 1;
                }
                _ => text.push(character),
            }
        }

        match result {
            DecoderResult::InputEmpty => Ok(()),
            DecoderResult::Malformed(..) => {
                Err(TextError::Malformed { encoding: self.characters.encoding().name(), line: self.line })
            }
            DecoderResult::OutputFull => unreachable!("the buffer has the size of the worst case"),
        }
    }
}

/// Decodes a whole file.
///
/// # Errors
/// The bytes are no text.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let mut text = String::new();
    Decoder::default().push(bytes, true, &mut text)?;
    Ok(text)
}

/// Decodes a file with a password or a token. Blank lines are ignored; spaces in the one line are kept.
///
/// # Errors
/// The bytes are no text, or have no line or several.
pub fn decode_line(bytes: &[u8]) -> Result<String, TextError> {
    let text = decode(bytes)?;
    match Vec::from_iter(text.lines().filter(|line| !line.trim().is_empty())).as_slice() {
        [line] => Ok((*line).to_owned()),
        lines => Err(TextError::NotOneLine { count: lines.len() }),
    }
}

impl From<TextError> for std::io::Error {
    fn from(error: TextError) -> std::io::Error {
        std::io::Error::new(std::io::ErrorKind::InvalidData, error)
    }
}
