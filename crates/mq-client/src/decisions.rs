//! Deciding on a record after it is sent: recalls, and half messages.

use mq_proto::v1;
use tonic::Streaming;

use crate::{client::Client, connection::Connection, error::ClientError};

/// The check-backs of one topic, until this is dropped.
pub struct UnresolvedHalves {
    broker: Connection,
    responses: Streaming<v1::WatchUnresolvedResponse>,
}

impl Client {
    /// Takes a delayed record back from all queues, before it is due.
    pub async fn recall(&self, request: v1::RecallRequest) -> Result<(), ClientError> {
        self.query(request, rpc!(producer.recall)).await.map(drop)
    }

    /// Stores a half message, and returns its handle.
    pub async fn prepare(&self, request: v1::PrepareRequest) -> Result<String, ClientError> {
        Ok(self.command(request, rpc!(producer.prepare)).await?.handle)
    }

    /// Commits a half message, or rolls it back.
    pub async fn resolve(&self, request: v1::ResolveRequest) -> Result<v1::ResolveResponse, ClientError> {
        self.query(request, rpc!(producer.resolve)).await
    }

    /// Offers to decide on the half messages of a topic whose producers have not.
    pub async fn watch_unresolved(&self, topic: &str) -> Result<UnresolvedHalves, ClientError> {
        // Without the metadata of the request, whose deadline would end the stream.
        let opened = self.query(
            v1::WatchUnresolvedRequest { topic: topic.to_owned() },
            |broker, request| async move {
                let response = broker.producer().watch_unresolved(request.into_inner()).await?;
                Ok(response.map(|responses| UnresolvedHalves { broker, responses }))
            },
        );
        opened.await
    }
}

impl UnresolvedHalves {
    /// Waits for half messages that are overdue. After an error or `None`, watch again.
    pub async fn next(&mut self) -> Result<Option<Vec<v1::HalfMessage>>, ClientError> {
        loop {
            match self.responses.message().await.map_err(|status| self.broker.error(&status))? {
                Some(response) if response.messages.is_empty() => {}
                response => return Ok(response.map(|response| response.messages)),
            }
        }
    }
}
