//! Translates a service of one of Kafka's images: Apache's, Confluent's, Bitnami's, Debezium's or wurstmeister's.

mod cluster;
mod listeners;
mod logins;
mod rules;
mod topics;

use super::properties::{Environment, Properties, Property};
use super::translation::Translation;
use super::{rules::judge, volumes};

/// Where the images take a mounted `server.properties`.
const PROPERTIES_FILES: [&str; 10] = [
    "/etc/kafka/docker/server.properties",
    "/etc/kafka/kafka.properties",
    "/etc/kafka/kraft/server.properties",
    "/etc/kafka/server.properties",
    "/opt/bitnami/kafka/config/kraft/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/opt/kafka/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/mnt/shared/config/server.properties",
];

/// Where the images, and Redpanda's, store their data by default.
const DATA_PATHS: [&str; 10] = [
    "/bitnami",
    "/bitnami/kafka",
    "/bitnami/kafka/data",
    "/kafka",
    "/kafka/data",
    "/tmp/kafka-logs",
    "/tmp/kraft-combined-logs",
    "/var/lib/kafka",
    "/var/lib/kafka/data",
    "/var/lib/redpanda/data",
];

/// The variables of these images that lack the usual prefix.
const OTHER_VARIABLES: [&str; 14] = [
    "ADVERTISED_HOST_NAME",
    "ADVERTISED_PORT",
    "ALLOW_PLAINTEXT_LISTENER",
    "BROKER_ID",
    "BROKER_ID_COMMAND",
    "CREATE_TOPICS",
    "CUSTOM_INIT_SCRIPT",
    "EXTRA_ARGS",
    "HOSTNAME_COMMAND",
    "NODE_ID",
    "NODE_ROLE",
    "PORT_COMMAND",
    "RACK_COMMAND",
    "RP_BOOTSTRAP_USER",
];

pub(super) fn translate(translation: &mut Translation<'_>, environment: &Environment) {
    let mut properties = Properties::default();
    for path in PROPERTIES_FILES {
        if translation.locate(path).is_file() {
            parse_file(path, &translation.read(path).unwrap_or_default(), &mut properties);
        }
    }
    properties.extend(environment.properties(&["KAFKA_CFG_", "KAFKA_"], &OTHER_VARIABLES));

    let directories = ["log.dirs", "log.dir", "metadata.log.dir"].map(|name| properties.take(name));
    let named_paths = directories.iter().flatten().flat_map(Property::items);
    volumes::refuse_unused(translation, named_paths.chain(DATA_PATHS));

    let listeners = listeners::read(translation, &mut properties, environment.host_name());
    let size = cluster::translate(translation, &mut properties, &listeners, environment.host_name());
    let served = listeners::open(translation, &listeners);
    logins::translate(translation, &mut properties, &served);
    topics::translate(translation, &mut properties, size);
    translate_groups(translation, &mut properties);
    judge(translation, properties, rules::RULES);
}

/// Reads Java's properties format: comments begin with `#` or `!`, and a final backslash continues a line.
fn parse_file(path: &str, text: &str, properties: &mut Properties) {
    let lines = text.lines().map(str::trim_start).filter(|line| !line.starts_with(['#', '!']));
    let joined = Vec::from_iter(lines).join("\n").replace("\\\n", "");
    for line in joined.lines() {
        let (name, value) = line.split_once(['=', ':', ' ', '\t']).unwrap_or((line, ""));
        let value = value.trim().trim_start_matches(['=', ':']).trim_start().replace("\\:", ":");
        properties.insert(name, &format!("{name} in {path}"), &value);
    }
}

fn translate_groups(translation: &mut Translation<'_>, properties: &mut Properties) {
    /// The longest finite `groups.retention`. Offsets that are to be kept for longer never expire.
    const RETENTION_MINUTES_MAX: i64 = 365 * 24 * 60;

    if let Some(retention) = properties.take("offsets.retention.minutes")
        && let Some(minutes @ ..=RETENTION_MINUTES_MAX) = translation.number(&retention)
    {
        translation.set("groups.retention", format_args!("{minutes}m"), &retention.origin);
    }
    if let Some(timeout) = properties.take("transaction.max.timeout.ms") {
        translation.set(
            "groups.transaction_timeout_max",
            format_args!("{}ms", timeout.text()),
            &timeout.origin,
        );
    }
}
