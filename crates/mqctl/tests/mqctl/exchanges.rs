//! The commands about AMQP's model against a real broker.

use mq_exchanges::{Destination, QueueDeclaration, Value, VirtualHost};
use serde_json::json;

use crate::{
    broker::{serve, start},
    program::{json_of, outcome, rows},
};

#[tokio::test]
async fn exchanges_are_listed_and_described_with_the_route_of_a_message() {
    let mut broker = start().await.with_exchanges();
    let host = VirtualHost::open(broker.exchanges(), &broker.local(), "/");
    host.declare_queue("print", Some(QueueDeclaration::default())).await.expect("it is valid");
    let arguments = [("format", Value::from("pdf")), ("pages", Value::I32(3))].into_iter().collect();
    host.set_binding("amq.match", Destination::Queue("print"), "", &arguments, true)
        .await
        .expect("both exist");
    let mqctl = serve(&mut broker).await;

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
    broker.stop_and_drain().await;
}

#[tokio::test]
async fn a_virtual_host_is_filled_used_and_emptied() {
    let mut broker = start().await.with_exchanges();
    let mqctl = serve(&mut broker).await;
    let shop = async |line: &str| mqctl.says(&format!("{line} --vhost shop")).await;
    let refused = async |line: &str| mqctl.fails(1, &format!("{line} --vhost shop")).await;

    assert!(refused("queue declare orders").await.contains("there is no virtual host"));
    assert_eq!(mqctl.says("vhost create shop --tag eu").await, "created the virtual host shop");
    assert_eq!(rows(&mqctl.ok("vhost list").await)[1..], ["/ classic - -", "shop classic eu -"]);
    assert_eq!(shop("queue declare orders --dry-run").await, "would create the queue orders");
    assert_eq!(shop("queue declare orders").await, "created the queue orders");
    assert!(refused("queue declare orders --transient").await.contains("inequivalent arg 'durable'"));
    assert_eq!(
        shop(r#"policy set short ^o {"max-length":9}"#).await,
        "set the policy short, for 1 queue so far"
    );
    assert_eq!(rows(&mqctl.ok("policy list").await)[1], r#"shop short ^o all 0 {"max-length":9}"#);

    shop("exchange create events --type topic").await;
    assert!(refused("exchange publish events x -k a.b").await.contains("no queue received"));
    shop("exchange bind events orders -k a.*").await;
    assert_eq!(shop("exchange publish events x -k a.b").await, "published 1 byte to events");
    assert!(
        refused(r#"exchange unbind events orders -k a.* --arguments {"n":1}"#).await.contains("no binding")
    );
    shop("exchange unbind events orders -k a.*").await;

    assert!(refused("queue undeclare orders --if-empty --yes").await.contains("not empty"));
    assert_eq!(mqctl.says("vhost delete shop --yes").await, "deleted the virtual host shop with 1 queue");
    assert_eq!(mqctl.json("topic list").await, json!([]));
    broker.stop_and_drain().await;
}

#[tokio::test]
async fn an_import_lists_what_would_be_lost_and_goes_on_only_when_told_to() {
    let mut broker = start().await.with_exchanges();
    let mqctl = serve(&mut broker).await;
    let shovel =
        json!({"component": "shovel", "vhost": "/", "name": "s", "value": {"src-uri": "amqp://u:secret@h"}});
    let file = json!({"queues": [{"vhost": "/", "name": "q", "durable": true}], "parameters": [shovel]});
    let import = async |flags: &str| {
        mqctl.run_with_input(&format!("definitions import - {flags}"), file.to_string()).await
    };
    let queues = async || {
        serde_json::from_str::<serde_json::Value>(&mqctl.ok("definitions export").await).unwrap()["queues"]
            .take()
    };

    let refused = import("").await;
    let (code, _, said) = outcome(&refused);
    assert!(code == 1 && said.contains("parameters[0]") && !said.contains("secret"), "{said}");
    assert!(outcome(&import("--skip-unsupported --dry-run").await).2.ends_with("would import queues: 1\n"));
    assert_eq!(queues().await, json!([]));
    assert_eq!(json_of(&import("--skip-unsupported -o json").await)["imported"], true);
    assert_eq!(queues().await[0]["name"], "q");
    broker.stop_and_drain().await;
}

#[tokio::test]
async fn an_import_attaches_a_queue_to_a_topic_only_when_told_to() {
    let mut broker = start().await.with_exchanges();
    let mqctl = serve(&mut broker).await;
    mqctl.ok("topic create ledger").await;
    let file = json!({"queues": [{"vhost": "/", "name": "ledger"}]});
    for (flags, expected_code, expected) in
        [("--dry-run", 1, "problem: "), ("--allow-collisions", 0, "note: ")]
    {
        let ran = mqctl.run_with_input(&format!("definitions import - {flags}"), file.to_string()).await;
        let (code, _, said) = outcome(&ran);
        assert!(code == expected_code && said.contains(expected) && said.contains("ledger"), "{said}");
    }
    assert!(mqctl.ok("definitions export").await.contains("ledger"));
    broker.stop_and_drain().await;
}

#[tokio::test]
async fn a_policy_that_can_delete_a_backlog_needs_consent() {
    let mut broker = start().await.with_exchanges();
    let mqctl = serve(&mut broker).await;
    mqctl.says("queue declare orders").await;
    mqctl.says(r#"queue declare events --arguments {"x-queue-type":"stream"}"#).await;
    mqctl.says("produce orders a b c d e").await;
    mqctl.says("produce events a b c").await;
    let needs_consent = async |line: &str, count: u32| {
        let said = mqctl.fails(2, line).await;
        assert!(said.contains(&format!("up to {count}")) && said.contains("--yes"), "{said}");
    };

    let short = r#"policy set short ^orders {"max-length":1}"#;
    needs_consent(short, 4).await;
    needs_consent(r#"policy set brief ^events {"max-age":"1h"}"#, 3).await;
    assert!(mqctl.says(&format!("{short} --dry-run")).await.contains("up to 4"));
    let import = async |limit: u32| {
        let policy =
            json!({"vhost": "/", "name": "short", "pattern": "^orders", "definition": {"max-length": limit}});
        mqctl.run_with_input("definitions import -", json!({"policies": [policy]}).to_string()).await
    };
    let refused = import(1).await;
    let (code, _, said) = outcome(&refused);
    assert!(code == 1 && said.contains("up to 4") && said.contains("policy set --yes"), "{said}");
    assert_eq!(mqctl.json("policy list").await, json!([]));
    assert_eq!(outcome(&import(5).await).0, 0);

    // The lower limit applies only when the policy with the higher priority is gone.
    mqctl.says(r#"policy set long ^orders {"max-length":100} --priority 1"#).await;
    mqctl.says(short).await;
    needs_consent("policy delete long", 4).await;
    assert_eq!(mqctl.json("queue list orders").await[0]["ready_count"], 5);

    assert!(mqctl.says("policy delete long --yes").await.contains("deleted the policy long"));
    broker.stop_and_drain().await;
}

#[tokio::test]
async fn a_length_limit_needs_consent_unless_every_dead_letter_has_a_route() {
    let mut broker = start().await.with_exchanges();
    let mqctl = serve(&mut broker).await;
    for line in [
        "queue declare parked",
        "queue declare orders",
        r#"queue declare bills --arguments {"x-dead-letter-exchange":"amq.fanout"}"#,
        "exchange bind amq.direct parked -k dead",
        "exchange bind amq.topic parked -k #",
        "produce orders a b c d e",
        "produce bills a b c d e",
    ] {
        mqctl.says(line).await;
    }

    for (exchange, key, has_route) in [
        ("missing", None, false),
        ("amq.fanout", None, false),
        ("amq.direct", None, false),
        ("amq.direct", Some("other"), false),
        ("", Some("orders"), false),
        ("amq.direct", Some("dead"), true),
        ("amq.topic", None, true),
        ("", Some("parked"), true),
    ] {
        let mut definition = json!({"max-length": 1, "dead-letter-exchange": exchange});
        if let Some(key) = key {
            definition["dead-letter-routing-key"] = key.into();
        }
        let said = mqctl.says(&format!("policy set short ^orders {definition} --dry-run")).await;
        assert_eq!(said.contains("up to 4"), !has_route, "{definition}: {said}");
    }

    let alter = "queue alter bills amqp --set length.max=1";
    let said = mqctl.fails(2, alter).await;
    assert!(said.contains("dead-letter route") && said.contains("up to 4"), "{said}");
    mqctl.says("exchange bind amq.fanout parked").await;
    mqctl.says(alter).await;
    broker.stop_and_drain().await;
}

#[tokio::test]
async fn deleting_a_queue_or_a_virtual_host_counts_its_messages_first() {
    let mut broker = start().await.with_exchanges();
    let mqctl = serve(&mut broker).await;
    mqctl.says("vhost create shop").await;
    for (queue, host, count) in [("orders", "shop", 2), ("orders:old", "shop", 1), ("orders", "/", 4)] {
        mqctl.says(&format!("queue declare {queue} --vhost {host}")).await;
        for _ in 0..count {
            mqctl.says(&format!("exchange publish amq.default x -k {queue} --vhost {host}")).await;
        }
    }

    for (line, expected) in [
        ("queue undeclare orders", "with 4 messages,"),
        ("queue undeclare orders --vhost shop", "with 2 messages,"),
        ("queue undeclare orders:old --vhost shop", "with 1 message,"),
        ("vhost delete shop", "with 2 queues and 3 messages,"),
    ] {
        let said = mqctl.fails(2, line).await;
        assert!(said.contains(expected), "{line}: {said}");
    }
    let said = mqctl.says("vhost delete shop --dry-run").await;
    assert_eq!(said, "would delete the virtual host shop with 2 queues and 3 messages");
    broker.stop_and_drain().await;
}

#[tokio::test]
async fn create_only_keeps_an_existing_virtual_host_or_policy() {
    let mut broker = start().await.with_exchanges();
    let mqctl = serve(&mut broker).await;
    for (first, second, list) in [
        ("vhost create shop --tag eu", "vhost create shop --tag us", "vhost list"),
        (r#"policy set p ^a {"max-length":5}"#, r#"policy set p ^b {"max-length":9}"#, "policy list"),
    ] {
        mqctl.says(&format!("{first} --create-only")).await;
        let before = mqctl.json(list).await;
        for options in ["--create-only", "--create-only --dry-run"] {
            let said = mqctl.fails(1, &format!("{second} {options}")).await;
            assert!(said.contains("already exists"), "{second}: {said}");
        }
        assert_eq!(mqctl.json(list).await, before, "{second}");

        mqctl.says(second).await;
        assert_ne!(mqctl.json(list).await, before, "{second}");
    }
    broker.stop_and_drain().await;
}
