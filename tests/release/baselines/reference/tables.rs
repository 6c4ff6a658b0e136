//! The pages of configs, findings, errors and Kafka's APIs.

use mq_kafka::broker_config_table as brokers;
use mq_model::config::{ConfigDef, QueueConfig, TopicConfig, ValueType};
use mq_types::{ErrorReason, FindingCode};
use syn::{Expr, ExprLit, Item, Lit};

use super::super::{in_repository, parse_rust, read};
use super::{Page, code_list};

#[test]
fn the_configs_of_topics_are_on_their_page() {
    let mut page = Page::new("topic-configs", "Topic configs", "`crates/mq-model/src/config/topic.rs`");
    page.text(
        "Set a config with `mqctl topic create TOPIC --config KEY=VALUE` or `mqctl topic alter TOPIC --set KEY=VALUE`. \
         `mqctl topic describe TOPIC` shows the values in force.",
    );
    add_configs(&mut page, TopicConfig::DEFINITIONS);
    page.text(
        "[Kafka's configs](kafka-configs.md) lists further topic configs that are accepted but have no effect.",
    );
    page.check();
}

#[test]
fn kafkas_configs_are_on_their_page() {
    let source =
        "`crates/mq-model/src/config/kept.rs` and\n`crates/mq-kafka/src/apis/broker_config_table.rs`";
    let mut page = Page::new("kafka-configs", "Kafka's configs", source);
    page.text(
        "Each Kafka 4.3 config is either *honoured*, *kept* (validated, stored and shown, but without effect) or \
         *refused* (because ignoring it would break a guarantee). Deleting a config always succeeds.",
    );
    page.text("## Topics");
    page.text("[Topic configs](topic-configs.md) has the defaults and bounds of those that are honoured.");
    let honoured = TopicConfig::DEFINITIONS.iter().filter(|definition| definition.name != "durability");
    let honoured = honoured.map(|definition| kafka_row(definition.name, "honoured", ""));
    let kept = TopicConfig::KEPT.iter().map(|definition| {
        match TopicConfig::NEVER_TRUE.iter().find(|(name, _)| *name == definition.name) {
            Some((name, why)) => kafka_row(name, "`false` is kept, `true` refused", why),
            None => kafka_row(definition.name, "kept", definition.documentation),
        }
    });
    page.table(["config", "in mq", "why"], sorted(honoured.chain(kept)));
    page.text("## Brokers");
    page.text(
        "A broker reads [its settings](broker-configs.md) from its configuration file. Settings with a Kafka equivalent \
         are *shown* as read-only configs. Unlisted configs are not shown and, as in Kafka, cannot be changed at run \
         time.",
    );
    let shown = brokers::SHOWN.iter().map(|shown| kafka_row(shown.name, "shown", shown.source));
    let kept =
        brokers::KEPT.iter().map(|definition| kafka_row(definition.name, "kept", definition.documentation));
    let refused =
        brokers::REFUSED.iter().map(|(beginning, why)| kafka_row(&format!("{beginning}*"), "refused", why));
    let defaults = brokers::TOPIC_DEFAULTS.iter().map(|(on_topics, name)| {
        match TopicConfig::KEPT.iter().find(|definition| definition.name == *on_topics) {
            Some(_) => kafka_row(name, "kept", &format!("As `{on_topics}` of topics.")),
            None => {
                kafka_row(name, "shown", &format!("the default of `{on_topics}`; see `mqctl topic defaults`"))
            }
        }
    });
    page.table(
        ["config", "in mq", "value, or why"],
        sorted(shown.chain(kept).chain(refused).chain(defaults)),
    );
    page.check();
}

fn kafka_row(name: &str, handling: &str, why: &str) -> [String; 3] {
    [format!("`{name}`"), handling.to_owned(), why.to_owned()]
}

fn sorted(rows: impl Iterator<Item = [String; 3]>) -> impl Iterator<Item = [String; 3]> {
    std::collections::BTreeSet::from_iter(rows).into_iter()
}

#[test]
fn the_configs_of_queues_are_on_their_page() {
    let mut page = Page::new("queue-configs", "Queue configs", "`crates/mq-model/src/config/queue.rs`");
    page.text(
        "Set a config with `mqctl queue alter TOPIC GROUP --set KEY=VALUE`. `mqctl queue describe TOPIC GROUP` shows the \
         values in force. `key.order` and `priority.max` exclude each other.",
    );
    add_configs(&mut page, QueueConfig::DEFINITIONS);
    page.check();
}

fn add_configs(page: &mut Page, definitions: &[&ConfigDef]) {
    let rows = definitions.iter().map(|definition| {
        let values = match definition.value_type {
            ValueType::Number { smallest: i64::MIN, .. } => "any integer".to_owned(),
            ValueType::Number { smallest, largest: i64::MAX, .. } => format!("{smallest} or more"),
            ValueType::Number { smallest, largest, .. } => format!("{smallest} to {largest}"),
            ValueType::Ratio { .. } => "0.0 to 1.0".to_owned(),
            ValueType::Choice { choices } => code_list(choices),
            ValueType::Condition => "[a condition](../use/queues.md#filters)".to_owned(),
            ValueType::Rate => "[a rate](../use/flow-control.md#rate-limits), such as `100/1m`".to_owned(),
            ValueType::Replicas => "`*`, or a list like `0:1,0:2`".to_owned(),
            ValueType::Topic => "the name of a topic".to_owned(),
        };
        let default = Some(definition.default_value()).filter(|value| !value.is_empty());
        let default = default.map_or("none".to_owned(), |value| format!("`{value}`"));
        [format!("`{}`", definition.name), default, values, definition.documentation.to_owned()]
    });
    page.table(["config", "default", "values", "meaning"], rows);
}

#[test]
fn the_findings_are_on_their_page() {
    let mut page = Page::new("findings", "Findings", "`crates/mq-types/src/finding_code.rs`");
    page.text(
        "`mqctl cluster health` and `mqctl explain partition`, `group` and `queue` report findings. Each has a severity, a \
         subject, one of these codes, and a message with the details. `error`: something does not work. `warning`: \
         everything works, but with reduced safety or performance. `info`: no action is needed. Match on the \
         code; the messages may change.",
    );
    let rows = FindingCode::ALL.iter().map(|code| [format!("`{}`", code.name()), code.meaning().to_owned()]);
    page.table(["code", "meaning, and what to do"], rows);
    page.check();
}

#[test]
fn the_errors_are_on_their_page() {
    let source = "`crates/mq-types/src/error_reason.rs`, `proto/mq/v1/error.proto` and\n`crates/mq-client/src/error.rs`";
    let mut page = Page::new("errors", "Errors", source);
    page.text("## Reasons that brokers give");
    page.text(
        "A failed gRPC call has its reason in the trailer `mq-reason`, and in a `google.rpc.ErrorInfo` with the metadata. \
         A failed item of a request has an `ItemError`. A retriable request was definitely not executed, and may \
         succeed later. New reasons may be added, so base retries on `retriable` or the trailer `mq-retriable`.",
    );
    let proto = read(&in_repository("proto/mq/v1/error.proto"));
    let rows = ErrorReason::ALL.iter().map(|reason| {
        // The tests of mq-grpc compare these brackets with what a broker sends.
        let (_, line) =
            proto.split_once(&format!("ERROR_REASON_{reason} = ")).expect("every reason is in the proto");
        let promised = line.split(['[', ']']).nth(1).expect("[CODE: keys]");
        let (code, keys) = promised.split_once(": ").unwrap_or((promised, ""));
        [
            format!("`{reason}`"),
            reason.number().to_string(),
            format!("`{code}`"),
            if reason.retriable() { "yes" } else { "no" }.to_owned(),
            code_list(keys.split(", ").filter(|key| !key.is_empty())),
            reason.meaning().to_owned(),
        ]
    });
    page.table(["reason", "number", "gRPC code", "retriable", "metadata", "meaning"], rows);
    page.text("## Errors of the Rust client and of mqctl");
    page.text(
        "`ClientError::name` and the `reason` that `mqctl -o json` prints are a broker's reason, or one of these. mqctl \
         adds `USAGE` for invalid arguments, `STATE_GONE` for a data directory that `log repair` cannot recover, and \
         `FAILED` for all other errors.",
    );
    page.table(["name", "meaning"], client_errors().into_iter());
    page.check();
}

/// The name and the doc comment of each variant of `ClientError` that is not a broker's refusal.
fn client_errors() -> Vec<[String; 2]> {
    let path = in_repository("crates/mq-client/src/error.rs");
    let source = read(&path);
    let variants = parse_rust(&path).items.into_iter().find_map(|item| match item {
        Item::Enum(item) if item.ident == "ClientError" => Some(item.variants),
        _ => None,
    });
    let own =
        variants.expect("the file has ClientError").into_iter().filter(|variant| variant.ident != "Refused");
    let rows = own.map(|variant| {
        let arm = format!("ClientError::{} {{ .. }} => \"", variant.ident);
        let name =
            source.split_once(&arm).and_then(|(_, rest)| rest.split('"').next()).expect("each has a name");
        let docs = variant.attrs.iter().filter_map(|attribute| {
            match &attribute.meta.require_name_value().ok()?.value {
                Expr::Lit(ExprLit { lit: Lit::Str(line), .. }) => Some(line.value()),
                _ => None,
            }
        });
        [format!("`{name}`"), docs.collect::<String>().trim().to_owned()]
    });
    rows.collect()
}

#[test]
fn kafkas_apis_are_on_their_page() {
    let mut page = Page::new("kafka-apis", "Kafka's APIs", "`crates/mq-kafka/src/apis.rs`");
    let mut apis = Vec::from_iter(mq_kafka::served_apis());
    apis.sort_by_key(|api| api.key);
    page.text(&format!(
        "The Kafka port serves these {} APIs, and names them with the same versions in its answer to `ApiVersions`.",
        apis.len()
    ));
    let rows = apis.iter().map(|api| {
        let (oldest, newest) = (api.versions.start(), api.versions.end());
        let versions = if oldest == newest { oldest.to_string() } else { format!("{oldest} to {newest}") };
        [api.key.to_string(), api.name.to_owned(), versions]
    });
    page.table(["key", "API", "versions"], rows);
    page.check();
}
