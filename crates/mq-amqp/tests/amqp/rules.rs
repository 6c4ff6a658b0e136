//! Which rules match a queue, and what it takes to change one, through AMQP and through the calls of the other ports.

use crate::client::{Client, declare};
use crate::logins::start_secured;
use crate::user_ids::create_topic;
use mq_amqp_wire::Method;
use mq_broker::access::{Change, Operation, Resource, ResourceType, Rule, Rules};
use mq_broker::api::Error;
use mq_broker::auth::Credentials;
use mq_broker::groups::{self, Heartbeat, Subscription};
use mq_broker::{BrokerSession, ResolvedPartition, Session, queues};
use mq_exchanges::{QueueDeclaration, VirtualHost};
use mq_testkit::Running;
use mq_types::ErrorReason;

/// The broker as a client of another port calls it.
pub(crate) async fn session_of(running: &Running, user: &str) -> BrokerSession {
    let (client, credentials) =
        (Session::anonymous(running.address(), "test"), Credentials::from_password(user, "correct horse"));
    running.broker.with_session(running.broker.authority().log_in(&client, credentials).await)
}

pub(crate) async fn connect_as(running: &Running, user: &str) -> Client {
    let response = format!("\0{user}\0correct horse");
    Client::connect(running.address()).await.log_in("PLAIN", response.as_bytes()).await.unwrap()
}

/// Gives ada these rules and no others: `allow read topic:a.*, deny all group:b`.
pub(crate) async fn set_rules(running: &Running, rules: &str) {
    let parse = |text: &str| {
        let [effect, operation, resource] = Vec::from_iter(text.splitn(3, ' '))[..] else { panic!("{text}") };
        let operation = ResourceType::Topic.operations().iter().find(|known| known.to_string() == operation);
        let (kind, name) = match resource.split_once(':') {
            Some(("topic", name)) => (ResourceType::Topic, name),
            Some((_, name)) => (ResourceType::Group, name),
            None => (ResourceType::Cluster, ""),
        };
        let (name, is_prefix) = (name.trim_end_matches('*').to_owned(), name.ends_with('*'));
        Rule {
            subject: "ada".to_owned(),
            resource: Resource { kind: kind.into(), name, is_prefix },
            operation: Operation::into(*operation.unwrap()),
            deny: effect == "deny",
            ..Rule::default()
        }
    };
    let (local, rules) = (running.local(), Vec::from_iter(rules.split_terminator(", ").map(parse)));
    let before = local.access().all().unwrap().rules.iter().cloned().collect::<Vec<_>>();
    if !before.is_empty() {
        local.access().change(Change::RemoveRules(Rules { rules: before }), false).await.unwrap();
    }
    if !rules.is_empty() {
        local.access().change(Change::AddRules(Rules { rules }), false).await.unwrap();
    }
}

/// Joins a group whose members read the topics that match a pattern.
pub(crate) fn join(pattern: &str) -> Heartbeat {
    let subscription = Some(Subscription { pattern: pattern.to_owned(), ..Subscription::default() });
    Heartbeat { group: "g".to_owned(), member: "m".to_owned(), subscription, ..Heartbeat::default() }
}

/// Declares a queue, and returns its partition.
async fn declare_in(running: &Running, host: &str, name: &str) -> ResolvedPartition {
    let host = VirtualHost::open(running.exchanges(), &running.local(), host);
    host.administration().set_host(Default::default(), false).await.unwrap();
    host.declare_queue(name, Some(QueueDeclaration::default())).await.unwrap();
    host.queue(name).await.unwrap().queue.partition(0).unwrap().resolved()
}

const QUEUES: [(&str, &str); 9] = [
    ("/", "jobs"),
    ("/", "prod.jobs"),
    ("prod", "jobs"),
    ("prod", "two words"),
    ("prod", "eu.jobs"),
    ("prod.eu", "jobs"),
    ("team_a", "jobs"),
    ("team/a", "jobs"),
    ("shop/eu", "jobs"),
];

/// Rules, and an `x` for each of the [`QUEUES`] that they let their user read.
const MATCHES: [(&str, &str); 17] = [
    ("allow read topic:*", "xxxxxxxxx"),
    ("allow read topic:pro*", ".xxxxx..."),
    ("allow read topic:prod.*", "..xxx...."),
    ("allow read topic:prod.eu.*", ".....x..."),
    ("allow read topic:team_a.*", "......x.."),
    ("allow read topic:shop_eu.*", "........x"),
    ("allow read topic:jobs, allow read topic:prod.jobs", "xx......."),
    ("allow read topic:team_a.jobs-61ce5877", ".......x."),
    ("allow read topic:/*", "xx......."),
    ("allow read topic:prod/*", "..xxx...."),
    ("allow read topic:team%2Fa/jobs, allow read topic:prod/eu.*", "....x..x."),
    ("allow read topic:*, deny read topic:prod.jobs", "x..xxxxxx"),
    ("allow read topic:*, deny read topic:prod.eu.jobs", "xxxxx.xxx"),
    ("allow read topic:*, deny read topic:prod.*", "x....xxxx"),
    ("allow read topic:*, deny read topic:team_a.jobs", "xxxxxx.xx"),
    ("allow read topic:*, deny read topic:prod/two words", "xxx.xxxxx"),
    ("allow read topic:prod/*, deny read topic:prod.jobs", "...xx...."),
];

#[tokio::test]
async fn a_rule_matches_only_in_its_virtual_host_on_every_port() {
    let (running, mut partitions) = (start_secured(None).await, Vec::new());
    for (host, name) in QUEUES {
        partitions.push(declare_in(&running, host, name).await);
    }
    let ada = session_of(&running, "ada").await;
    for (rules, expected) in MATCHES {
        set_rules(&running, rules).await;
        let listed = ada.image();
        for (((host, name), partition), mark) in QUEUES.iter().zip(&partitions).zip(expected.chars()) {
            let consumes = VirtualHost::open(running.exchanges(), &ada, host).queue(name).await.is_ok();
            let fetches = ada.fetch(partition, 0, 1).await.is_ok();
            let resource = Resource::in_host(host, name);
            let rule =
                running.local().access().explain("ada", running.address().ip(), Operation::Read, &resource);
            let is_explained = rule.unwrap().is_some_and(|rule| !rule.deny);
            assert_eq!([consumes, fetches, is_explained], [mark == 'x'; 3], "{rules}: {resource}");
            if !rules.contains("deny") {
                assert_eq!(listed.topic(&partition.topic.name).is_some(), mark == 'x', "{rules}: {resource}");
            }
        }
    }
}

#[tokio::test]
async fn no_topic_exchange_or_pattern_leads_into_another_virtual_host() {
    let running = start_secured(None).await;
    for host in ["prod", "prod.eu", "team_a", "team/a"] {
        declare_in(&running, host, "q").await;
    }
    let ada = session_of(&running, "ada").await;
    set_rules(&running, "allow all topic:prod.*, allow all topic:team_a.*, allow read group:g").await;
    let fanout = mq_broker::image::Exchange { kind: "fanout".to_owned(), ..Default::default() };
    for (host, code) in [("prod", None), ("prod.eu", Some(403))] {
        let declared = VirtualHost::open(running.exchanges(), &ada, host)
            .declare_exchange("x", Some(fanout.clone()))
            .await;
        assert_eq!(declared.err().map(|refusal| refusal.code), code, "{host}");
    }
    let joined = ada.groups().call(groups::Request::Heartbeat(join(r"prod\..*"))).await;
    assert_eq!(joined.err().map(|error| error.reason()), Some(ErrorReason::Forbidden));

    // The first topic waits for the queue `jobs` of `team/a`. The second stays a plain one when a queue adopts it.
    for (topic, is_seen) in [("team_a.jobs-61ce5877", false), ("prod.events", true)] {
        create_topic(&running.local(), topic, 1).await;
        assert_eq!(ada.topic(topic).is_ok(), is_seen, "{topic}");
        assert_eq!(declare_in(&running, "/", topic).await.topic.name == topic, is_seen, "{topic}");
        assert_eq!(ada.topic(topic).is_ok(), is_seen, "{topic}");
    }
}

#[tokio::test]
async fn changing_a_queue_takes_the_same_right_on_every_port() {
    let running = start_secured(None).await;
    connect_as(&running, "admin").await.ok(&declare("q", false, &[])).await;
    let of = running.local().queues().find("q", "amqp").unwrap().partition(0).unwrap();
    let (mut client, ada) = (connect_as(&running, "ada").await, session_of(&running, "ada").await);
    let is_allowed = |result: Result<u64, Error>| {
        result.inspect_err(|error| assert_eq!(error.reason(), ErrorReason::Forbidden)).is_ok()
    };
    for (rules, may_change) in [
        ("allow read topic:*, allow read group:*", false),
        ("allow read topic:q, allow write topic:q, allow alter topic:q", false),
        ("allow all topic:q, deny alter group:*", false),
        ("allow delete topic:q, allow alter group:amqp", false),
        ("allow read topic:q, allow alter group:amqp", true),
        ("allow read topic:q, allow delete topic:q", true),
    ] {
        set_rules(&running, &format!("{rules}, allow alter-configs topic:q")).await;
        client.send(&Method::QueuePurge { queue: "q".to_owned(), no_wait: false });
        match may_change {
            true => assert_eq!(client.method().await, Method::QueuePurgeOk { messages: 0 }, "{rules}"),
            false => assert_eq!(client.channel_error().await.0, 403, "{rules}"),
        }
        for change in [queues::Operation::Purge(false), queues::Operation::Restart(0)] {
            assert_eq!(is_allowed(ada.queues().change(&of, change).await), may_change, "{rules}");
        }
        // A short time to live would purge too. Configuring takes no right to read.
        let configured =
            ada.queues().configure("q", "amqp", [("ttl.ms".into(), "1".into())].into(), vec![]).await;
        let may_configure = may_change || !rules.contains("read") && !rules.contains("deny");
        assert_eq!(is_allowed(configured.map(|_| 0)), may_configure, "{rules}");
    }

    set_rules(&running, "allow all topic:q, deny all group:amqp").await;
    assert!(ada.queues().list().is_empty());
    assert!(!is_allowed(ada.queues().delete(&of.queue).await.map(|()| 0)));
    assert_eq!(
        VirtualHost::open(running.exchanges(), &ada, "/")
            .delete_queue("q", false, false)
            .await
            .unwrap_err()
            .code,
        403
    );
    client.send(&Method::BasicGet { queue: "q".to_owned(), no_ack: true });
    assert_eq!(client.channel_error().await.0, 403);
}
