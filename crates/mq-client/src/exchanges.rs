//! The calls about AMQP's model: virtual hosts, policies, exchanges, queues and bindings.

use mq_proto::v1;
use tonic::metadata::MetadataValue;

use crate::{
    admin::PAGE_SIZE,
    client::Client,
    error::{ClientError, refusal},
};

impl Client {
    /// Lists the exchanges of one virtual host or of all, by host and name.
    pub async fn list_exchanges(&self, virtual_host: Option<&str>) -> Result<Vec<v1::Exchange>, ClientError> {
        let page = |page_token| {
            let virtual_host = virtual_host.unwrap_or_default().to_owned();
            v1::ListExchangesRequest { page_size: PAGE_SIZE, page_token, virtual_host }
        };
        let split = |page: v1::ListExchangesResponse| (page.exchanges, page.next_page_token);
        let endless = "a list of exchanges that never ends";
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
        let endless = "a list of bindings that never ends";
        let bindings =
            self.all_pages(endless, usize::MAX, page, rpc!(exchange.describe_exchange), split).await?;
        let exchange = described.flatten();
        Ok((exchange.ok_or_else(|| self.unexpected("DescribeExchange without its exchange"))?, bindings))
    }

    /// Lists the bindings that a message would pass. The paging fields of `request` are ignored.
    pub async fn trace_route(&self, request: v1::TraceRouteRequest) -> Result<Vec<v1::Binding>, ClientError> {
        let page = |page_token| v1::TraceRouteRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
        let split = |page: v1::TraceRouteResponse| (page.bindings, page.next_page_token);
        self.all_pages("a route that never ends", usize::MAX, page, rpc!(exchange.trace_route), split).await
    }

    /// Lists the virtual hosts in which the caller may describe anything, by name.
    pub async fn list_virtual_hosts(&self) -> Result<Vec<v1::VirtualHost>, ClientError> {
        let page = |page_token| v1::ListVirtualHostsRequest { page_size: PAGE_SIZE, page_token };
        let split = |page: v1::ListVirtualHostsResponse| (page.virtual_hosts, page.next_page_token);
        let endless = "a list of virtual hosts that never ends";
        self.all_pages(endless, usize::MAX, page, rpc!(exchange.list_virtual_hosts), split).await
    }

    /// Lists the policies of one virtual host or of all, by host and name.
    pub async fn list_policies(&self, virtual_host: Option<&str>) -> Result<Vec<v1::Policy>, ClientError> {
        let page = |page_token| {
            let virtual_host = virtual_host.unwrap_or_default().to_owned();
            v1::ListPoliciesRequest { page_size: PAGE_SIZE, page_token, virtual_host }
        };
        let split = |page: v1::ListPoliciesResponse| (page.policies, page.next_page_token);
        let endless = "a list of policies that never ends";
        self.all_pages(endless, usize::MAX, page, rpc!(exchange.list_policies), split).await
    }

    /// Creates a virtual host, or replaces its settings.
    pub async fn set_virtual_host(
        &self,
        request: v1::SetVirtualHostRequest,
    ) -> Result<v1::SetVirtualHostResponse, ClientError> {
        if request.create_only {
            let dry_run = v1::SetVirtualHostRequest { validate_only: true, ..request.clone() };
            require_created(self.query(dry_run, rpc!(exchange.set_virtual_host)).await?.created)?;
        }
        self.command(request, rpc!(exchange.set_virtual_host)).await
    }

    /// Deletes a virtual host with its queues and their messages.
    pub async fn delete_virtual_host(
        &self,
        request: v1::DeleteVirtualHostRequest,
    ) -> Result<v1::DeleteVirtualHostResponse, ClientError> {
        self.command(request, rpc!(exchange.delete_virtual_host)).await
    }

    /// Adds or replaces a policy.
    pub async fn set_policy(
        &self,
        request: v1::SetPolicyRequest,
    ) -> Result<v1::SetPolicyResponse, ClientError> {
        if request.create_only {
            let dry_run = v1::SetPolicyRequest { validate_only: true, ..request.clone() };
            require_created(self.query(dry_run, rpc!(exchange.set_policy)).await?.created)?;
        }
        self.command(request, rpc!(exchange.set_policy)).await
    }

    /// Deletes a policy.
    pub async fn delete_policy(
        &self,
        request: v1::DeletePolicyRequest,
    ) -> Result<v1::DeletePolicyResponse, ClientError> {
        self.command(request, rpc!(exchange.delete_policy)).await
    }

    /// Creates an exchange, unless the same one exists.
    pub async fn declare_exchange(
        &self,
        request: v1::DeclareExchangeRequest,
    ) -> Result<v1::DeclareExchangeResponse, ClientError> {
        self.command(request, rpc!(exchange.declare_exchange)).await
    }

    /// Deletes an exchange with its bindings.
    pub async fn delete_exchange(
        &self,
        request: v1::DeleteExchangeRequest,
    ) -> Result<v1::DeleteExchangeResponse, ClientError> {
        self.command(request, rpc!(exchange.delete_exchange)).await
    }

    /// Creates a queue as AMQP's `queue.declare` does, unless the same one exists.
    pub async fn declare_queue(
        &self,
        request: v1::DeclareQueueRequest,
    ) -> Result<v1::DeclareQueueResponse, ClientError> {
        self.command(request, rpc!(exchange.declare_queue)).await
    }

    /// Deletes a queue that was declared, with its messages and bindings.
    pub async fn undeclare_queue(
        &self,
        request: v1::UndeclareQueueRequest,
    ) -> Result<v1::UndeclareQueueResponse, ClientError> {
        self.command(request, rpc!(exchange.undeclare_queue)).await
    }

    /// Adds or removes a binding.
    pub async fn set_binding(
        &self,
        request: v1::SetBindingRequest,
    ) -> Result<v1::SetBindingResponse, ClientError> {
        self.command(request, rpc!(exchange.set_binding)).await
    }

    /// Publishes a message to an exchange, and waits until its queues have it. It is not sent again if the outcome is unknown.
    pub async fn publish(&self, request: v1::PublishRequest) -> Result<v1::PublishResponse, ClientError> {
        self.command(request, rpc!(exchange.publish)).await
    }

    /// Checks a file of RabbitMQ's definitions, and carries out some of its steps. They may be repeated, so the call is
    /// sent again like one that changes nothing.
    pub async fn import_definitions(
        &self,
        request: v1::ImportDefinitionsRequest,
    ) -> Result<v1::ImportDefinitionsResponse, ClientError> {
        self.query(request, |broker, mut request| async move {
            // During a rolling upgrade, a broker of version 0.15 reads only the header.
            if request.get_ref().allow_collisions {
                request.metadata_mut().insert("mq-allow-collisions", MetadataValue::from_static("true"));
            }
            broker.exchange().import_definitions(request).await
        })
        .await
    }

    /// Returns definitions in RabbitMQ's format.
    pub async fn export_definitions(
        &self,
        request: v1::ExportDefinitionsRequest,
    ) -> Result<v1::ExportDefinitionsResponse, ClientError> {
        self.query(request, rpc!(exchange.export_definitions)).await
    }
}

/// During a rolling upgrade, a broker of version 0.15 ignores `create_only`, so a dry run must confirm that the name is new.
fn require_created(created: bool) -> Result<(), ClientError> {
    if created {
        return Ok(());
    }
    let message =
        "the broker runs 0.15, which ignores create_only, so nothing was changed; upgrade the broker";
    Err(refusal(v1::ErrorReason::Unimplemented, message.to_owned()))
}
