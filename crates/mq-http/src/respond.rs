//! Builds responses. All have the headers that keep a browser from running, embedding or storing what clients wrote.

use crate::Response;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderName, HeaderValue};
use http_body::Frame;
use http_body_util::{Full, StreamBody};
use mq_grpc::Services;
use serde::Serialize;
use std::convert::Infallible;
use tonic::body::Body;

pub(crate) const JSON: &str = "application/json";
pub(crate) const JSON_LINES: &str = "application/x-ndjson";

pub(crate) fn whole(content_type: &'static str, body: impl Into<Bytes>) -> Response {
    with_headers(content_type, Body::new(Full::new(body.into())))
}

/// The translation of a service's response, which takes its place in the budget.
pub(crate) fn translated(services: &Services, content_type: &'static str, body: Vec<u8>) -> Response {
    services.replace_responses(body.capacity());
    whole(content_type, body)
}

/// The same as [`translated`] for a stream.
pub(crate) fn stream(
    services: &Services,
    content_type: &'static str,
    chunks: impl Stream<Item = Vec<u8>> + Send + 'static,
) -> Response {
    let services = services.clone();
    let frames = chunks.map(move |chunk| {
        services.replace_responses(chunk.capacity());
        Ok::<_, Infallible>(Frame::data(Bytes::from(chunk)))
    });
    let mut response = with_headers(content_type, Body::new(StreamBody::new(frames)));
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no")); // or nginx holds events back
    response
}

/// JSON with a line feed at its end.
pub(crate) fn line(value: &impl Serialize) -> Vec<u8> {
    let mut line = Vec::new();
    push_line(&mut line, value);
    line
}

pub(crate) fn push_line(out: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(&mut *out, value).expect("our own types are JSON");
    out.push(b'\n');
}

fn with_headers(content_type: &'static str, body: Body) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CACHE_CONTROL, "no-store"),
        (CONTENT_SECURITY_POLICY, "default-src 'none'; frame-ancestors 'none'"),
        (const { HeaderName::from_static("cross-origin-resource-policy") }, "same-origin"),
    ];
    let mut response = Response::new(body);
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}
