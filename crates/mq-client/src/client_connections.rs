//! The calls that list and close the connections that clients have to the brokers.

use std::collections::BTreeMap;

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
        let page = |page_token| v1::ListConnectionsRequest {
            page_size: PAGE_SIZE,
            page_token,
            filter: Some(filter.clone()),
        };
        let mut unanswered = BTreeMap::new();
        let split = |page: v1::ListConnectionsResponse| {
            unanswered.extend(page.unanswered.into_iter().map(|broker| (broker.broker_id, broker)));
            (page.connections, page.next_page_token)
        };
        let endless = "a list of connections that never ends";
        let connections =
            self.all_pages(endless, count_max, page, rpc!(cluster.list_connections), split).await?;
        let unanswered = unanswered.into_values().collect();
        Ok(v1::ListConnectionsResponse { connections, unanswered, next_page_token: String::new() })
    }

    /// Closes one connection, or those of a user. Their clients may connect again.
    pub async fn close_connections(
        &self,
        request: v1::CloseConnectionsRequest,
    ) -> Result<v1::CloseConnectionsResponse, ClientError> {
        self.command(request, rpc!(cluster.close_connections)).await
    }
}
