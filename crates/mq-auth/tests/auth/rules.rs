//! What rules allow, in each mode.

use crate::fixture::{Fixture, PASSWORD, client, rule};
use mq_auth::{AmqpName, Options, Permission, Session, Sharing};
use mq_model::access::{
    Change, HostPermission, Mode, Operation, Origin, Rule, Rules, SetPermission, Subject,
};
use mq_types::ErrorReason;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

#[tokio::test]
async fn nothing_is_allowed_without_a_rule_and_a_rule_allows_no_more_than_it_says() {
    let mut fixture = Fixture::new().await;
    let alice = fixture.log_in("alice").await;
    assert!(!fixture.allows(&alice, "describe topic:orders"));
    fixture.add(&["allow alice read topic:orders", "allow alice create topic:new"]);
    assert!(fixture.allows(&alice, "read topic:orders") && fixture.allows(&alice, "describe topic:orders"));
    for asked in [
        "write topic:orders",
        "read topic:orders2",
        "read topic:order",
        "read group:orders",
        "describe topic:new",
    ] {
        assert!(!fixture.allows(&alice, asked), "{asked}");
    }
}

#[tokio::test]
async fn no_prefix_role_or_administrator_hides_a_deny() {
    let mut fixture = Fixture::new().await;
    fixture.create("bob", &["reader"]).await;
    fixture.add(&[
        "allow alice all topic:pay*",
        "deny * read topic:pay.secret",
        "deny alice all topic:pay.x*",
    ]);
    for user in ["alice", "bob", "admin"] {
        let session = fixture.log_in(user).await;
        assert!(fixture.allows(&session, "read topic:pay.public"), "{user}");
        assert!(!fixture.allows(&session, "read topic:pay.secret"), "{user}");
        assert!(fixture.allows(&session, "describe topic:pay.secret"), "only reading is denied");
        assert!(!fixture.allows(&session, "read topic:pay*"), "a part of the prefix is denied");
        assert_eq!(fixture.allows(&session, "describe topic:pay.xy"), user != "alice");
    }
    let permission = Permission::topic(Operation::Read, "pay.secret");
    let deciding = fixture.authority.explain("alice", [10, 0, 0, 1].into(), permission);
    assert_eq!(deciding, Some(rule("deny * read topic:pay.secret")));
}

#[tokio::test]
async fn built_in_roles_do_what_their_names_say() {
    let mut fixture = Fixture::new().await;
    let asked =
        ["read topic:t", "read group:g", "write topic:t", "create topic:t", "alter group:g", "alter cluster"];
    for (role, expected) in
        [("reader", "yy----"), ("writer", "--y---"), ("operator", "---yyy"), ("admin", "yyyyyy")]
    {
        fixture.create(&format!("a-{role}"), &[role]).await;
        let session = fixture.log_in(&format!("a-{role}")).await;
        let allowed =
            String::from_iter(asked.map(|asked| if fixture.allows(&session, asked) { 'y' } else { '-' }));
        assert_eq!(allowed, expected, "{role}");
        assert_eq!(fixture.authority.authorize_administrator(&session).is_ok(), role == "admin");
        assert_eq!(fixture.authority.authorize_producer(&session).is_ok(), role != "reader", "{role}");
    }
}

#[tokio::test]
async fn a_rule_for_a_network_applies_there_however_the_address_is_written() {
    let mut fixture = Fixture::new().await;
    fixture.add(&[
        "allow alice read topic:t 10.0.0.0/8",
        "deny alice read topic:t 10.6.6.6",
        "allow alice read topic:t fd00::/8",
    ]);
    let from = [("10.1.2.3", true), ("::ffff:10.1.2.3", true), ("fd00::1", true), ("11.0.0.1", false)];
    for (ip, expected) in from.into_iter().chain([("10.6.6.6", false), ("::ffff:10.6.6.6", false)]) {
        assert_eq!(
            fixture.allows(&fixture.log_in_from(ip, "alice", PASSWORD).await, "read topic:t"),
            expected,
            "{ip}"
        );
    }
}

#[tokio::test]
async fn a_pattern_is_judged_by_all_that_it_could_ever_match() {
    let mut fixture = Fixture::new().await;
    fixture.add(&[
        "allow alice read topic:a.*",
        "allow alice read topic:b",
        "deny alice read topic:a.secret",
    ]);
    let alice = fixture.log_in("alice").await;
    let allows = |pattern| {
        let topics = Permission::topics_matching(pattern);
        topics.iter().all(|topics| fixture.authority.allows(&alice, Permission::on(Operation::Read, topics)))
    };
    for pattern in [r"a\.eu\..*", r"b|a\.x.+", r"a\.(eu|us)-\d+"] {
        assert!(allows(pattern), "{pattern}");
    }
    for pattern in [".*", r"a\..*", r"a.eu.*", "b.?", r"a\.x|c", "(?i)b", r"a\.s.*", "(", r"b|a\.x)|(.*"] {
        assert!(!allows(pattern), "{pattern}");
    }
}

#[tokio::test]
async fn only_enforcing_refuses_but_access_is_always_for_administrators() {
    let mut fixture = Fixture::new().await;
    let sessions = [
        client("127.0.0.1"),
        fixture.log_in_from("10.0.0.1", "unknown", "wrong").await,
        fixture.log_in("alice").await,
    ];
    let impostor = fixture.log_in_from("10.0.0.1", "admin", "wrong").await;
    for mode in [Mode::Open, Mode::Observe, Mode::Enforce] {
        fixture.change(&Change::SetMode(mode.into()));
        for session in &sessions {
            assert_eq!(fixture.allows(session, "write topic:t"), mode != Mode::Enforce, "{mode} {session}");
            assert!(fixture.authority.authorize_administrator(session).is_err(), "{mode} {session}");
        }
        assert!(!fixture.allows(&impostor, "write topic:t"), "{mode}");
        assert!(fixture.allows(&Session::local("socket"), "write topic:t"));
        fixture.authority.authorize_administrator(&Session::local("socket")).unwrap();
    }
    let forwarded = Session::forwarded("admin", ([10, 0, 0, 1], 9).into(), "grpc".to_owned());
    assert_eq!(fixture.refusal(&forwarded), Some(ErrorReason::Unauthenticated));
}

#[tokio::test]
async fn a_broker_that_strangers_reach_enforces_in_every_mode() {
    let mut fixture = Fixture::with(Options { always_enforces: true, ..Options::default() }).await;
    fixture.change(&Change::SetMode(Mode::Open.into()));
    assert_eq!(fixture.refusal(&client("127.0.0.1")), Some(ErrorReason::Unauthenticated));
}

#[tokio::test]
async fn compiled_rules_decide_as_a_scan_of_all_rules_does() {
    let mut fixture = Fixture::new().await;
    fixture.create("bob", &["writer"]).await;
    let (bob, names) = (fixture.log_in("bob").await, ["a", "ab", "abc", "b", "é", "éa"]);
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    for _ in 0..300 {
        let rules = Vec::from_iter((0..random.random_range(1..8)).map(|_| {
            let mut pick = |words: &[&str]| (*words.choose(&mut random).unwrap()).to_owned();
            let (effect, subject) = (
                pick(&["allow", "allow", "deny"]),
                pick(&["bob", "alice", "*", "role:writer", "role:reader"]),
            );
            let (operation, name, rest) =
                (pick(&["read", "delete", "describe", "all"]), pick(&names), pick(&["", "*"]));
            rule(&format!("{effect} {subject} {operation} group:{name}{rest}"))
        }));
        fixture.change(&Change::AddRules(Rules { rules: rules.clone() }));
        for (name, operation) in
            names.iter().flat_map(|name| [(name, Operation::Read), (name, Operation::Describe)])
        {
            let applies = |rule: &&Rule| {
                matches!(rule.subject(), Subject::User("bob") | Subject::Role("writer") | Subject::Everybody)
                    && rule.covers(operation)
                    && (rule.resource.name == *name
                        || (rule.resource.is_prefix && name.starts_with(&rule.resource.name)))
            };
            let applying = Vec::from_iter(rules.iter().filter(applies));
            let expected = !applying.is_empty() && applying.iter().all(|rule| !rule.deny);
            assert_eq!(
                fixture.allows(&bob, &format!("{operation} group:{name}")),
                expected,
                "{name} {rules:?}"
            );
        }
        fixture.change(&Change::RemoveRules(Rules { rules }));
    }
}

#[tokio::test]
async fn revoking_the_last_permission_opens_neither_hosts_nor_queues() {
    let mut fixture = Fixture::new().await;
    fixture.create("app", &[]).await;
    let acl = Rule { origin: Origin::Kafka.into(), ..rule("allow alice read topic:orders") };
    fixture.change(&Change::AddRules(Rules { rules: vec![acl] }));
    let (alice, app) = (fixture.log_in("alice").await, fixture.log_in("app").await);
    let queue = AmqpName::new("/", "orders", "orders".into(), Sharing::Shared, std::iter::empty());

    let Fixture { authority, mut access } = fixture;
    for (permission, is_open) in [(None, true), (Some(HostPermission::default()), false), (None, false)] {
        let set = SetPermission { user: "app".to_owned(), host: "/".to_owned(), permission };
        let mut next = access.changed(&Change::SetPermission(set.into())).unwrap();
        next.keep_restrictions_of(&access);
        access = next.into();
        authority.set_access(&access);
        assert_eq!(authority.allows(&alice, Permission::queue(Operation::Read, &queue)), is_open);
        assert_eq!(authority.amqp(&app).authorize_host("shop").is_ok(), is_open);
    }
}
