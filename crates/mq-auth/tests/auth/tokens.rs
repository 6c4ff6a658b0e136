//! Tokens: the right one gets in, no other does, and a session lasts no longer than its token and its key.

use crate::fixture::{Fixture, client};
use crate::provider::{AUDIENCE, ISSUER, SigningKey, claims, unsigned};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use mq_auth::{Authority, Credentials, OidcOptions, Options, Session};
use mq_model::image::ActingUser;
use mq_types::ErrorReason::{SessionExpired, Unauthenticated};
use ring::hmac;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::sync::{Arc, Mutex};
use tempfile::NamedTempFile;

fn options(issuer: &str, keys: &str) -> Options {
    let oidc = OidcOptions {
        issuer: issuer.to_owned(),
        audience: AUDIENCE.to_owned(),
        audience_claim: "aud".to_owned(),
        keys: keys.to_owned(),
        ca_file: None,
        user_claim: "sub".to_owned(),
        user_prefix: "oidc:".to_owned(),
        roles_claim: "realm.roles".to_owned(),
    };
    Options { oidc: Some(oidc), ..Options::default() }
}

async fn with_keys(keys: &Value) -> (Fixture, NamedTempFile) {
    let file = NamedTempFile::new().unwrap();
    let fixture = Fixture::with(options(ISSUER, file.path().to_str().unwrap())).await;
    replace_keys(&fixture, &file, keys).await;
    (fixture, file)
}

async fn replace_keys(fixture: &Fixture, file: &NamedTempFile, keys: &Value) {
    std::fs::write(file, json!({"keys": keys}).to_string()).unwrap();
    fixture.authority.load_token_keys().await.unwrap();
}

async fn log_in(fixture: &Fixture, token: &str) -> Session {
    let credentials = Credentials::from_authorization(format!("bearer {token}").as_bytes());
    fixture.authority.log_in(&client("10.0.0.1"), credentials).await
}

fn with(claim: &str, value: Value) -> Value {
    let mut claims = claims(600);
    claims[claim] = value;
    claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    claims
}

#[tokio::test]
async fn a_token_brings_its_roles_and_is_never_a_user_with_a_password() {
    let key = SigningKey::new("1");
    let (fixture, _file) = with_keys(&json!([{"kty": "unknown"}, key.jwk()])).await;
    let ada = log_in(&fixture, &key.sign(&claims(600))).await;
    assert_eq!((ada.user(), ada.method()), ("oidc:ada", Some("token")));
    assert_eq!(fixture.authority.roles(&ada), ["reader", "writer"]);
    assert!(fixture.allows(&ada, "write topic:t") && !fixture.allows(&ada, "delete topic:t"));
    let namesake = log_in(&fixture, &key.sign(&with("sub", json!("admin")))).await;
    assert!(fixture.authority.authorize_administrator(&namesake).is_err());
}

#[tokio::test]
async fn later_work_for_a_token_keeps_its_roles_and_its_address_and_follows_the_rules() {
    let key = SigningKey::new("1");
    let (mut fixture, file) = with_keys(&json!([key.jwk()])).await;
    let user = fixture.authority.acting_user(&log_in(&fixture, &key.sign(&claims(600))).await);
    replace_keys(&fixture, &file, &json!([SigningKey::new("2").jwk()])).await;
    let session = Session::acting_for(&user);
    assert!(fixture.allows(&session, "write topic:t") && !fixture.allows(&session, "delete topic:t"));
    let deleted = Session::acting_for(&ActingUser { is_deleted: true, ..user });
    assert_eq!(fixture.refusal(&deleted), Some(SessionExpired));
    fixture.add(&["deny * write topic:t 10.0.0.1"]);
    assert!(!fixture.allows(&session, "write topic:t"));
}

#[tokio::test]
async fn a_token_that_another_implementation_has_signed_with_rsa_is_accepted() {
    let sample: Value = serde_json::from_str(include_str!("rs256.json")).unwrap();
    let (fixture, _file) = with_keys(&sample["keys"]).await;
    let token = sample["token"].as_str().unwrap();
    assert_eq!(log_in(&fixture, token).await.user(), "oidc:ada");
    let forged =
        unsigned(&json!({"alg": "RS256", "kid": "rsa"}), &claims(600)) + &token[token.rfind('.').unwrap()..];
    assert_eq!(log_in(&fixture, &forged).await.user(), "anonymous");
}

#[tokio::test]
async fn forged_old_and_foreign_tokens_are_refused() {
    let (key, secret) = (SigningKey::new("1"), b"a shared secret, published by mistake");
    let (fixture, _file) =
        with_keys(&json!([key.jwk(), {"kty": "oct", "kid": "2", "k": BASE64.encode(secret)}])).await;
    let by_hmac = |kid: &str, secret: &[u8]| {
        let message = unsigned(&json!({"alg": "HS256", "kid": kid}), &claims(600));
        format!(
            "{message}.{}",
            BASE64.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message.as_bytes()))
        )
    };
    let public_key = [
        &[4][..],
        &BASE64.decode(key.jwk()["x"].as_str().unwrap()).unwrap(),
        &BASE64.decode(key.jwk()["y"].as_str().unwrap()).unwrap(),
    ]
    .concat();
    let own_key = SigningKey::new("1");
    for (token, said) in [
        (unsigned(&json!({"alg": "none"}), &claims(600)) + ".", "not a signed JWT"),
        (unsigned(&json!({"alg": "ES256", "kid": "1"}), &claims(600)) + ".", "not signed with"),
        (by_hmac("1", &public_key), "not signed with"),
        (by_hmac("2", secret), "not signed with"),
        (own_key.sign(&claims(600)), "not signed with"),
        (key.sign(&claims(-24 * 3600)), "has expired"),
        (key.sign(&claims(-1)), "has expired"),
        (key.sign(&with("aud", json!("another"))), "another audience"),
        (key.sign(&with("iss", json!("https://evil.example"))), "another issuer"),
        (key.sign(&with("nbf", json!(7_000_000_000_u64))), "not valid yet"),
        (key.sign(&with("aud", Value::Null)), "set oidc.audience_claim"),
        (key.sign(&with("iss", Value::Null)), "lacks one of"),
        (key.sign(&with("exp", Value::Null)), "lacks one of"),
        (key.sign(&with("exp", json!("never"))), "lacks one of"),
        (key.sign(&with("sub", json!(""))), "no valid name"),
        (key.sign(&with("sub", json!("a\nforged line"))), "no valid name"),
    ] {
        let session = log_in(&fixture, &token).await;
        assert_eq!(fixture.refusal(&session), Some(Unauthenticated), "{said}");
        assert!(session.login_error().unwrap().contains(said), "{said}: {session:?}");
    }
}

#[tokio::test]
async fn a_session_ends_when_its_token_expires_or_its_key_is_withdrawn() {
    let (old, new) = (SigningKey::new("old"), SigningKey::new("new"));
    let (fixture, file) = with_keys(&json!([old.jwk(), new.jwk()])).await;
    let mut short = log_in(&fixture, &new.sign(&claims(2))).await;
    // A test that is held up shows its token too late.
    if short.login_error() == Some("the token has expired") {
        short = log_in(&fixture, &new.sign(&claims(10))).await;
    }
    let held = short.for_admitted_request();
    assert_eq!(fixture.authority.until_session_ends(&short).await.reason(), SessionExpired);
    assert!(fixture.allows(&held, "read topic:t") && !fixture.allows(&held, "delete topic:t"));

    let (of_old, of_new) =
        (log_in(&fixture, &old.sign(&claims(600))).await, log_in(&fixture, &new.sign(&claims(600))).await);
    let keys = json!([new.jwk()]);
    let (ended, ()) =
        tokio::join!(fixture.authority.until_session_ends(&of_old), replace_keys(&fixture, &file, &keys));
    assert_eq!((ended.reason(), fixture.refusal(&of_new)), (SessionExpired, None));
    assert_eq!(fixture.refusal(&of_old.for_admitted_request()), Some(SessionExpired));
    assert_eq!(fixture.refusal(&log_in(&fixture, &old.sign(&claims(600))).await), Some(Unauthenticated));

    std::fs::write(&file, "half writ").unwrap();
    assert!(
        fixture.authority.load_token_keys().await.is_err()
            && fixture.authority.token_keys_problem().is_some()
    );
    assert_eq!(fixture.refusal(&of_new), None, "the keys from before stay in use");
}

#[tokio::test]
async fn a_token_may_come_as_the_password_of_any_name() {
    let key = SigningKey::new("1");
    let (fixture, _file) = with_keys(&json!([key.jwk()])).await;
    let log_in = async |user: &str, secret: &str| {
        fixture.authority.log_in(&client("10.0.0.1"), Credentials::from_password_or_token(user, secret)).await
    };
    for user in ["", "guest", "admin"] {
        assert_eq!(log_in(user, &key.sign(&claims(600))).await.user(), "oidc:ada");
        assert_eq!(log_in(user, &key.sign(&claims(-1))).await.login_error(), Some("the token has expired"));
    }
    assert_eq!(log_in("guest", "guest").await.login_error(), Some("wrong user or password"));
}

#[tokio::test]
async fn all_copies_of_a_session_go_on_with_a_new_token_of_the_same_user() {
    let key = SigningKey::new("1");
    let (fixture, _file) = with_keys(&json!([key.jwk()])).await;
    let session = log_in(&fixture, &key.sign(&claims(300))).await;
    let (copy, expires_at_ms) = (session.clone(), session.expires_at_ms());
    for refused in [key.sign(&with("sub", json!("eve"))), key.sign(&claims(-1)), "a password".to_owned()] {
        assert!(fixture.authority.renew(&session, &refused).await.is_err());
    }
    assert!(fixture.allows(&copy, "write topic:t") && copy.expires_at_ms() == expires_at_ms);
    let reader = key.sign(&with("realm", json!({"roles": ["reader"]})));
    fixture.authority.renew(&session, &reader).await.unwrap();
    assert!(fixture.allows(&copy, "read topic:t") && !fixture.allows(&copy, "write topic:t"));
    assert!(copy.expires_at_ms() > expires_at_ms);
}

#[tokio::test]
async fn keys_are_found_by_discovery_and_fetched_again_for_a_new_one() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    let (first, second) = (SigningKey::new("1"), SigningKey::new("2"));
    let served = Arc::new(Mutex::new(json!({"jwks_uri": format!("{issuer}/keys"), "keys": [first.jwk()]})));
    let document = Arc::clone(&served);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().take(4) {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            write!(stream, "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{}", document.lock().unwrap())
                .unwrap();
        }
    });
    let fixture = Fixture::with(options(&issuer, "")).await;
    fixture.authority.load_token_keys().await.unwrap();
    let claims = with("iss", json!(issuer));
    assert_eq!(log_in(&fixture, &first.sign(&claims)).await.user(), "oidc:ada");
    served.lock().unwrap()["keys"] = json!([second.jwk()]);
    let is_accepted = async {
        while log_in(&fixture, &second.sign(&claims)).await.method().is_none() {
            tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        }
    };
    tokio::select! {
        waited = tokio::time::timeout(std::time::Duration::from_secs(60), is_accepted) => waited.unwrap(),
        () = fixture.authority.follow_token_keys() => panic!("it never ends"),
    }
}

#[test]
fn keys_are_fetched_only_where_nobody_can_change_them() {
    for url in ["https://id.example/keys", "http://localhost:8080/", "http://127.0.0.1/", "http://[::1]/"] {
        assert_eq!(OidcOptions::check_url(url), Ok(()));
    }
    for url in [
        "http://id.example/",
        "http://localhost.evil.example/",
        "https://me:secret@id.example/",
        "ftp://a/",
        "",
    ] {
        assert!(OidcOptions::check_url(url).is_err(), "{url}");
    }
}

#[tokio::test]
async fn a_refusal_says_that_a_key_of_the_set_cannot_be_used() {
    let key = SigningKey::new("1");
    let mut mistyped = key.jwk();
    mistyped["kty"] = json!("ec");
    let (fixture, _file) = with_keys(&json!([mistyped])).await;
    let session = log_in(&fixture, &key.sign(&claims(600))).await;
    assert!(session.login_error().unwrap().contains("its log names one that it cannot"));
}

#[tokio::test]
async fn the_audience_may_be_in_another_claim() {
    let (key, file) = (SigningKey::new("1"), NamedTempFile::new().unwrap());
    let mut options = options(ISSUER, file.path().to_str().unwrap());
    options.oidc.as_mut().unwrap().audience_claim = "client_id".to_owned();
    let fixture = Fixture::with(options).await;
    replace_keys(&fixture, &file, &json!([key.jwk()])).await;
    for (client_id, is_accepted) in [
        (json!(AUDIENCE), true),
        (json!(["another", AUDIENCE]), true),
        (json!(format!("{AUDIENCE}2")), false),
        (json!([]), false),
        (json!(true), false),
    ] {
        let mut claims = with("aud", Value::Null);
        claims["client_id"] = client_id;
        assert_eq!(log_in(&fixture, &key.sign(&claims)).await.method().is_some(), is_accepted, "{claims}");
    }
    let only_aud = log_in(&fixture, &key.sign(&claims(600))).await;
    assert!(only_aud.login_error().unwrap().contains("names no audience"));
}

/// A key cache in format 1, with the RSA key of the sample, and a token that is signed with this key.
fn key_cache(source: &str, fetched_at_ms: i64) -> (Vec<u8>, String) {
    let sample: Value = serde_json::from_str(include_str!("rs256.json")).unwrap();
    let keys = &sample["keys"];
    let content =
        format!(r#""issuer":"{ISSUER}","source":"{source}","fetched_at_ms":{fetched_at_ms},"keys":{keys}"#);
    let with_checksum = |crc32: u32| format!(r#"{{"version":1,"crc32":{crc32},{content}}}"#).into_bytes();
    (with_checksum(crc32fast::hash(&with_checksum(0))), sample["token"].as_str().unwrap().to_owned())
}

#[tokio::test]
async fn cached_keys_are_used_only_if_they_are_intact_recent_and_from_the_same_provider() {
    const DAY_MS: i64 = 24 * 3600 * 1000;
    /// Fetching from this URL fails without a connection.
    const SOURCE: &str = "unsupported://keys";
    let fetched_at_ms = 10 * DAY_MS;
    let (cache, token) = key_cache(SOURCE, fetched_at_ms);
    for other in [options("https://other.example", SOURCE), options(ISSUER, "")] {
        let refusal = Authority::new(other).unwrap().restore_token_keys(&cache, fetched_at_ms).unwrap_err();
        assert!(refusal.contains("has changed"), "{refusal}");
    }

    let fixture = Fixture::with(options(ISSUER, SOURCE)).await;
    let authority = &fixture.authority;
    for at in 0..cache.len() {
        let mut flipped = cache.clone();
        flipped[at] ^= 1;
        authority.restore_token_keys(&flipped, fetched_at_ms).unwrap_err();
        authority.restore_token_keys(&cache[..at], fetched_at_ms).unwrap_err();
    }
    authority.restore_token_keys(&cache, fetched_at_ms + DAY_MS + 1).unwrap_err();
    authority.restore_token_keys(&cache, fetched_at_ms - DAY_MS - 1).unwrap_err();
    assert!(authority.lacks_token_keys());

    authority.restore_token_keys(&cache, fetched_at_ms + DAY_MS / 2).unwrap();
    authority.load_token_keys().await.unwrap_err();
    assert_eq!(log_in(&fixture, &token).await.user(), "oidc:ada");

    authority.restore_token_keys(&cache, fetched_at_ms + DAY_MS).unwrap();
    authority.load_token_keys().await.unwrap_err();
    assert!(authority.lacks_token_keys(), "a restart does not begin a new day");
}
