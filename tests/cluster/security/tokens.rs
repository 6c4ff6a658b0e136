//! Tokens against a real broker, and the log's silence about all credentials.

use super::provider::{AUDIENCE, ISSUER, SigningKey, claims};
use super::socket::{exchange, http, tls};
use super::{assert_has, client, password};
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_client::{ConsumerOptions, Credentials, ProducerOptions, ProducerRecord};
use mq_tests::process::scratch;
use mq_tests::secured::{Secured, stderr, stdout};
use serde_json::json;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

fn start(dir: &Path, key: &SigningKey, log_level: &str) -> Secured {
    let keys = dir.join("keys.json");
    fs::write(&keys, json!({"keys": [key.jwk()]}).to_string()).unwrap();
    let environment = [
        ("MQ__OIDC__ISSUER", ISSUER),
        ("MQ__OIDC__AUDIENCE", AUDIENCE),
        ("MQ__OIDC__KEYS", keys.to_str().unwrap()),
        ("MQ__OIDC__ROLES_CLAIM", "realm.roles"),
        ("MQ__TELEMETRY__LEVEL", log_level),
    ];
    let broker = Secured::start(dir, &environment);
    broker.admin("topic create orders");
    broker
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_end_with_their_token_and_go_on_with_the_next_one() {
    let (dir, key) = (scratch(), Arc::new(SigningKey::new("today")));
    let broker = start(dir.path(), &key, "info");
    let (grpc, certs) = (broker.mqd.grpc, &broker.certs);
    let signing = Arc::clone(&key);
    let renewing = client(grpc, certs, Credentials::token_from(move || signing.sign(&claims(5)))).await;
    let producer = renewing.producer("orders", ProducerOptions::default()).await.unwrap();
    let mut consumer = renewing.consumer("billing", ["orders"], ConsumerOptions::default()).await.unwrap();
    // The first group has waited for the coordinators to be created, which must not use up the life of this token.
    let stale = client(grpc, certs, Credentials::token(key.sign(&claims(6)))).await;
    let long_expired_at = Instant::now() + Duration::from_secs(8);
    let mut stale = stale.consumer("stale", ["orders"], ConsumerOptions::default()).await.unwrap();

    let mut offset = 0;
    loop {
        let is_late = Instant::now() > long_expired_at;
        assert_eq!(producer.send(ProducerRecord::value("order")).await.await.unwrap().offset, offset);
        while consumer.next().await.unwrap().records.last().is_none_or(|record| record.offset < offset) {}
        if is_late {
            break;
        }
        offset += 1;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let error = loop {
        match stale.next().await {
            Ok(fetched) => assert!(fetched.records.iter().all(|record| record.offset < offset)),
            Err(error) => break error,
        }
    };
    assert_has(&error.to_string(), "expired");
}

#[test]
fn a_token_with_200_groups_logs_in() {
    let (dir, key) = (scratch(), SigningKey::new("today"));
    let broker = start(dir.path(), &key, "info");
    let mut claims = claims(600);
    let groups = (0..199).map(|number| format!("{number:064}")).chain(["reader".to_owned()]);
    claims["realm"]["roles"] = json!(Vec::from_iter(groups));
    let file = dir.path().join("token");
    fs::write(&file, key.sign(&claims)).unwrap();
    assert_has(&stdout(&broker.mqctl(&format!("--token-file {} topic list", file.display()))), "orders");
}

#[test]
fn no_credential_is_logged_even_at_level_trace() {
    let (dir, key) = (scratch(), SigningKey::new("today"));
    let broker = start(dir.path(), &key, "trace");
    let file = |name: &str, secret: &str| {
        fs::write(dir.path().join(name), secret).unwrap();
        dir.path().join(name).display().to_string()
    };
    let (token, old_token) = (key.sign(&claims(600)), key.sign(&claims(-600)));
    let (right, wrong) = ("right-password-3141", "wrong-password-2718");
    broker.admin(&format!(
        "user create billing --role reader,writer --new-password-file {}",
        file("right", right)
    ));
    stdout(
        &broker.mqctl(&format!("--user billing --password-file {} produce orders tea", file("right", right))),
    );
    stderr(&broker.mqctl(&format!("--user billing --password-file {} topic list", file("wrong", wrong))));
    // People do type their password where the name belongs.
    stderr(&broker.mqctl(&format!("--user {wrong} --password-file {} topic list", file("right", right))));
    assert_eq!(
        stdout(&broker.mqctl(&format!("--token-file {} consume orders -o start:end", file("token", &token)))),
        "tea\n"
    );
    stderr(&broker.mqctl(&format!("--token-file {} topic list", file("token", &old_token))));
    let logins = [right, wrong].map(|password| format!("billing:{password}"));
    for login in &logins {
        exchange(tls(broker.mqd.admin, &broker.certs, None), &http("GET /metrics", Some(login)));
    }

    let log = broker.mqd.log();
    assert!(log.contains("TRACE") && log.contains(r#""result":"refused""#));
    let key_line =
        fs::read_to_string(broker.certs.join("mq1/tls.key")).unwrap().lines().nth(1).unwrap().to_owned();
    let signatures = [&token, &old_token].map(|token| token.rsplit('.').next().unwrap().to_owned());
    let plain =
        [right.to_owned(), wrong.to_owned(), password(&broker.certs.join("admin.password")), key_line];
    for secret in plain.into_iter().chain(signatures).chain(logins.map(|login| BASE64_STANDARD.encode(login)))
    {
        let bytes = format!("{:?}", secret.as_bytes());
        let leak =
            log.lines().find(|line| line.contains(&secret) || line.contains(bytes.trim_matches(['[', ']'])));
        assert_eq!(leak, None);
    }
}
