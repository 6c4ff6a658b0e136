//! Sends large uploads at a steady pace. A server that gets an object in one burst writes it in one burst, and on a shared
//! disk the syncs of the logs wait for all of it.
//!
//! `object_store` takes only bodies that are in memory, so these requests are sent by an HTTP client of our own. It has no
//! timeout: `link` knows how long an upload may take.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use std::convert::Infallible;
use std::time::{Duration, Instant};

/// How much is sent at once.
const PIECE_BYTES: usize = 256 << 10;

/// The extension of a request whose body is spread over this time.
#[derive(Clone, Copy)]
pub(crate) struct Spread(pub(crate) Duration);

impl Spread {
    /// The time after the beginning at which the byte at this position is due.
    pub(crate) fn due(self, position: usize, total_bytes: usize) -> Duration {
        self.0.mul_f64(position as f64 / total_bytes as f64)
    }
}

/// The pieces of some parts, each with the time after the beginning at which it is due.
pub(crate) fn schedule(parts: Vec<Bytes>, piece_bytes: usize, spread: Spread) -> Vec<(Duration, Bytes)> {
    let total_bytes: usize = parts.iter().map(Bytes::len).sum();
    let mut pieces = Vec::new();
    let mut sent_bytes = 0;
    for mut part in parts {
        while !part.is_empty() {
            let piece = part.split_to(piece_bytes.min(part.len()));
            let due = spread.due(sent_bytes, total_bytes);
            sent_bytes += piece.len();
            pieces.push((due, piece));
        }
    }
    pieces
}

/// A timer takes a millisecond even if its time is past, so none is set then.
pub(crate) async fn wait_until_due(began: Instant, due: Duration) {
    if began.elapsed() < due {
        tokio::time::sleep_until((began + due).into()).await;
    }
}

/// Makes the clients of `object_store`. `uploads` sends the requests that have a [`Spread`].
#[derive(Debug)]
pub(crate) struct Connector {
    pub(crate) uploads: reqwest::Client,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let others = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Service { uploads: self.uploads.clone(), others }))
    }
}

#[derive(Debug)]
struct Service {
    uploads: reqwest::Client,
    others: HttpClient,
}

impl HttpService for Service {
    fn call<'a: 'b, 'b>(&'a self, request: HttpRequest) -> BoxFuture<'b, Result<HttpResponse, HttpError>> {
        match request.extensions().get::<Spread>().copied() {
            Some(spread) => Box::pin(self.upload(request, spread)),
            None => Box::pin(self.others.execute(request)),
        }
    }
}

impl Service {
    async fn upload(&self, request: HttpRequest, spread: Spread) -> Result<HttpResponse, HttpError> {
        let (mut head, mut body) = request.into_parts();
        head.headers.insert(http::header::CONTENT_LENGTH, body.content_length().into());
        let mut parts = Vec::new();
        while let Some(frame) = body.frame().await {
            parts.extend(frame?.into_data());
        }

        let began = Instant::now();
        let pieces =
            stream::iter(schedule(parts, PIECE_BYTES, spread)).then(move |(due, piece)| async move {
                wait_until_due(began, due).await;
                Ok::<_, Infallible>(Frame::data(piece))
            });
        let request = self.uploads.request(head.method, head.uri.to_string()).headers(head.headers);
        let response =
            request.body(reqwest::Body::wrap(StreamBody::new(pieces))).send().await.map_err(failed)?;

        let (head, body) = http::Response::from(response).into_parts();
        let body = body.collect().await.map_err(failed)?.to_bytes();
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// `object_store` repeats a request that has failed in this way.
fn failed(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Request, error.without_url())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_due_in_proportion_to_the_bytes_before_them() {
        let pieces =
            schedule(vec!["abcde".into(), "".into(), "fgh".into()], 4, Spread(Duration::from_secs(8)));
        let expected =
            [(0, "abcd"), (4, "e"), (5, "fgh")].map(|(due, piece)| (Duration::from_secs(due), piece.into()));
        assert_eq!(pieces, expected);
    }
}
