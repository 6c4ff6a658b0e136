//! Decodes text as editors, shells and spreadsheets save it: UTF-8 or UTF-16, with or without a byte order mark (BOM),
//! and with any line ends. The result is UTF-8 with `\n`.

const BOM: char = '\u{feff}';

/// Why bytes are not the text that was expected. No variant quotes the text, which may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The bytes are in an older encoding, or are binary.
    #[error("it is not UTF-8 text: line {line} has another encoding, such as Windows-1252; save it as UTF-8")]
    NotUtf8 {
        /// The number of the line, from 1.
        line: u64,
    },
    /// The bytes begin like UTF-16, but half of a character is missing.
    #[error("it begins like UTF-16, but line {line} has half a character; save it as UTF-8")]
    NotUtf16 {
        /// The number of the line, from 1.
        line: u64,
    },
    /// Text has no NUL.
    #[error("line {line} has a NUL, so it is binary, UTF-32, or a mix of UTF-8 and UTF-16; save it as UTF-8")]
    Nul {
        /// The number of the line, from 1.
        line: u64,
    },
    /// A password or token is missing, or something else stands beside it.
    #[error("it must have exactly one line, but has {count}")]
    NotOneLine {
        /// The lines that are not blank.
        count: usize,
    },
}

/// How characters are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8, and so ASCII.
    Utf8,
    /// UTF-16 with the low byte first, as PowerShell's `>` and Excel's "Unicode Text" write it.
    Utf16Le,
    /// UTF-16 with the high byte first.
    Utf16Be,
}

impl Encoding {
    /// The encoding of a text that begins with these bytes. UTF-16 shows by its BOM, or by the zero byte of a first
    /// character below U+0100.
    pub fn of(start: &[u8]) -> Encoding {
        match start {
            [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => Encoding::Utf16Le,
            [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => Encoding::Utf16Be,
            _ => Encoding::Utf8,
        }
    }
}

/// Decodes a text that arrives in pieces, which may end inside a character.
#[derive(Debug, Default)]
pub struct Decoder {
    /// `None` until two bytes have arrived.
    encoding: Option<Encoding>,
    /// The bytes of a character that is not complete yet.
    pending: Vec<u8>,
    previous: Option<char>,
    ended_lines: u64,
}

impl Decoder {
    /// Appends the complete characters of the next piece to `text`.
    ///
    /// # Errors
    /// The bytes are no text. `text` has everything before the fault.
    pub fn push(&mut self, piece: &[u8], text: &mut String) -> Result<(), TextError> {
        self.pending.extend_from_slice(piece);
        if self.encoding.is_none() && self.pending.len() < 2 {
            return Ok(());
        }
        self.decode_pending(text)
    }

    /// Ends the text.
    ///
    /// # Errors
    /// The text ends inside a character.
    pub fn finish(&mut self, text: &mut String) -> Result<(), TextError> {
        self.decode_pending(text)?;
        if self.pending.is_empty() { Ok(()) } else { Err(self.invalid()) }
    }

    fn decode_pending(&mut self, text: &mut String) -> Result<(), TextError> {
        let bytes = std::mem::take(&mut self.pending);
        let used_bytes = match *self.encoding.get_or_insert(Encoding::of(&bytes)) {
            Encoding::Utf8 => self.decode_utf8(&bytes, text)?,
            Encoding::Utf16Le => self.decode_utf16(&bytes, u16::from_le_bytes, text)?,
            Encoding::Utf16Be => self.decode_utf16(&bytes, u16::from_be_bytes, text)?,
        };
        self.pending = bytes[used_bytes..].to_vec();
        Ok(())
    }

    fn decode_utf8(&mut self, bytes: &[u8], text: &mut String) -> Result<usize, TextError> {
        let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        valid.chars().try_for_each(|character| self.append(character, text))?;
        match str::from_utf8(&bytes[valid.len()..]) {
            Err(error) if error.error_len().is_some() => Err(self.invalid()),
            _ => Ok(valid.len()),
        }
    }

    fn decode_utf16(
        &mut self,
        bytes: &[u8],
        unit: fn([u8; 2]) -> u16,
        text: &mut String,
    ) -> Result<usize, TextError> {
        let (pairs, _) = bytes.as_chunks::<2>();
        let ends_in_high_surrogate = pairs.last().is_some_and(|last| (0xd800..0xdc00).contains(&unit(*last)));
        let complete = &pairs[..pairs.len() - usize::from(ends_in_high_surrogate)];
        for character in char::decode_utf16(complete.iter().copied().map(unit)) {
            let character = character.map_err(|_| self.invalid())?;
            self.append(character, text)?;
        }
        Ok(2 * complete.len())
    }

    fn append(&mut self, character: char, text: &mut String) -> Result<(), TextError> {
        match (self.previous, character) {
            (_, '\0') => return Err(TextError::Nul { line: self.ended_lines + 1 }),
            // Files that were joined with `cat` have a BOM at the start of a later line.
            (None | Some('\r' | '\n' | BOM), BOM) | (Some('\r'), '\n') => {}
            (_, '\r' | '\n') => {
                text.push('\n');
                self.ended_lines += 1;
            }
            _ => text.push(character),
        }
        self.previous = Some(character);
        Ok(())
    }

    fn invalid(&self) -> TextError {
        let line = self.ended_lines + 1;
        match self.encoding {
            Some(Encoding::Utf16Le | Encoding::Utf16Be) => TextError::NotUtf16 { line },
            Some(Encoding::Utf8) | None => TextError::NotUtf8 { line },
        }
    }
}

/// Decodes a whole file.
///
/// # Errors
/// The bytes are no text.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let (mut decoder, mut text) = (Decoder::default(), String::new());
    decoder.push(bytes, &mut text)?;
    decoder.finish(&mut text)?;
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
