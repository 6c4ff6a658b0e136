//! Lets the broker find records by their contents.

use mq_proto::v1::{ErrorReason, SearchRequest, SearchResponse};
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Streaming};

use crate::{
    client::Client,
    connection::Connection,
    error::{ClientError, refusal},
};

/// The header with the same value as the field `resume_token`. During a rolling upgrade, a broker of version 0.15 knows
/// only the header, and would resume past a truncation without it.
const RESUME_TOKEN: &str = "mq-resume-token";

/// A search that runs until it is done or dropped.
pub struct Search {
    broker: Connection,
    responses: Streaming<SearchResponse>,
    resume_token: String,
}

impl Client {
    /// Scans a topic for the records that match a filter.
    ///
    /// To continue an earlier search, set `resume`, `topic_id` and `resume_token` from its last response. The call then
    /// fails with `OFFSET_OUT_OF_RANGE` if a log was truncated below those ranges meanwhile.
    pub async fn search(&self, request: SearchRequest) -> Result<Search, ClientError> {
        let token = AsciiMetadataValue::try_from(&request.resume_token).map_err(|_| {
            let message = "resume_token is invalid; expected the token of an earlier search, unchanged";
            refusal(ErrorReason::InvalidRequest, message.to_owned())
        })?;

        let opened = self.query(request, |broker, request| {
            // Without the metadata of the request, whose deadline would end the stream.
            let mut request = Request::new(request.into_inner());
            if !token.is_empty() {
                request.metadata_mut().insert(RESUME_TOKEN, token.clone());
            }
            async move {
                let response = broker.search().search(request).await?;
                let header = response.metadata().get(RESUME_TOKEN);
                let resume_token =
                    header.and_then(|token| token.to_str().ok()).unwrap_or_default().to_owned();
                Ok(response.map(|responses| Search { broker, responses, resume_token }))
            }
        });
        opened.await
    }
}

impl Search {
    /// The next matches with the progress; `None` at the end. After an error, the last response says where
    /// [`Client::search`] continues.
    pub async fn next(&mut self) -> Result<Option<SearchResponse>, ClientError> {
        let response = self.responses.message().await.map_err(|status| self.broker.error(&status))?;
        Ok(response.map(|response| SearchResponse { resume_token: self.resume_token.clone(), ..response }))
    }
}
