//! Each route of RabbitMQ's management API needs exactly what its row in the manual's table of permissions says.

use crate::logins::{basic, enforce};
use crate::server::{Answer, HttpPort, start};
use mq_broker::access::{Change, CreateUser};
use mq_testkit::Running;
use mq_testkit::permissions::{Caller, Expected, Trial, USER, trials};
use serde_json::{Value, json};

const PLACEHOLDERS: [&str; 5] = ["QUEUE", "EXCHANGE", "NEW", "POLICY", "USER"];

fn policy() -> Value {
    json!({"pattern": "^$", "definition": {"max-length": 1}})
}

fn permission() -> Value {
    json!({"exchange": "", "configure": "", "write": "", "read": ""})
}

/// The route with the names of this trial. `HOST` is `/`, unless the route is about the host itself.
fn line_of(trial: &Trial, route: &str) -> String {
    let host =
        if route.ends_with("vhosts/HOST") && !route.starts_with("GET") { &trial.name("HOST") } else { "%2F" };
    let line = route.replace("HOST", host).replace("KEY", "k");
    PLACEHOLDERS.iter().fold(line, |line, placeholder| line.replace(placeholder, &trial.name(placeholder)))
}

/// Creates what the route names, or lists.
async fn prepare(server: &Running, trial: &Trial) {
    let is_about = |words: &[&str]| words.iter().any(|word| trial.operation.contains(word));
    for (is_needed, route, body) in [
        (is_about(&["queues", "bindings", "QUEUE"]), "PUT queues/HOST/QUEUE", json!({})),
        (is_about(&["exchanges", "bindings"]), "PUT exchanges/HOST/EXCHANGE", json!({})),
        (is_about(&["bindings"]), "POST bindings/HOST/e/EXCHANGE/q/QUEUE", json!({"routing_key": "k"})),
        (is_about(&["POLICY"]), "PUT policies/HOST/POLICY", policy()),
        (is_about(&["USER"]), "PUT users/USER", json!({"tags": ""})),
        (is_about(&["USER"]), "PUT permissions/HOST/USER", permission()),
        (is_about(&["topic-permissions/"]), "PUT topic-permissions/HOST/USER", permission()),
        (is_about(&["DELETE vhosts"]), "PUT vhosts/HOST", json!({})),
    ] {
        if is_needed {
            server.api_as(&basic("admin"), &line_of(trial, route), &body).await.succeeded();
        }
    }
}

async fn attempt(server: &Running, trial: &Trial) -> Answer {
    let body = match trial.operation.as_str() {
        route if route.starts_with("GET") || route.starts_with("DELETE") => Value::Null,
        route if route.ends_with("/get") => json!({"count": 1, "ackmode": "ack_requeue_false"}),
        route if route.ends_with("/publish") => json!({"routing_key": "", "payload": ""}),
        route if route.contains("policies") => policy(),
        route if route.contains("permissions") => permission(),
        route if route.contains("definitions") => json!({"queues": []}),
        _ => json!({}),
    };
    let user = if trial.caller == Caller::Administrator { "admin" } else { USER };
    server.api_as(&basic(user), &line_of(trial, &trial.operation), &body).await
}

#[tokio::test]
async fn every_route_works_with_what_its_row_says_and_not_with_all_the_rest() {
    let server = start().await;
    enforce(&server).await;
    let administrator = server.local();
    let password = administrator.access().password_keys("password".to_owned()).await.ok();
    let user = CreateUser { name: USER.to_owned(), password, ..CreateUser::default() };
    administrator.access().change(Change::CreateUser(user.into()), false).await.expect("it is valid");

    let mut faults = Vec::new();
    for trial in trials("RabbitMQ's management API") {
        prepare(&server, &trial).await;
        trial.set_rules(&administrator).await;
        let without_login = server.api_as("", &line_of(&trial, &trial.operation), &Value::Null).await;
        without_login.refused(401, "not_authorised");

        let answer = attempt(&server, &trial).await;
        let is_as_expected = match &trial.expected {
            Expected::Allowed => answer.status < 300,
            Expected::Shown(name) => answer.status == 200 && answer.text.contains(&trial.name(name)),
            Expected::Hidden(name) => answer.status == 200 && !answer.text.contains(&trial.name(name)),
            Expected::Refused(_) => [401, 404].contains(&answer.status),
        };
        if !is_as_expected {
            faults.push(format!("{trial}, but {} {:.200}", answer.status, answer.text));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    server.stop().await;
}
