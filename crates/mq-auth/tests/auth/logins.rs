//! Passwords and certificates: who gets in, who must wait, and when a session ends.

use crate::fixture::{Fixture, PASSWORD, basic, client, is_a_second_ago, rule};
use mq_auth::{CertificateRules, ConnectionLogins, Credentials, Options};
use mq_model::access::{Change, Mode, Origin, Rule, Rules};
use mq_tls::Certificate;
use mq_types::ErrorReason::{SessionExpired, Unauthenticated};
use std::sync::Arc;
use std::time::{Duration, Instant};

const WRONG: &str = "wrong user or password";

fn certificate(common_name: &str) -> Certificate {
    Certificate {
        subject: format!("CN={common_name},OU=apps"),
        common_name: Some(common_name.to_owned()),
        alternative_names: vec!["URI:spiffe://example/ns/Shop".to_owned()],
        expires_at_ms: i64::MAX,
    }
}

#[tokio::test]
async fn a_name_that_exists_and_one_that_does_not_are_answered_alike_attempt_by_attempt() {
    let fixture = Fixture::new().await;
    for user in ["alice", "nobody"] {
        let mut guessed_at = Instant::now();
        for number in 0..5 {
            guessed_at = Instant::now();
            assert_eq!(
                fixture.log_in_from("10.0.0.1", user, &format!("guess {number}")).await.login_error(),
                Some(WRONG),
                "{user}"
            );
        }
        let sixth = fixture.log_in_from("10.0.0.1", user, PASSWORD).await;
        let expected = "too many failed logins as this user from this address; try again in 1 s";
        assert!(sixth.login_error() == Some(expected) || is_a_second_ago(guessed_at), "{user}: {sixth:?}");
    }
}

#[tokio::test]
async fn only_the_pair_of_address_and_name_waits_and_twice_as_long_each_time() {
    let mut fixture = Fixture::new().await;
    let mut guessed_at = Instant::now();
    for last in 1..=5 {
        guessed_at = Instant::now();
        fixture.log_in_from(&format!("fd00::{last}"), "alice", &format!("guess {last}")).await;
    }
    let neighbour = fixture.log_in_from("fd00::6", "alice", PASSWORD).await;
    assert!(neighbour.user() == "anonymous" || is_a_second_ago(guessed_at), "it is the same /64");
    assert_eq!(fixture.log_in_from("fd01::1", "alice", PASSWORD).await.user(), "alice");
    assert_eq!(fixture.log_in_from("fd00::1", "admin", PASSWORD).await.user(), "admin");
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(fixture.log_in_from("fd00::1", "alice", PASSWORD).await.user(), "alice");
    guessed_at = Instant::now();
    assert_eq!(fixture.log_in_from("fd00::1", "alice", "guess").await.login_error(), Some(WRONG));
    let early = fixture.log_in_from("fd00::1", "alice", PASSWORD).await;
    let waits_longer = early.login_error().is_some_and(|why| why.ends_with("in 2 s"));
    assert!(waits_longer || is_a_second_ago(guessed_at), "{early:?}");
    fixture.set_password("alice", "a new password").await;
    assert_eq!(fixture.log_in_from("fd00::1", "alice", "a new password").await.user(), "alice");
}

#[tokio::test]
async fn an_address_that_fails_with_many_names_waits_with_all() {
    let fixture = Fixture::new().await;
    let mut checked = 0;
    let guess = async |number| fixture.log_in_from("10.0.0.1", &format!("u{number}"), "guess").await;
    // The address is forgiven a failure now and then, so it may be free again just after a refusal.
    let refusal = loop {
        if guess(checked).await.login_error() == Some(WRONG) {
            checked += 1;
            assert!(checked < 120, "the address never waits");
        } else if let Some(why) = fixture.log_in("alice").await.login_error() {
            break why.to_owned();
        } else {
            assert_eq!(guess(checked).await.login_error(), Some(WRONG), "only a real user has got in");
            checked += 1;
        }
    };
    assert!(checked >= 100, "only {checked} were checked");
    assert!(refusal.contains("as many users from this address"), "{refusal}");
    assert_eq!(fixture.log_in_from("10.0.0.2", "alice", PASSWORD).await.user(), "alice");
}

#[tokio::test]
async fn guesses_at_the_same_moment_are_no_more_than_one_after_the_other() {
    let fixture = Arc::new(Fixture::new().await);
    let mut guesses = tokio::task::JoinSet::new();
    for number in 0..100 {
        let fixture = Arc::clone(&fixture);
        guesses
            .spawn(async move { fixture.log_in_from("10.0.0.1", "alice", &format!("guess {number}")).await });
    }
    let checked =
        guesses.join_all().await.iter().filter(|session| session.login_error() == Some(WRONG)).count();
    assert!((5..10).contains(&checked), "{checked} were checked");
}

#[tokio::test]
async fn a_session_ends_with_its_password_and_with_its_user() {
    let mut fixture = Fixture::new().await;
    let first = fixture.log_in("alice").await;
    fixture.add(&["allow alice read topic:t"]);
    assert_eq!(fixture.refusal(&first), None);
    fixture.set_password("alice", PASSWORD).await;
    assert_eq!(fixture.authority.until_session_ends(&first).await.reason(), SessionExpired);
    let second = fixture.log_in("alice").await;
    fixture.change(&Change::DeleteUser("alice".to_owned()));
    assert_eq!(fixture.refusal(&second), Some(SessionExpired));
    fixture.create("alice", &[]).await;
    assert_eq!(fixture.refusal(&second), Some(SessionExpired), "this is another alice");
    assert!(!fixture.allows(&fixture.log_in("alice").await, "read topic:t"), "the rules went with the first");
}

#[tokio::test]
async fn a_client_that_had_its_password_before_its_user_is_told_to_call_again() {
    let mut fixture = Fixture::new().await;
    fixture.change(&Change::SetMode(Mode::Observe.into()));
    let logins = ConnectionLogins::new(client("10.0.0.1"), None);
    let early = logins.session(&fixture.authority, Some(&basic("bob", PASSWORD))).await;
    assert_eq!(fixture.refusal(&early), None);
    fixture.create("bob", &[]).await;
    fixture.change(&Change::SetMode(Mode::Enforce.into()));
    assert_eq!(fixture.refusal(&early), Some(SessionExpired));
    assert_eq!(logins.session(&fixture.authority, Some(&basic("bob", PASSWORD))).await.user(), "bob");
}

#[tokio::test]
async fn a_connection_remembers_each_login_by_itself() {
    let fixture = Fixture::new().await;
    let logins = ConnectionLogins::new(client("10.0.0.1"), Some(certificate("alice")));
    let user = async |header: Option<Vec<u8>>| {
        logins.session(&fixture.authority, header.as_deref()).await.user().to_owned()
    };
    for _ in 0..10 {
        assert_eq!(
            user(Some(basic("admin", "guess"))).await,
            "anonymous",
            "no falling back on the certificate"
        );
        assert_eq!(user(Some(basic("admin", PASSWORD))).await, "admin", "a repeated mistake counts once");
        assert_eq!(user(None).await, "alice");
    }
    for number in 0..5 {
        fixture.log_in_from("10.0.0.1", "admin", &format!("guess {number}")).await;
    }
    assert_eq!(
        user(Some(basic("admin", PASSWORD))).await,
        "admin",
        "guesses of a neighbour throw nobody out"
    );
}

#[tokio::test]
async fn a_malformed_header_logs_nobody_in() {
    let fixture = Fixture::new().await;
    for header in [
        &b"Basic"[..],
        b"Basic !!!",
        b"Basic YWRtaW4=",
        b"Basic YWRtaW46",
        b"Bearer x",
        b"Digest x",
        b"\xff \xff",
    ] {
        let session =
            fixture.authority.log_in(&client("10.0.0.1"), Credentials::from_authorization(header)).await;
        assert_eq!(fixture.refusal(&session), Some(Unauthenticated), "{header:?}");
    }
}

#[tokio::test]
async fn a_certificate_counts_while_it_is_valid_and_its_user_exists() {
    let mut fixture = Fixture::with(Options::default()).await;
    let log_in = async |shown| {
        fixture.authority.log_in(&client("10.0.0.1"), Credentials::from_certificate(shown)).await
    };
    let alice = log_in(certificate("alice")).await;
    assert_eq!((alice.user(), alice.method()), ("alice", Some("certificate")));
    for refused in
        [certificate("bob"), certificate("local"), Certificate { expires_at_ms: 1, ..certificate("alice") }]
    {
        assert_eq!(fixture.refusal(&log_in(refused).await), Some(Unauthenticated));
    }
    fixture.change(&Change::DeleteUser("alice".to_owned()));
    assert_eq!(fixture.refusal(&alice), Some(SessionExpired));
}

#[tokio::test]
async fn a_kafka_acl_that_allows_something_admits_the_certificate_of_its_principal() {
    for (user_rules, acl, holder, expected) in [
        ("", "allow CN=etl,OU=apps", "etl", Some("CN=etl,OU=apps")),
        ("", "allow etl", "etl", Some("etl")),
        ("", "allow CN=alice,OU=apps", "alice", Some("alice")),
        ("", "allow *", "etl", None),
        ("", "deny CN=alice,OU=apps", "alice", None),
        ("", "deny CN=alice,OU=ops", "alice", Some("alice")),
        ("RULE:CN=(.*),OU=apps/$1/", "deny CN=alice,OU=apps", "alice", Some("alice")),
        ("DEFAULT", "allow CN=alice,OU=apps", "alice", Some("CN=alice,OU=apps")),
        ("DEFAULT", "deny CN=etl,OU=apps", "etl", None),
        ("RULE:CN=(.*),OU=ops/$1/", "allow CN=etl,OU=apps", "etl", None),
    ] {
        let options = Options { certificate_rules: user_rules.parse().unwrap(), ..Options::default() };
        let mut fixture = Fixture::with(options).await;
        let added = Rule { origin: Origin::Kafka.into(), ..rule(&format!("{acl} read topic:orders")) };
        fixture.change(&Change::AddRules(Rules { rules: vec![added.clone()] }));

        let credentials = Credentials::from_certificate(certificate(holder));
        let session = fixture.authority.log_in(&client("10.0.0.1"), credentials).await;
        assert_eq!(session.logged_in_user(), expected, "{user_rules} {acl}");
        assert_eq!(fixture.allows(&session, "read topic:orders"), expected == Some(added.subject.as_str()));
    }
}

#[test]
fn the_first_rule_that_matches_a_whole_name_gives_the_user() {
    let user = |rules: &str| rules.parse::<CertificateRules>().unwrap().user_of(&certificate("Ada"));
    assert_eq!(user("").unwrap(), "Ada");
    assert_eq!(user("DEFAULT").unwrap(), "CN=Ada,OU=apps");
    assert_eq!(
        user("RULE:^CN=(.*?),OU=ops$/$1/, RULE:CN=([^,]+),OU=(.*)/$1_$2/L,DEFAULT").unwrap(),
        "ada_apps"
    );
    assert_eq!(user(r"RULE:URI:spiffe:\/\/example\/ns\/(\w+)/$1/U").unwrap(), "SHOP");
    assert_eq!(user("RULE:CN=Ad/admin/"), None);
    for invalid in ["CN=(.*)", "RULE:(/x/", "RULE:a)|(b/x/", "RULE:a/b", "DEFAULT DEFAULT"] {
        assert!(invalid.parse::<CertificateRules>().is_err(), "{invalid}");
    }
}

#[tokio::test]
async fn clients_that_repeat_old_passwords_lock_nobody_out() {
    let fixture = Fixture::new().await;
    for old in ["january", "february"].into_iter().cycle().take(200) {
        let session = fixture.log_in_from("10.0.0.1", "alice", old).await;
        assert_eq!(session.login_error(), Some("wrong user or password"));
    }
    assert_eq!(fixture.log_in("alice").await.user(), "alice");
}
