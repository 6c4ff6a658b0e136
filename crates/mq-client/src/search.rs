//! Lets the broker find records by their contents.

use mq_proto::v1::{SearchRequest, SearchResponse};
use tonic::Streaming;

use crate::{client::Client, connection::Connection, error::ClientError};

/// A search that runs until it is done or dropped.
pub struct Search {
    broker: Connection,
    responses: Streaming<SearchResponse>,
}

impl Client {
    /// Scans a topic for the records that match a filter.
    pub async fn search(&self, request: SearchRequest) -> Result<Search, ClientError> {
        // Without the metadata of the request, whose deadline would end the stream.
        let opened = self.query(request, |broker, request| async move {
            let response = broker.search().search(request.into_inner()).await?;
            Ok(response.map(|responses| Search { broker, responses }))
        });
        opened.await
    }
}

impl Search {
    /// The next matches with the progress; `None` at the end. After an error, the `remaining` of the last response says
    /// where a new search goes on.
    pub async fn next(&mut self) -> Result<Option<SearchResponse>, ClientError> {
        self.responses.message().await.map_err(|status| self.broker.error(&status))
    }
}
