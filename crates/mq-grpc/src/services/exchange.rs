//! ExchangeService: AMQP's model. This file shows exchanges, their bindings, and the route of a message.

mod declarations;
mod hosts;
mod page;

use self::declarations::{
    declare_exchange, declare_queue, delete_exchange, publish, set_binding, undeclare_queue,
};
use self::hosts::{
    delete_policy, delete_virtual_host, list_policies, list_virtual_hosts, set_policy, set_virtual_host,
};
use self::page::Page;
use super::definitions::{export_definitions, import_definitions};
use crate::call::Call;
use crate::status::{Answer, counted};
use mq_broker::access::DEFAULT_HOST;
use mq_exchanges::{Hop, Inspector, TracedMessage, Value, arguments_text};
use mq_management::parse_properties;
use mq_proto::v1;
use mq_proto::v1::exchange_service_server::ExchangeService;
use mq_proto::v1::route_header::Value as Given;

/// Serves ExchangeService.
pub(crate) struct Exchange;

service! {
    impl ExchangeService for Exchange;
    list_exchanges(v1::ListExchangesRequest) -> v1::ListExchangesResponse;
    describe_exchange(v1::DescribeExchangeRequest) -> v1::DescribeExchangeResponse;
    trace_route(v1::TraceRouteRequest) -> v1::TraceRouteResponse;
    list_virtual_hosts(v1::ListVirtualHostsRequest) -> v1::ListVirtualHostsResponse;
    set_virtual_host(v1::SetVirtualHostRequest) -> v1::SetVirtualHostResponse;
    delete_virtual_host(v1::DeleteVirtualHostRequest) -> v1::DeleteVirtualHostResponse;
    list_policies(v1::ListPoliciesRequest) -> v1::ListPoliciesResponse;
    set_policy(v1::SetPolicyRequest) -> v1::SetPolicyResponse;
    delete_policy(v1::DeletePolicyRequest) -> v1::DeletePolicyResponse;
    declare_exchange(v1::DeclareExchangeRequest) -> v1::DeclareExchangeResponse;
    delete_exchange(v1::DeleteExchangeRequest) -> v1::DeleteExchangeResponse;
    declare_queue(v1::DeclareQueueRequest) -> v1::DeclareQueueResponse;
    undeclare_queue(v1::UndeclareQueueRequest) -> v1::UndeclareQueueResponse;
    set_binding(v1::SetBindingRequest) -> v1::SetBindingResponse;
    publish(v1::PublishRequest) -> v1::PublishResponse;
    import_definitions(v1::ImportDefinitionsRequest) -> v1::ImportDefinitionsResponse;
    export_definitions(v1::ExportDefinitionsRequest) -> v1::ExportDefinitionsResponse;
}

async fn list_exchanges(call: &Call, request: v1::ListExchangesRequest) -> Answer<v1::ListExchangesResponse> {
    let page = Page::parse(request.page_size, &request.page_token)?;
    let only_host = Some(request.virtual_host.as_str()).filter(|host| !host.is_empty());
    let known = Inspector::new(&call.broker);
    let listed = known.list(only_host, page.from).map(|(host, name, it)| describe(host, name, it));
    let (exchanges, next_page_token) = page.take(listed, |it| (it.virtual_host.as_str(), it.name.as_str()));
    Ok(v1::ListExchangesResponse { exchanges, next_page_token })
}

async fn describe_exchange(
    call: &Call,
    request: v1::DescribeExchangeRequest,
) -> Answer<v1::DescribeExchangeResponse> {
    let page = Page::parse(request.page_size, &request.page_token)?;
    let (host, name) = (host_or_default(&request.virtual_host), request.exchange.as_str());
    let known = Inspector::new(&call.broker);
    let hops = known.bindings(host, name, page.from).map_err(counted)?;
    let (bindings, next_page_token) =
        page.take(hops.map(|hop| binding(&hop)), |it| (it.routing_key.as_str(), it.destination.as_str()));
    let exchange = Some(describe(host, name, known.find(host, name).map_err(counted)?));
    Ok(v1::DescribeExchangeResponse { exchange, bindings, next_page_token })
}

async fn trace_route(call: &Call, request: v1::TraceRouteRequest) -> Answer<v1::TraceRouteResponse> {
    let page = Page::parse(request.page_size, &request.page_token)?;
    let v1::TraceRouteRequest { virtual_host, exchange, routing_key, cc, headers, properties, .. } = request;
    let mut properties = parse_properties(&properties)?;
    properties.headers.get_or_insert_default().0.extend(headers.into_iter().map(header));

    let traced = TracedMessage { routing_key, cc, properties };
    let known = Inspector::new(&call.broker);
    let hops = known.trace(host_or_default(&virtual_host), &exchange, traced).await;
    let hops = hops.map_err(counted)?;
    // A route is not sorted, so its pages go by position alone.
    let (bindings, next_page_token) = page.take(hops.iter().map(binding), |_| ("", ""));
    Ok(v1::TraceRouteResponse { bindings, next_page_token })
}

fn host_or_default(given: &str) -> &str {
    if given.is_empty() { DEFAULT_HOST } else { given }
}

fn header(given: v1::RouteHeader) -> (String, Value) {
    let value = match given.value {
        Some(Given::Text(text)) => Value::Text(text.into()),
        Some(Given::Integer(number)) => Value::I64(number),
        Some(Given::Real(number)) => Value::F64(number),
        Some(Given::Flag(flag)) => Value::Bool(flag),
        None => Value::Void,
    };
    (given.name, value)
}

fn describe(host: &str, name: &str, exchange: &mq_broker::image::Exchange) -> v1::Exchange {
    v1::Exchange {
        virtual_host: host.to_owned(),
        name: name.to_owned(),
        r#type: exchange.kind.clone(),
        durable: exchange.is_durable,
        auto_delete: exchange.is_auto_delete,
        internal: exchange.is_internal,
        arguments: arguments_text(&exchange.arguments),
    }
}

fn binding(hop: &Hop<'_>) -> v1::Binding {
    let (kind, routing_key, arguments) = match hop {
        Hop::Binding(it) => (v1::BindingKind::Declared, it.key.as_str(), arguments_text(&it.arguments)),
        Hop::Default(queue) => (v1::BindingKind::Default, *queue, String::new()),
        Hop::Alternate { .. } => (v1::BindingKind::Alternate, "", String::new()),
    };
    v1::Binding {
        source: hop.source().to_owned(),
        destination: hop.destination().to_owned(),
        to_exchange: hop.is_to_exchange(),
        routing_key: routing_key.to_owned(),
        arguments,
        kind: kind.into(),
    }
}
