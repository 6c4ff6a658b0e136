//! The calls that show AMQP's exchanges, their bindings, and the route of a message.

use mq_proto::v1;

use crate::{admin::PAGE_SIZE, client::Client, error::ClientError};

impl Client {
    /// Lists the exchanges of one virtual host or of all, by host and name.
    pub async fn list_exchanges(&self, virtual_host: Option<&str>) -> Result<Vec<v1::Exchange>, ClientError> {
        let page = |page_token| {
            let virtual_host = virtual_host.unwrap_or_default().to_owned();
            v1::ListExchangesRequest { page_size: PAGE_SIZE, page_token, virtual_host }
        };
        let split = |page: v1::ListExchangesResponse| (page.exchanges, page.next_page_token);
        let endless = "a list of exchanges without an end";
        self.all_pages(endless, usize::MAX, page, rpc!(exchange.list_exchanges), split).await
    }

    /// Describes an exchange, with all bindings whose source it is.
    pub async fn describe_exchange(
        &self,
        virtual_host: &str,
        exchange: &str,
    ) -> Result<(v1::Exchange, Vec<v1::Binding>), ClientError> {
        let page = |page_token| v1::DescribeExchangeRequest {
            virtual_host: virtual_host.to_owned(),
            exchange: exchange.to_owned(),
            page_size: PAGE_SIZE,
            page_token,
        };
        let mut described = None;
        let split = |page: v1::DescribeExchangeResponse| {
            described.get_or_insert(page.exchange);
            (page.bindings, page.next_page_token)
        };
        let endless = "a list of bindings without an end";
        let bindings =
            self.all_pages(endless, usize::MAX, page, rpc!(exchange.describe_exchange), split).await?;
        let exchange = described.flatten();
        Ok((exchange.ok_or_else(|| self.unexpected("DescribeExchange without its exchange"))?, bindings))
    }

    /// Lists the bindings that a message would pass. The paging fields of `request` are ignored.
    pub async fn trace_route(&self, request: v1::TraceRouteRequest) -> Result<Vec<v1::Binding>, ClientError> {
        let page = |page_token| v1::TraceRouteRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
        let split = |page: v1::TraceRouteResponse| (page.bindings, page.next_page_token);
        self.all_pages("a route without an end", usize::MAX, page, rpc!(exchange.trace_route), split).await
    }
}
