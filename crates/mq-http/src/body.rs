//! Reads the body of a request within the budget for requests, and measures JSON before it is decoded.

use crate::Request;
use crate::refusal::Refusal;
use bytes::{Bytes, BytesMut};
use http::StatusCode;
use http::header::CONTENT_ENCODING;
use http_body::Body;
use http_body_util::BodyExt;
use mq_broker::api::{Error, SizeLimit};
use mq_grpc::Services;
use mq_port::RequestPermit;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Bodies up to this size take no permit, in bytes.
const SMALL_BYTES: usize = 16 << 10;
/// A body must arrive within this time, not counting the wait for its permit.
const ARRIVAL_TIME_MAX: Duration = Duration::from_secs(30);
/// No request has a use for half as many levels.
const JSON_DEPTH_MAX: usize = 32;
/// `{}` has two bytes, and takes about a kilobyte while it is translated.
const JSON_VALUES_MAX: usize = 1 << 16;

/// The whole body, and the permit for its memory.
pub(crate) async fn read(
    services: &Services,
    request: Request,
) -> Result<(Bytes, Option<RequestPermit>), Refusal> {
    if request.headers().get(CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
        let refusal = Refusal::invalid("content-encoding", "send the body without compression");
        return Err(refusal.with_code(StatusCode::UNSUPPORTED_MEDIA_TYPE));
    }
    let (mut body, bytes_max) = (request.into_body(), services.request_bytes_max());
    let declared_bytes = body.size_hint().exact();
    let too_large = || Error::BatchTooLarge {
        limit: SizeLimit::Request,
        size_bytes: declared_bytes,
        max_bytes: bytes_max as u64,
    };
    if declared_bytes.is_some_and(|size| size > bytes_max as u64) {
        return Err(too_large().into());
    }
    let late = |_| {
        let problem = format!("it did not arrive within {} s", ARRIVAL_TIME_MAX.as_secs());
        Refusal::invalid("body", problem).with_code(StatusCode::REQUEST_TIMEOUT)
    };
    let (mut whole, mut permit, mut deadline) = (BytesMut::new(), None, Instant::now() + ARRIVAL_TIME_MAX);
    while let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(late)? {
        let frame = frame.map_err(|_| Refusal::invalid("body", "it was broken off"))?;
        let Ok(data) = frame.into_data() else { continue };
        if whole.len() + data.len() > bytes_max {
            return Err(too_large().into());
        }
        if whole.len() + data.len() > SMALL_BYTES && permit.is_none() {
            permit = Some(services.admit_body(declared_bytes.map_or(bytes_max, |size| size as usize)).await);
            whole.reserve(declared_bytes.unwrap_or(0) as usize);
            deadline = Instant::now() + ARRIVAL_TIME_MAX;
        }
        whole.extend_from_slice(&data);
    }
    Ok((whole.freeze(), permit))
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
