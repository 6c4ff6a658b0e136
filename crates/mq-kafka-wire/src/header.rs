//! Whole requests and responses: a header, then the message.
//!
//! Frames that are read come without their length, which the caller needed to find their end. Frames that are written
//! begin with it.

use bytes::Bytes;

use crate::value::Value;
use crate::{Api, DecodeError, Frame, Message, Reader, Request, Writer, api_versions};

/// What ends a flexible header that has no tagged fields: their count.
const NO_TAGGED_FIELDS: &[u8] = &[0];

/// The start of every request. It is the same in all versions, so it can be read before the version is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// Which API is called.
    pub key: i16,
    /// The version of the request, which is that of its response too.
    pub version: i16,
    /// The client's number for the request, which the response repeats.
    pub correlation_id: i32,
    /// What the client calls itself; empty if it sent null.
    pub client_id: String,
}

impl RequestHeader {
    /// Takes the header from the front of `frame`, and leaves what [`read_request`] expects.
    pub fn read(frame: &mut Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(frame.clone(), 0, false, 0);
        let key = i16::from_be_bytes(reader.fixed()?);
        let version = i16::from_be_bytes(reader.fixed()?);
        let correlation_id = i32::from_be_bytes(reader.fixed()?);
        let mut client_id: Option<String> = None;
        client_id.read_from(&mut reader, true)?;
        *frame = reader.rest;
        Ok(Self { key, version, correlation_id, client_id: client_id.unwrap_or_default() })
    }
}

/// Reads what follows a [`RequestHeader`]. All its arrays together may have `elements_max` elements. Bytes after the
/// message are ignored, as Kafka ignores them. A version that the table lacks is an error.
pub fn read_request<R: Request>(version: i16, rest: Bytes, elements_max: usize) -> Result<R, DecodeError> {
    let mut reader = reader_for(&R::API, version, rest, elements_max)?;
    if reader.flexible {
        reader.tagged_fields(&[], &mut [])?;
    }
    R::read(&mut reader)
}

/// Writes a request.
#[must_use]
pub fn write_request<R: Request>(version: i16, correlation_id: i32, client_id: &str, request: &R) -> Frame {
    // The client id has a length of two bytes in flexible versions too.
    Writer::frame(version, false, |writer| {
        writer.put(&R::API.key.to_be_bytes());
        writer.put(&version.to_be_bytes());
        writer.put(&correlation_id.to_be_bytes());
        writer.string(client_id);
        if R::API.is_flexible(version) {
            writer.flexible = true;
            writer.put(NO_TAGGED_FIELDS);
        }
        request.write(writer);
    })
}

/// Reads the response to a request of `version`, and gives it after its correlation id. Its arrays are bounded by the
/// size of the frame alone.
///
/// A broker that lacks a version of ApiVersions answers in version 0, which has to be read as such.
pub fn read_response<R: Request>(version: i16, frame: Bytes) -> Result<(i32, R::Response), DecodeError> {
    let mut reader = reader_for(&R::API, version, frame, usize::MAX)?;
    let correlation_id = i32::from_be_bytes(reader.fixed()?);
    if response_header_is_flexible(&R::API, version) {
        reader.tagged_fields(&[], &mut [])?;
    }
    Ok((correlation_id, R::Response::read(&mut reader)?))
}

/// Writes the response to a request of `version`.
#[must_use]
pub fn write_response<R: Request>(version: i16, correlation_id: i32, response: &R::Response) -> Frame {
    Writer::frame(version, R::API.is_flexible(version), |writer| {
        writer.put(&correlation_id.to_be_bytes());
        if response_header_is_flexible(&R::API, version) {
            writer.put(NO_TAGGED_FIELDS);
        }
        response.write(writer);
    })
}

/// Writes a frame without a header, as the messages of SASL are after version 0 of its handshake.
#[must_use]
pub fn write_bare(message: &[u8]) -> Frame {
    Writer::frame(0, false, |writer| writer.put(message))
}

/// Never for ApiVersions: a client must find the error code in the answer of a broker that lacks the version.
fn response_header_is_flexible(api: &Api, version: i16) -> bool {
    api.is_flexible(version) && api.key != api_versions::KEY
}

fn reader_for(api: &Api, version: i16, bytes: Bytes, elements_max: usize) -> Result<Reader, DecodeError> {
    let reader = Reader::new(bytes, version, api.is_flexible(version), elements_max);
    if !api.versions.contains(&version) {
        return Err(
            reader.expected(format!("a version of {} in {:?}, not {version}", api.name, api.versions))
        );
    }
    Ok(reader)
}
