//! A directory and a bucket behave alike, and a bucket that refuses says why.

use crate::fixtures::brokers::Clients;
use futures::{StreamExt, TryStreamExt, stream};
use mq_store::Access;
use mq_tests::minio::{KEY_ID, Minio, SECRET};
use mq_tests::process::scratch;
use mq_types::store::{StoreError, Stored};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};

#[tokio::main]
async fn check_contract(url: &str, access: &Access, many_count: usize) {
    let store = mq_store::open(&url.parse().expect("it is valid"), access).expect("it has keys");
    assert_eq!(store.list_top().await, Ok(Vec::new()));
    for key in ["a/1/x", "a/10/x"] {
        assert_eq!(store.put(key, vec!["one".into(), "two".into()]).await, Ok(()));
    }
    for (range, expected) in [(None, "onetwo"), (Some(2..4), "et"), (Some(4..99), "wo"), (Some(6..9), "")] {
        assert_eq!(store.get("a/1/x", range).await, Ok(expected.into()));
    }
    assert_eq!(store.list("a/1").await, Ok(vec![Stored { key: "a/1/x".to_owned(), size_bytes: 6 }]));
    assert_eq!(store.list_top().await, Ok(vec!["a".to_owned()]));
    for _ in 0..2 {
        assert_eq!(store.delete("a/1/x").await, Ok(()));
        assert_eq!(store.get("a/1/x", None).await, Err(StoreError::Missing("a/1/x".to_owned())));
    }

    let blocks = [1, 2, 3].map(|byte| vec![byte; 4 << 20]);
    assert_eq!(store.put_slowly("a/large", blocks.clone().map(Into::into).into(), 50).await, Ok(()));
    assert!(store.get("a/large", None).await == Ok(blocks.concat().into()));

    let puts =
        stream::iter(0..many_count).map(|number| store.put(&format!("many/{number}"), vec!["x".into()]));
    assert_eq!(puts.buffered(16).try_collect().await, Ok(()));
    assert_eq!(store.list("many").await.map(|all| all.len()), Ok(many_count));

    // Only a bucket, where each page of a listing is a request, leaves out the earlier keys.
    let later = store.list_after("many", "many/9").await.expect("the store works");
    let later_count = (0..many_count).filter(|number| number.to_string().as_str() > "9").count();
    assert_eq!(later.len(), if url.starts_with("s3:") { later_count } else { many_count });
}

#[test]
fn a_directory_keeps_the_contract() {
    let dir = scratch();
    check_contract(&format!("{}/store", dir.path().display()), &Access::default(), 20);
}

#[test]
#[ignore = "needs MinIO: cargo xtask ci"]
fn a_bucket_keeps_the_contract_beyond_one_page_of_a_list() {
    let dir = scratch();
    let Some(minio) = Minio::start(dir.path()) else { return };
    check_contract(
        &minio.url,
        &Access { credentials_file: Some(minio.credentials_file.clone()), ..Access::default() },
        1_010,
    );
}

#[test]
#[ignore = "needs MinIO: cargo xtask ci"]
fn wrong_keys_and_a_wrong_bucket_are_refused_with_the_cause_and_without_secrets() {
    let dir = scratch();
    let Some(minio) = Minio::start(dir.path()) else { return };
    let mut brokers = super::brokers(dir.path(), 1);
    brokers.set("MQ__TELEMETRY__LEVEL", "debug");
    for (bucket, id, secret, cause) in [
        ("bucket", KEY_ID, &*format!("{SECRET}2"), "SignatureDoesNotMatch"),
        ("bucket", "nobody", SECRET, "InvalidAccessKeyId"),
        ("other", KEY_ID, SECRET, "NoSuchBucket"),
    ] {
        brokers.set("MQ__STORE__URL", &minio.url.replace("bucket", bucket));
        brokers.set("AWS_ACCESS_KEY_ID", id);
        brokers.set("AWS_SECRET_ACCESS_KEY", secret);
        brokers.start_all();
        let lines = ["backup create", "backup restore", "topic create t -c remote.storage.enable=true"];
        let said = lines.map(|line| brokers.refused(line, cause)).concat() + &brokers.ok("backup status");
        brokers.stop_all();
        assert!(!(said + &brokers.log(0)).contains(SECRET));
    }
}

#[test]
fn a_bucket_needs_keys_and_its_url_may_have_none() {
    let dir = scratch();
    let access = Access { credentials_file: Some(dir.path().join("keys")), ..Access::default() };
    let open = |keys: &str| {
        std::fs::write(dir.path().join("keys"), keys).unwrap();
        mq_store::open(&"s3://bucket?endpoint=http://127.0.0.1:1".parse().unwrap(), &access).err()
    };
    assert!(open("").unwrap().contains("there are no credentials"));
    assert!(open(SECRET).unwrap().ends_with("line 1 is not NAME=VALUE"));
    assert_eq!(
        open("\u{feff}[default]\r\naws_access_key_id = a\r\nexport AWS_SECRET_ACCESS_KEY='b'\r\n"),
        None
    );
    for url in [
        "s3://id:{}@bucket",
        "s3://bucket?secret_access_key={}",
        "s3://bucket?endpoint=http://id:{}@host",
        "s3:/{}",
    ] {
        assert!(!url.replace("{}", SECRET).parse::<mq_store::Location>().unwrap_err().contains(SECRET));
    }
}

/// A server that answers so many requests as S3 does when it throttles, and the next one with an object.
fn throttling_server(refusals_count: usize) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    let refusal = ("503 Slow Down", "<Error><Code>SlowDown</Code><Message>Wait.</Message></Error>");
    let answers = std::iter::repeat_n(refusal, refusals_count).chain([("200 OK", "object")]);
    std::thread::spawn(move || {
        for ((status, body), mut stream) in answers.zip(listener.incoming().map_while(Result::ok)) {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let version = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT";
            let headers = format!("Connection: close\r\n{version}\r\nContent-Length: {}", body.len());
            write!(stream, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n{body}").expect("the client waits");
        }
    });
    address
}

#[tokio::test]
async fn throttled_requests_are_repeated_and_then_fail_with_the_cause() {
    let (dir, url) = (scratch(), format!("s3://bucket/mq?endpoint=http://{}", throttling_server(6)));
    let keys = dir.path().join("keys");
    std::fs::write(&keys, format!("AWS_ACCESS_KEY_ID={KEY_ID}\nAWS_SECRET_ACCESS_KEY={SECRET}")).unwrap();
    let access = Access { credentials_file: Some(keys), ..Access::default() };
    let store = mq_store::open(&url.parse().unwrap(), &access).unwrap();
    assert_eq!(store.get("a", None).await, Err(StoreError::Failed(format!("{url}: SlowDown: Wait."))));
    assert_eq!(store.get("a", None).await, Ok("object".into()));
}

#[tokio::test]
async fn a_bucket_of_gcs_is_reached_at_its_endpoint() {
    let (dir, url) = (scratch(), format!("gs://bucket/mq?endpoint=http://{}/", throttling_server(0)));
    // Without OAuth, the client asks nobody for a token.
    let account = r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#;
    let keys = dir.path().join("keys");
    std::fs::write(&keys, format!("GOOGLE_SERVICE_ACCOUNT_KEY={account}")).unwrap();
    let access = Access { credentials_file: Some(keys), ..Access::default() };
    let store = mq_store::open(&url.parse().unwrap(), &access).unwrap();
    assert_eq!(store.get("a", None).await, Ok("object".into()));
}
