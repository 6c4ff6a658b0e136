//! The short routes need the logins and rules of their calls.

use crate::server::{HttpPort, JSON, start};
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_broker::access::{Change, CreateUser, Mode};
use mq_testkit::Running;

pub(crate) async fn enforce(server: &Running) {
    let local = server.local();
    for role in ["admin", "reader", "writer"] {
        let password = local.access().password_keys("password".to_owned()).await.ok();
        let create = CreateUser {
            name: role.to_owned(),
            password,
            roles: vec![role.to_owned()],
            initial_mode: (role == "admin").then_some(Mode::Enforce.into()),
            ..Default::default()
        };
        local.access().change(Change::CreateUser(create.into()), false).await.expect("it is valid");
    }
}

pub(crate) fn basic(user: &str) -> String {
    basic_with(user, "password")
}

pub(crate) fn basic_with(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

#[tokio::test]
async fn only_the_files_of_the_console_need_no_login() {
    let server = start().await;
    server.append(0, "x").await;
    let pulled = server.post("/v1/queues/t/g/pull?wait_ms=60000", "").await.ok();
    let ack = format!(r#"{{"accept":[{}]}}"#, pulled["records"][0]["lock_token"]);
    enforce(&server).await;
    for (line, body, expected) in [
        ("GET /", "", [200, 200, 200]),
        ("GET /openapi.json", "", [401, 200, 200]),
        ("GET /v1/topics/t/records", "", [401, 403, 200]),
        ("POST /v1/topics/t/records", "", [401, 200, 403]),
        ("POST /v1/topics/t/batch", r#"{"value":""}"#, [401, 200, 403]),
        ("POST /v1/queues/t/g/pull", "", [401, 403, 200]),
        ("POST /v1/queues/t/g/ack", &ack, [401, 403, 200]),
    ] {
        for (login, status) in [String::new(), basic("writer"), basic("reader")].iter().zip(expected) {
            let answer = server.send(line, &[("authorization", login)], body.to_owned()).await;
            assert_eq!(answer.status, status, "{line} {login}: {answer:?}");
        }
    }
    server.stop().await;
}

#[tokio::test]
async fn a_ticket_counts_in_the_header_and_not_in_the_query_or_a_cookie() {
    let server = start().await;
    enforce(&server).await;
    let created = server
        .send("POST /mq.v1.AccessService/CreateTicket", &[JSON, ("authorization", &basic("reader"))], "")
        .await
        .ok();
    let (ticket, line) = (created["ticket"].as_str().unwrap(), "GET /v1/topics/t/records");
    assert_eq!(server.send(line, &[("authorization", &format!("Bearer {ticket}"))], "").await.status, 200);
    let refused = server
        .send(&format!("{line}?access_token={ticket}"), &[("cookie", &format!("token={ticket}"))], "")
        .await;
    assert_eq!((refused.status, refused.header("www-authenticate")), (401, "Bearer realm=\"mq\""));
    assert_eq!(
        server.post("/v1/topics/t/records", "").await.header("www-authenticate"),
        "Basic realm=\"mq\""
    );
    server.stop().await;
}
