//! ZMTP's frames: flags, a size of one or eight bytes, and a body. A message is one or more frames; a command is one,
//! which begins with its name.

use bytes::{Buf, BufMut, Bytes, BytesMut};

const MORE: u8 = 1;
const LONG: u8 = 2;
const COMMAND: u8 = 4;
/// The most frames of one message.
pub const FRAMES_MAX_COUNT: usize = 1_024;
/// The largest command, and the largest message of a socket that only receives.
pub const COMMAND_BYTES_MAX: usize = 65 << 10;
/// The largest frame that is skipped. A larger size is taken for garbage, behind which no message would be found.
const SKIPPED_BYTES_MAX: u64 = 4 << 30;

/// What a peer sends after its greeting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// The frames of a message.
    Message(Vec<Bytes>),
    /// The name of a command, and its data.
    Command(Bytes, Bytes),
}

/// Why bytes are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadFrame {
    /// The peer does not speak ZMTP.
    #[error("a frame has unknown flags, or a command has no name")]
    Malformed,
    /// A message or a command exceeds this size.
    #[error("a message has more than {0} bytes")]
    TooLarge(usize),
    /// See [`FRAMES_MAX_COUNT`].
    #[error("a message has more than {FRAMES_MAX_COUNT} frames")]
    TooManyFrames,
}

/// Puts messages together from the bytes that have arrived. It allocates nothing for what a size claims.
#[derive(Debug, Default)]
pub struct Decoder {
    /// The frames of the message that is not complete yet.
    frames: Vec<Bytes>,
    size_bytes: usize,
    /// Whether further frames belong to a message that is skipped, and how much of its current frame has yet to arrive.
    is_skipping: bool,
    skipped_bytes: u64,
}

impl Decoder {
    /// The size of the frames that wait for the rest of their message.
    pub fn held_bytes(&self) -> usize {
        self.size_bytes
    }

    /// After an error of [`Decoder::decode`], discards the message that exceeds a limit, so that decoding continues behind
    /// it. Returns false if the error has another cause.
    pub fn skip_message(&mut self, input: &[u8]) -> bool {
        let can_skip = match input.split_first() {
            Some((flags, mut rest)) if flags & !(LONG | MORE) == 0 => {
                flags & LONG == 0 || !rest.try_get_u64().is_ok_and(|size| size > SKIPPED_BYTES_MAX)
            }
            _ => false,
        };
        if can_skip {
            *self = Decoder { is_skipping: true, ..Decoder::default() };
        }
        can_skip
    }

    /// Takes the next message or command out of `input`; `None`: more must arrive. A command may come within a message.
    ///
    /// # Errors
    /// Nothing more can be decoded, unless [`Decoder::skip_message`] succeeds.
    pub fn decode(
        &mut self,
        input: &mut BytesMut,
        message_bytes_max: usize,
    ) -> Result<Option<Traffic>, BadFrame> {
        loop {
            let arrived_bytes = self.skipped_bytes.min(input.len() as u64);
            input.advance(arrived_bytes as usize);
            self.skipped_bytes -= arrived_bytes;

            let mut rest = &input[..];
            let Ok(flags) = rest.try_get_u8() else { return Ok(None) };
            let (held_bytes, bytes_max) = match flags & !LONG {
                COMMAND => (0, COMMAND_BYTES_MAX),
                0 | MORE if self.is_skipping => (0, usize::try_from(SKIPPED_BYTES_MAX).unwrap_or(usize::MAX)),
                0 | MORE if self.frames.len() == FRAMES_MAX_COUNT => return Err(BadFrame::TooManyFrames),
                0 | MORE => (self.size_bytes, message_bytes_max),
                _ => return Err(BadFrame::Malformed),
            };
            let Ok(size_bytes) = rest.try_get_uint(if flags & LONG == 0 { 1 } else { 8 }) else {
                return Ok(None);
            };
            if size_bytes.saturating_add(held_bytes as u64) > bytes_max as u64 {
                return Err(BadFrame::TooLarge(bytes_max));
            }
            if self.is_skipping && flags & COMMAND == 0 {
                input.advance(input.len() - rest.len());
                self.is_skipping = flags & MORE != 0;
                self.skipped_bytes = size_bytes;
                continue;
            }
            if rest.len() < size_bytes as usize {
                return Ok(None);
            }
            input.advance(input.len() - rest.len());
            let mut body = input.split_to(size_bytes as usize).freeze();
            if flags & COMMAND != 0 {
                return Ok(Some(Traffic::Command(
                    take_sized(&mut body, 1).ok_or(BadFrame::Malformed)?,
                    body,
                )));
            }
            if flags & MORE == 0 {
                self.frames.push(body);
                return Ok(Some(Traffic::Message(std::mem::take(self).frames)));
            }
            self.size_bytes += body.len();
            // Copied, or small frames between large commands would each keep a whole buffer.
            self.frames.push(Bytes::copy_from_slice(&body));
        }
    }
}

/// Takes a field whose size stands before it, in so many bytes.
pub fn take_sized(data: &mut Bytes, width_bytes: usize) -> Option<Bytes> {
    let size_bytes = data.try_get_uint(width_bytes).ok().filter(|size| *size <= data.len() as u64)?;
    Some(data.split_to(size_bytes as usize))
}

/// The value of a property in the data of READY or INITIATE.
pub fn property(mut data: Bytes, name: &str) -> Option<Bytes> {
    let mut all = std::iter::from_fn(|| take_sized(&mut data, 1).zip(take_sized(&mut data, 4)));
    all.find(|(own, _)| own.eq_ignore_ascii_case(name.as_bytes())).map(|(_, value)| value)
}

fn put_head(output: &mut BytesMut, flags: u8, size_bytes: usize) {
    match u8::try_from(size_bytes) {
        Ok(size_bytes) => output.put_slice(&[flags, size_bytes]),
        Err(_) => {
            output.put_u8(flags | LONG);
            output.put_u64(size_bytes as u64);
        }
    }
}

/// Writes a message.
pub fn put_message<'a>(output: &mut BytesMut, frames: impl IntoIterator<Item = &'a [u8]>) {
    let mut frames = frames.into_iter().peekable();
    while let Some(frame) = frames.next() {
        put_head(output, if frames.peek().is_some() { MORE } else { 0 }, frame.len());
        output.put_slice(frame);
    }
}

/// Writes a command, whose name has at most 255 bytes.
pub fn put_command(output: &mut BytesMut, name: &[u8], data: &[u8]) {
    put_head(output, COMMAND, 1 + name.len() + data.len());
    output.put_u8(name.len() as u8);
    output.put_slice(name);
    output.put_slice(data);
}
