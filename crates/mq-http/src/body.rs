//! Reads the body of a request within the budget for requests, and measures JSON before it is decoded.

use crate::Request;
use crate::refusal::Refusal;
use bytes::{Bytes, BytesMut};
use flate2::bufread::GzDecoder;
use http::header::CONTENT_ENCODING;
use http::{HeaderValue, StatusCode};
use http_body::Body;
use http_body_util::BodyExt;
use mq_broker::api::{Error, SizeLimit};
use mq_grpc::Services;
use mq_port::RequestPermit;
use std::io::Read;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

/// Bodies up to this size take no permit, in bytes.
const SMALL_BYTES: usize = 16 << 10;
/// The first permit of a body without a length, in bytes. So much is not counted while it waits for a larger one.
const UNDECLARED_BYTES: usize = 128 << 10;
/// Up to this size, a body is unpacked on its connection's thread, in bytes.
const UNPACKED_IN_PLACE_BYTES_MAX: usize = 256 << 10;
/// The header that says how the messages in Connect's envelopes are compressed.
pub(crate) const ENVELOPE_ENCODING: &str = "connect-content-encoding";
/// A body must arrive within this time, not counting the wait for its permit.
const ARRIVAL_TIME_MAX: Duration = Duration::from_secs(30);
/// No request has a use for half as many levels.
const JSON_DEPTH_MAX: usize = 32;
/// `{}` has two bytes, and takes about a kilobyte while it is translated.
const JSON_VALUES_MAX: usize = 1 << 16;

/// The whole body, decompressed, and the permit for its memory.
pub(crate) async fn read(
    services: &Services,
    request: Request,
) -> Result<(Bytes, Option<RequestPermit>), Refusal> {
    let is_compressed = is_gzip(request.headers().get(CONTENT_ENCODING), "content-encoding")?;
    let may_grow = is_compressed || request.headers().contains_key(ENVELOPE_ENCODING);
    let (body, permit) = receive(services, request, may_grow).await?;
    if is_compressed { decompress(services, body, permit).await } else { Ok((body, permit)) }
}

/// Refuses a body with `problem`, because what it says would be ignored. Some clients always send `{}`.
pub(crate) async fn expect_none(services: &Services, request: Request, problem: &str) -> Result<(), Refusal> {
    match read(services, request).await?.0.trim_ascii() {
        b"" | b"{}" => Ok(()),
        _ => Err(Refusal::invalid("body", problem)),
    }
}

/// Whether this header names gzip, and not the absence of compression.
pub(crate) fn is_gzip(encoding: Option<&HeaderValue>, field: &'static str) -> Result<bool, Refusal> {
    match encoding.map(|encoding| encoding.as_bytes().to_ascii_lowercase()).as_deref() {
        None | Some(b"identity") => Ok(false),
        Some(b"gzip" | b"x-gzip") => Ok(true),
        Some(_) => Err(Refusal::invalid(field, "use gzip, or no compression")
            .with_code(StatusCode::UNSUPPORTED_MEDIA_TYPE)),
    }
}

/// A body of unknown size first gets a little memory. One that `may_grow` gets all that it can need at once,
/// since it must not wait for more while it holds some.
async fn receive(
    services: &Services,
    request: Request,
    may_grow: bool,
) -> Result<(Bytes, Option<RequestPermit>), Refusal> {
    let (mut body, bytes_max) = (request.into_body(), services.request_bytes_max());
    let declared_bytes = body.size_hint().exact();
    if declared_bytes.is_some_and(|size| size > bytes_max as u64) {
        return Err(too_large(declared_bytes, bytes_max));
    }
    let late = |_| {
        let problem = format!("it did not arrive within {} s", ARRIVAL_TIME_MAX.as_secs());
        Refusal::invalid("body", problem).with_code(StatusCode::REQUEST_TIMEOUT)
    };

    let mut whole = BytesMut::new();
    let (mut permit, mut admitted_bytes) = (None, SMALL_BYTES);
    let mut deadline = Instant::now() + ARRIVAL_TIME_MAX;
    while let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(late)? {
        let frame = frame.map_err(|_| Refusal::invalid("body", "it was broken off"))?;
        let Ok(data) = frame.into_data() else { continue };
        let size_bytes = whole.len() + data.len();
        if size_bytes > bytes_max {
            return Err(too_large(declared_bytes, bytes_max));
        }
        if size_bytes > admitted_bytes {
            admitted_bytes = match declared_bytes {
                _ if may_grow => bytes_max,
                Some(size_bytes) => size_bytes as usize,
                None if size_bytes <= UNDECLARED_BYTES => UNDECLARED_BYTES.min(bytes_max),
                None => bytes_max,
            };
            // Given back first, or bodies that each hold some would wait for each other.
            drop(permit.take());
            permit = Some(services.admit_body(admitted_bytes).await);
            whole.reserve(declared_bytes.map_or(0, |size| size as usize - whole.len()));
            deadline = Instant::now() + ARRIVAL_TIME_MAX;
        }
        whole.extend_from_slice(&data);
    }
    permit.iter_mut().for_each(RequestPermit::arrived);
    Ok((whole.freeze(), permit))
}

/// Unpacks gzip. `permit` is that of a body which was read as one that may grow.
pub(crate) async fn decompress(
    services: &Services,
    packed: Bytes,
    mut permit: Option<RequestPermit>,
) -> Result<(Bytes, Option<RequestPermit>), Refusal> {
    let malformed = || Refusal::invalid("body", "it is not exactly one complete gzip member");
    // No more is unpacked than the trailer says, so a bomb costs what it admits to.
    let size_bytes = u32::from_le_bytes(*packed.last_chunk().ok_or_else(malformed)?) as usize;
    if size_bytes > services.request_bytes_max() {
        return Err(too_large(Some(size_bytes as u64), services.request_bytes_max()));
    }
    if permit.is_none() && size_bytes > SMALL_BYTES {
        permit.insert(services.admit_body(size_bytes).await).arrived();
    }

    let unpack = move || Some((gunzip(&packed, size_bytes)?.into(), permit));
    // Other connections share this thread.
    let unpacked = if size_bytes <= UNPACKED_IN_PLACE_BYTES_MAX {
        unpack()
    } else {
        spawn_blocking(unpack).await.ok().flatten()
    };
    unpacked.ok_or_else(malformed)
}

/// `None`: this is not one member of gzip with so many bytes in it.
pub(crate) fn gunzip(packed: &[u8], size_bytes: usize) -> Option<Vec<u8>> {
    let mut decoder = GzDecoder::new(packed);
    let mut whole = Vec::with_capacity(size_bytes);
    decoder.by_ref().take(size_bytes as u64 + 1).read_to_end(&mut whole).ok()?;
    (whole.len() == size_bytes && decoder.into_inner().is_empty()).then_some(whole)
}

fn too_large(size_bytes: Option<u64>, bytes_max: usize) -> Refusal {
    Error::BatchTooLarge { limit: SizeLimit::Request, size_bytes, max_bytes: bytes_max as u64 }.into()
}

/// Checks the depth of a document and the number of its values, which takes no memory. Returns it without the mark that
/// editors on Windows put in front. Malformed JSON is left to the decoder.
pub(crate) fn checked_json(json: &[u8]) -> Result<&[u8], Refusal> {
    let (mut rest, mut depth, mut value_count) = (json, 0_usize, 0);
    while let Some(byte) = rest.split_off_first() {
        match byte {
            b'"' => rest = after_string(rest),
            b'{' | b'[' => (depth, value_count) = (depth + 1, value_count + 1),
            b'}' | b']' => depth = depth.saturating_sub(1),
            b',' => value_count += 1,
            _ => {}
        }
        if depth > JSON_DEPTH_MAX {
            return Err(Refusal::invalid("body", format!("its JSON has more than {JSON_DEPTH_MAX} levels")));
        }
        if value_count > JSON_VALUES_MAX {
            return Err(too_many(JSON_VALUES_MAX, "values"));
        }
    }
    Ok(json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json))
}

pub(crate) fn too_many(count_max: usize, what: &str) -> Refusal {
    let problem = format!("it has more than {count_max} {what}; send several requests");
    Refusal::invalid("body", problem).with_code(StatusCode::PAYLOAD_TOO_LARGE)
}

fn after_string(mut rest: &[u8]) -> &[u8] {
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        if rest[at] == b'"' {
            return &rest[at + 1..];
        }
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    &[]
}
