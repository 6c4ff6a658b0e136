//! The short routes of the HTTP API with their parameters and members, from the OpenAPI file that brokers serve.

use serde_json::Value;

use super::baseline::{Baseline, Facts};
use super::in_repository;

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

#[test]
fn the_http_routes_keep_their_baseline() {
    let file = std::fs::read(in_repository("crates/mq-http/src/openapi.json")).unwrap();
    let (document, mut facts) = (serde_json::from_slice::<Value>(&file).unwrap(), Facts::new());
    for (path, methods) in members(&document["paths"]) {
        for (method, operation) in members(methods) {
            let route = format!("{} {path}", method.to_uppercase());
            let names =
                operation["parameters"].as_array().unwrap().iter().filter_map(|it| it["name"].as_str());
            facts.extend(names.map(|name| format!("{route}?{name}")));
            facts.extend(
                members(&operation["responses"]["200"]["headers"])
                    .map(|(name, _)| format!("{route} sets {name}")),
            );
            facts.insert(route);
        }
    }
    for (name, schema) in members(&document["components"]["schemas"]) {
        facts.extend(
            members(&schema["properties"]).map(|(member, it)| format!("{name}.{member}: {}", it["type"])),
        );
    }
    Baseline::named("http-routes").check(&facts);
}
