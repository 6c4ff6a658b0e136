//! The calls that show AMQP's exchanges, their bindings, and the route of a message.

use std::sync::OnceLock;

use mq_proto::v1;

use crate::{admin::PAGE_SIZE, client::Client, error::ClientError};

impl Client {
    /// Lists the exchanges of one virtual host or of all, by host and name.
    pub async fn list_exchanges(&self, virtual_host: Option<&str>) -> Result<Vec<v1::Exchange>, ClientError> {
        self.all_pages("a list of exchanges without an end", usize::MAX, |page_token| {
            let virtual_host = virtual_host.unwrap_or_default().to_owned();
            let page = v1::ListExchangesRequest { page_size: PAGE_SIZE, page_token, virtual_host };
            async move {
                let response =
                    self.query(page, |c, r| async move { c.exchange().list_exchanges(r).await }).await?;
                Ok((response.exchanges, response.next_page_token))
            }
        })
        .await
    }

    /// Describes an exchange, with all bindings whose source it is.
    pub async fn describe_exchange(
        &self,
        virtual_host: &str,
        exchange: &str,
    ) -> Result<(v1::Exchange, Vec<v1::Binding>), ClientError> {
        let described = OnceLock::new();
        let bindings = self.all_pages("a list of bindings without an end", usize::MAX, |page_token| {
            let page = v1::DescribeExchangeRequest {
                virtual_host: virtual_host.to_owned(),
                exchange: exchange.to_owned(),
                page_size: PAGE_SIZE,
                page_token,
            };
            let described = &described;
            async move {
                let response =
                    self.query(page, |c, r| async move { c.exchange().describe_exchange(r).await }).await?;
                described.get_or_init(|| response.exchange);
                Ok((response.bindings, response.next_page_token))
            }
        });
        let bindings = bindings.await?;
        let exchange = described.into_inner().flatten();
        Ok((exchange.ok_or_else(|| self.unexpected("DescribeExchange without its exchange"))?, bindings))
    }

    /// Lists the bindings that a message would pass. The paging fields of `request` are ignored.
    pub async fn trace_route(&self, request: v1::TraceRouteRequest) -> Result<Vec<v1::Binding>, ClientError> {
        self.all_pages("a route without an end", usize::MAX, |page_token| {
            let page = v1::TraceRouteRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
            async move {
                let response =
                    self.query(page, |c, r| async move { c.exchange().trace_route(r).await }).await?;
                Ok((response.bindings, response.next_page_token))
            }
        })
        .await
    }
}
