//! Tests of all tables at once, and of the reader and the writer. They are unit tests because random messages are made
//! from the tables, which are private.

mod encoding;
mod hostile;
mod oracle;
mod random;
mod round_trip;

use bytes::{Buf, Bytes};

use crate::{DecodeError, Frame, Request, RequestHeader, read_request};

pub(crate) use random::{Random, Source};

/// A frame as the other side passes it in.
fn without_length(mut frame: Frame) -> Bytes {
    assert_eq!(frame.get_u32() as usize, frame.remaining());
    frame.copy_to_bytes(frame.remaining())
}

/// Reads a request as a broker does.
fn receive<R: Request>(mut frame: Bytes) -> Result<R, DecodeError> {
    let header = RequestHeader::read(&mut frame)?;
    assert_eq!(header.key, R::API.key);
    read_request(header.version, frame, usize::MAX)
}
