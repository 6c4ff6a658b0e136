//! `mqctl exchange` against a real broker.

use mq_broker::Session;
use mq_exchanges::{Destination, Exchanges, QueueDeclaration, Value, VirtualHost};
use serde_json::json;

use crate::{
    broker::{Broker, options, scratch},
    program::rows,
};

#[tokio::test]
async fn exchanges_are_listed_and_described_with_the_route_of_a_message() {
    let directory = scratch();
    let broker = mq_broker::Broker::start(options(directory.path())).await.expect("the broker starts");
    let host =
        VirtualHost::open(&Exchanges::start(&broker), &broker.with_session(Session::local("test")), "/");
    host.declare_queue("print", Some(QueueDeclaration::default())).await.expect("it is valid");
    let arguments = [("format", Value::from("pdf")), ("pages", Value::I32(3))].into_iter().collect();
    host.set_binding("amq.match", Destination::Queue("print"), "", &arguments, true)
        .await
        .expect("both exist");
    let (broker, mqctl) = Broker::serve(broker, "127.0.0.1:0").await;

    let listed = rows(&mqctl.ok("exchange list").await);
    assert_eq!((listed.len(), listed[1].as_str()), (7, "/ amq.default direct durable -"));
    let binding = r#"amq.match "" queue print {"format": "pdf", "pages": 3}"#;
    assert_eq!(
        rows(&mqctl.ok("exchange describe amq.match").await)[3..],
        ["FROM KEY TO NAME ARGUMENTS", binding]
    );

    let route = "exchange describe amq.match --route k -H format=pdf";
    let reached = rows(&mqctl.ok(&format!("{route} --typed-header pages=3")).await);
    assert_eq!([reached[3].as_str(), reached[5].as_str()], ["the message would reach 1 queue", binding]);
    assert_eq!(mqctl.json(&format!("{route} -H pages=3")).await["route"]["queues"], json!([]));
    let by_name = mqctl.json("exchange describe amq.default --route print").await;
    assert_eq!(by_name["route"]["queues"], json!(["print"]));

    let said = mqctl.fails(1, "exchange describe amq.match --vhost nowhere").await;
    assert!(said.contains(r#"there is no "amq.match" in vhost "nowhere""#), "{said}");
    mqctl.fails(2, &format!("{route} --typed-header pages=three")).await;
    broker.stop().await;
}
