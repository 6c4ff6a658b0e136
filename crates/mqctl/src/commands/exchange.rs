//! `mqctl exchange`: AMQP's exchanges, their bindings, and the route of a message.

use mq_client::v1::TraceRouteRequest;

use crate::{
    cli::exchange::ExchangeDescribe,
    json::exchange::{Binding, Description, Exchange, Route},
    output::counted,
    session::Session,
    table::Table,
};

/// What RabbitMQ's tools call the exchange without a name. No client can declare one with this name.
const DEFAULT_EXCHANGE: &str = "amq.default";

/// `exchange list`.
pub(super) async fn list(session: &Session, vhost: Option<String>) -> anyhow::Result<()> {
    let listed = session.call(session.client.list_exchanges(vhost.as_deref())).await?;
    let exchanges = Vec::from_iter(listed.into_iter().map(Exchange::from));
    session.output.print(&exchanges, |_| exchange_table(&exchanges))
}

/// `exchange describe`.
pub(super) async fn describe(session: &Session, args: ExchangeDescribe) -> anyhow::Result<()> {
    let name = given_name(&args.exchange);
    let (exchange, bindings) = session.call(session.client.describe_exchange(&args.vhost, name)).await?;
    let bindings = bindings.into_iter().map(Binding::from).collect();
    let mut described = Description { exchange: exchange.into(), bindings, route: None };
    if let Some(routing_key) = args.route {
        let request = TraceRouteRequest {
            virtual_host: args.vhost,
            exchange: name.to_owned(),
            routing_key,
            cc: args.cc,
            headers: [args.header, args.typed_header].concat(),
            ..TraceRouteRequest::default()
        };
        described.route = Some(session.call(session.client.trace_route(request)).await?.into());
    }
    session.output.print(&described, |_| {
        let below = match &described.route {
            Some(route) => route_text(route),
            None if name.is_empty() => "leads to the queue that the routing key names".to_owned(),
            None if described.bindings.is_empty() => "has no binding that you may see".to_owned(),
            None => binding_table(&described.bindings),
        };
        format!("{}\n\n{below}", exchange_table(std::slice::from_ref(&described.exchange)))
    })
}

fn route_text(route: &Route) -> String {
    let reached = match route.queues.len() {
        0 => "the message would reach no queue that you may see".to_owned(),
        count => format!("the message would reach {}", counted(count as u64, "queue")),
    };
    if route.bindings.is_empty() { reached } else { format!("{reached}\n{}", binding_table(&route.bindings)) }
}

fn exchange_table(exchanges: &[Exchange]) -> String {
    Table::of(exchanges)
        .column("VHOST", |exchange| &exchange.virtual_host)
        .column("EXCHANGE", |exchange| shown_name(&exchange.name))
        .column("TYPE", |exchange| &exchange.kind)
        .column("FLAGS", flags)
        .column("ARGUMENTS", |exchange| or_dash(&exchange.arguments))
        .text()
}

fn flags(&Exchange { durable, auto_delete, internal, .. }: &Exchange) -> String {
    let flags = [(durable, "durable"), (auto_delete, "auto-delete"), (internal, "internal")];
    let set = Vec::from_iter(flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)));
    or_dash(&set.join(",")).to_owned()
}

fn binding_table(bindings: &[Binding]) -> String {
    Table::of(bindings)
        .column("FROM", |binding| shown_name(&binding.source))
        .column("KEY", |binding| match binding.kind {
            "alternate" => "(alternate)".to_owned(),
            _ => format!("{:?}", binding.routing_key),
        })
        .column("TO", |binding| if binding.to_exchange { "exchange" } else { "queue" })
        .column("NAME", |binding| shown_name(&binding.destination))
        .column("ARGUMENTS", |binding| or_dash(&binding.arguments))
        .text()
}

/// The name of an exchange that the user has given.
pub(super) fn given_name(name: &str) -> &str {
    if name == DEFAULT_EXCHANGE { "" } else { name }
}

fn shown_name(name: &str) -> &str {
    if name.is_empty() { DEFAULT_EXCHANGE } else { name }
}

pub(super) fn or_dash(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}
