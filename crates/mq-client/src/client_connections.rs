//! The calls that list and close the connections that clients have to the brokers.

use std::{collections::BTreeMap, sync::Mutex, sync::PoisonError};

use mq_proto::v1;

use crate::{admin::PAGE_SIZE, client::Client, error::ClientError};

impl Client {
    /// Lists the first `count_max` connections that match, by broker, the oldest first. The response has no page token,
    /// and names every broker that has left a page unanswered.
    pub async fn list_connections(
        &self,
        filter: v1::ConnectionFilter,
        count_max: usize,
    ) -> Result<v1::ListConnectionsResponse, ClientError> {
        let unanswered = Mutex::new(BTreeMap::new());
        let connections = self.all_pages("a list of connections without an end", count_max, |page_token| {
            let page =
                v1::ListConnectionsRequest { page_size: PAGE_SIZE, page_token, filter: Some(filter.clone()) };
            let unanswered = &unanswered;
            async move {
                let response =
                    self.query(page, |c, r| async move { c.cluster().list_connections(r).await }).await?;
                let by_id = response.unanswered.into_iter().map(|broker| (broker.broker_id, broker));
                unanswered.lock().unwrap_or_else(PoisonError::into_inner).extend(by_id);
                Ok((response.connections, response.next_page_token))
            }
        });
        let connections = connections.await?;
        let unanswered =
            unanswered.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect();
        Ok(v1::ListConnectionsResponse { connections, unanswered, next_page_token: String::new() })
    }

    /// Closes one connection, or those of a user. Their clients may connect again.
    pub async fn close_connections(
        &self,
        request: v1::CloseConnectionsRequest,
    ) -> Result<v1::CloseConnectionsResponse, ClientError> {
        self.call(request, |c, r| async move { c.cluster().close_connections(r).await }).await
    }
}
