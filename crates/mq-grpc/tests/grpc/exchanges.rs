//! ExchangeService: lists, pages and traced routes, and what each user may see of them.

use crate::running::{Connected, start};
use mq_broker::image::Exchange;
use mq_exchanges::{Destination, Message, QueueDeclaration, Value, VirtualHost};
use mq_proto::v1;
use std::time::Instant;

async fn declare_exchange(host: &VirtualHost, name: &str, kind: &str, arguments: &[(&str, Value)]) {
    let arguments = mq_exchanges::Table::from_iter(arguments.iter().cloned());
    let declared = Exchange { kind: kind.to_owned(), arguments: arguments.to_bytes(), ..Default::default() };
    host.declare_exchange(name, Some(declared)).await.expect("it is valid");
}

async fn bind(host: &VirtualHost, source: &str, key: &str, to: Destination<'_>, arguments: &[(&str, Value)]) {
    host.set_binding(source, to, key, &arguments.iter().cloned().collect(), true).await.expect("both exist");
}

/// `events` leads to the queues `eu` and `private`, which is exclusive, and to the exchange `inner`. That one leads to
/// `eu` by a header, and otherwise through `strays` to the queue `rest`.
async fn declare(running: &Connected) -> VirtualHost {
    let host = VirtualHost::open(running.exchanges(), &running.local(), "/");
    declare_exchange(&host, "events", "topic", &[("api-token", "hunter2".into())]).await;
    declare_exchange(&host, "inner", "headers", &[("alternate-exchange", "strays".into())]).await;
    declare_exchange(&host, "strays", "fanout", &[]).await;
    for name in ["eu", "private", "rest"] {
        let declared = QueueDeclaration { is_exclusive: name == "private", ..Default::default() };
        host.declare_queue(name, Some(declared)).await.expect("it is valid");
    }
    bind(&host, "events", "eu.*", Destination::Queue("eu"), &[]).await;
    bind(&host, "events", "eu.secret", Destination::Queue("private"), &[]).await;
    bind(&host, "events", "*.paid", Destination::Exchange("inner"), &[]).await;
    bind(&host, "inner", "", Destination::Queue("eu"), &[("n", Value::I8(1))]).await;
    bind(&host, "strays", "", Destination::Queue("rest"), &[]).await;
    host
}

fn hop(binding: &v1::Binding) -> String {
    format!("{}>{}", binding.source, binding.destination)
}

fn message(exchange: &str, key: &str) -> v1::TraceRouteRequest {
    let (exchange, routing_key) = (exchange.to_owned(), key.to_owned());
    v1::TraceRouteRequest { exchange, routing_key, page_size: 1, ..Default::default() }
}

/// The hops of all pages, or the reason of the failure.
async fn trace(running: &Connected, user: &str, mut request: v1::TraceRouteRequest) -> String {
    let mut hops = Vec::new();
    loop {
        let page: v1::TraceRouteResponse =
            match running.ask(user, "ExchangeService/TraceRoute", request.clone()).await {
                Ok(page) => page,
                Err(reason) => return reason,
            };
        hops.extend(page.bindings.iter().map(hop));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return hops.join(" ");
        }
    }
}

async fn list(running: &Connected, user: &str, host: &str) -> Vec<v1::Exchange> {
    let (mut listed, mut page_token) = (Vec::new(), String::new());
    loop {
        let request = v1::ListExchangesRequest { page_size: 2, page_token, virtual_host: host.to_owned() };
        let page: v1::ListExchangesResponse =
            running.ask(user, "ExchangeService/ListExchanges", request).await.expect("a login is enough");
        listed.extend(page.exchanges);
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return listed;
        }
    }
}

async fn bindings(running: &Connected, user: &str, exchange: &str, page_size: i32) -> Vec<v1::Binding> {
    let mut request =
        v1::DescribeExchangeRequest { exchange: exchange.to_owned(), page_size, ..Default::default() };
    let mut listed = Vec::new();
    loop {
        let page: v1::DescribeExchangeResponse =
            running.ask(user, "ExchangeService/DescribeExchange", request.clone()).await.expect("it may");
        listed.extend(page.bindings);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return listed;
        }
    }
}

#[tokio::test]
async fn a_traced_route_names_each_hop() {
    let running = start().await;
    let host = declare(&running).await;
    let traced = async |request| trace(&running, "", request).await;
    let with_header = |value| v1::TraceRouteRequest {
        headers: vec![v1::RouteHeader { name: "n".to_owned(), value: Some(value) }],
        ..message("events", "us.paid")
    };
    let stray = "events>inner inner>strays strays>rest";
    assert_eq!(traced(with_header(v1::route_header::Value::Integer(1))).await, "events>inner inner>eu");
    assert_eq!(traced(with_header(v1::route_header::Value::Text("1".to_owned()))).await, stray);
    for (properties, hops) in [
        (r#"{"headers": {"n": 1}}"#, "events>inner inner>eu"),
        (r#"{"headers": {"n": "1"}}"#, stray),
        (r#"{"headers": {"CC": "rest"}}"#, "INVALID_REQUEST"),
        ("n=1", "INVALID_REQUEST"),
    ] {
        let request = v1::TraceRouteRequest { properties: properties.into(), ..message("events", "us.paid") };
        assert_eq!(traced(request).await, hops, "{properties}");
    }
    let properties = r#"{"headers": {"BCC": ["rest"]}}"#.to_owned();
    assert_eq!(traced(v1::TraceRouteRequest { properties, ..message("", "eu") }).await, ">eu >rest");
    assert_eq!(traced(message("events", "us.new")).await, "");
    let with_copy = v1::TraceRouteRequest { cc: vec!["rest".to_owned()], ..message("", "eu") };
    assert_eq!(traced(with_copy).await, ">eu >rest");
    assert_eq!(traced(message("nothing", "")).await, "INVALID_REQUEST");
    assert_eq!(traced(message("events", &"k".repeat(256))).await, "INVALID_REQUEST");
    let forged = v1::TraceRouteRequest { page_token: "0:9:a".to_owned(), ..message("events", "") };
    assert_eq!(traced(forged).await, "INVALID_REQUEST");

    let sent = Message { exchange: "events".into(), routing_key: "us.paid".into(), ..Default::default() };
    host.publish(&sent, Instant::now()).await.expect("it is valid").outcome().await.expect("it is stored");
    for (queue, count) in [("eu", 0), ("rest", 1)] {
        assert_eq!(host.declare_queue(queue, None).await.expect("it exists").1.messages, count, "{queue}");
    }
    running.stop().await;
}

#[tokio::test]
async fn pages_have_each_binding_once_although_some_differ_only_in_their_arguments() {
    let running = start().await;
    let host = VirtualHost::open(running.exchanges(), &running.local(), "/");
    for key in ["", "a", "a:é"] {
        for number in 0..3 {
            let to = Destination::Exchange("amq.fanout");
            bind(&host, "amq.headers", key, to, &[("n", Value::I8(number))]).await;
        }
    }
    let all = bindings(&running, "", "amq.headers", 0).await;
    assert_eq!((all.len(), all[8].arguments.as_str()), (9, r#"{"n": 2}"#));
    for page_size in 1..=4 {
        assert_eq!(bindings(&running, "", "amq.headers", page_size).await, all, "{page_size}");
    }
    running.stop().await;
}

#[tokio::test]
async fn a_user_sees_only_what_it_may_describe_and_no_exclusive_queue() {
    let running = start().await;
    let _connection = declare(&running).await;
    let prod = VirtualHost::open(running.exchanges(), &running.local(), "prod");
    prod.administration().set_host(Default::default(), false).await.expect("it is valid");
    declare_exchange(&prod, "events", "direct", &[]).await;
    running.enforce().await;
    running.create_user("operator", &["operator"]).await;
    running.create_user("u", &[]).await;
    let granted = ["describe topic:events", "describe topic:strays", "describe topic:rest"];
    running.allow("u", &granted).await;

    assert_eq!(
        (list(&running, "admin", "").await.len(), list(&running, "admin", "prod").await.len()),
        (16, 7)
    );
    let listed = list(&running, "u", "").await;
    let names = Vec::from_iter(listed.iter().map(|it| format!("{} {}", it.virtual_host, it.name)));
    assert_eq!(names, ["/ events", "/ strays"]);
    assert_eq!(listed[0].arguments, r#"{"api-token": (hidden)}"#);
    let elsewhere = v1::TraceRouteRequest { virtual_host: "prod".to_owned(), ..message("events", "") };
    assert_eq!(trace(&running, "u", elsewhere).await, "FORBIDDEN");
    assert_eq!(trace(&running, "u", message("nothing", "")).await, "FORBIDDEN");

    for (user, bound, secret, paid) in [
        ("admin", 3, "events>eu events>private", "events>inner inner>strays strays>rest"),
        ("operator", 2, "events>eu", "events>inner inner>strays strays>rest"),
        ("u", 0, "", ""),
    ] {
        assert_eq!(bindings(&running, user, "events", 1).await.len(), bound, "{user}");
        assert_eq!(trace(&running, user, message("events", "eu.secret")).await, secret, "{user}");
        assert_eq!(trace(&running, user, message("events", "us.paid")).await, paid, "{user}");
    }
    assert_eq!(trace(&running, "operator", message("", "private")).await, "");

    let request = v1::CheckStopRequest { broker_id: 1 };
    let checked: v1::CheckStopResponse =
        running.ask("operator", "ClusterService/CheckStop", request).await.expect("it may");
    let named = Vec::from_iter(checked.without_redundancy.iter().map(|it| it.subject.as_str()));
    assert!(named.contains(&"(exclusive)/0") && !named.contains(&"private/0"), "{named:?}");
    running.stop().await;
}
