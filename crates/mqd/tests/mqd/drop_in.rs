//! The image in the place of Kafka's or RabbitMQ's: its ports, and their variables and files.

mod kafka;
mod rabbitmq;

use crate::config_run::{ConfigRun, line};
use crate::image::in_image;

const PORT_KEYS: [&str; 3] = ["kafka", "amqp", "http"];

/// Prints the configuration of the image, with variables that are written as `NAME=VALUE` and separated by spaces.
fn with(variables: &str) -> ConfigRun {
    let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.fold(in_image(ConfigRun::print()), |run, (name, value)| run.env(name, value))
}

/// Puts a file at a path of the container.
fn mount(run: ConfigRun, path: &str, contents: impl AsRef<[u8]>) -> ConfigRun {
    let path = run.directory.path().join(path.trim_start_matches('/'));
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, contents).unwrap();
    run
}

fn value<'a>(printed: &'a str, section: &str, key: &str) -> &'a str {
    line(printed, section, key).split_once(" = ").unwrap().1.rsplit_once(" # ").unwrap().0
}

/// Asserts that the run is accepted without a word, and has these values, written as `section.key = value`.
#[track_caller]
fn assert_sets(run: ConfigRun, expected: &[&str]) {
    let printed = run.accepted();
    assert!(!printed.contains("s3cret"));
    for (key, wanted) in expected.iter().map(|setting| setting.split_once(" = ").unwrap()) {
        let (section, name) = key.split_once('.').unwrap();
        assert_eq!(value(&printed, section, name), wanted, "{key}");
    }
}

#[track_caller]
fn assert_refused(run: ConfigRun, reason: &str) {
    let said = run.refused();
    assert!(said.contains(reason) && !said.contains("s3cret"), "expected {reason:?} in:\n{said}");
}

#[test]
fn an_unknown_variable_stops_the_start_unless_it_is_empty() {
    for name in ["KAFKA_LOG_RETENTION_HOUR", "KAFKA_CFG_NEW_SETTING", "RABBITMQ_DEFAULT_PASSWORD"] {
        assert_refused(with("").env(name, "s3cret"), &format!("{name} is unknown to mq"));
        with("").env(name, "").accepted();
    }
}

#[test]
fn a_volume_at_the_path_of_the_original_stops_the_start() {
    let with_volume = |variables: &str, path: &str| {
        let run = with(variables);
        std::fs::create_dir_all(run.directory.path().join(&path[1..])).unwrap();
        run
    };
    for (variables, path) in [
        ("", "/var/lib/kafka/data"),
        ("", "/bitnami/kafka"),
        ("", "/bitnami"),
        ("", "/var/lib/rabbitmq"),
        ("", "/bitnami/rabbitmq/mnesia"),
        ("KAFKA_LOG_DIRS=/one,/two", "/two"),
        ("RABBITMQ_MNESIA_BASE=/mnesia", "/mnesia"),
    ] {
        assert_refused(with_volume(variables, path), &format!("{path} is a volume that would stay unused"));
        with_volume(variables, path).env("MQ__BROKER__DATA_DIR", &format!(".{path}/mq")).accepted();
    }
    mount(with("KAFKA_LOG_DIRS=/absent"), "/var/lib/rabbitmq/.erlang.cookie", "cookie").accepted();
    mount(with(""), "/bitnami/kafka/config/server.properties", "").accepted();
}

#[test]
fn the_variables_that_kubernetes_sets_for_services_change_nothing() {
    let links = "KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_SSL_SERVICE_HOST=10.0.0.2 KAFKA_SERVICE_PORT_SASL=9094 \
                 KAFKA_ADVERTISED_PORT=tcp://10.0.0.3:1 RABBITMQ_TLS_PORT_5671_TCP_PROTO=tcp RABBITMQ_SSL_PORT=tcp://10.0.0.4:5671";
    assert_eq!(with(links).accepted(), with("").accepted());
}

#[test]
fn a_deployment_that_was_secured_or_has_peers_gains_no_port() {
    for variables in [
        "MQ__TLS__DIR=/certs",
        "MQ__TLS__DIR=/certs MQ__SECURITY__ALLOW_INSECURE_LISTENERS=false",
        "MQ__GRPC__LISTEN=127.0.0.1:9650",
        "MQ__GRPC__LISTEN=127.0.0.1:9650 MQ__ADMIN__LISTEN=127.0.0.1:9652 MQ__SECURITY__ALLOW_INSECURE_LISTENERS=false",
        "MQ__PEER__SEEDS=a:1,b:1,c:1",
    ] {
        let printed = with(variables).accepted();
        assert_eq!(PORT_KEYS.map(|section| value(&printed, section, "listen")), ["[]"; 3], "{variables}");
    }
}
