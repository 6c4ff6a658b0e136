//! The image in the place of Kafka's or RabbitMQ's: its ports, and their variables.

use crate::config_run::{ConfigRun, line};
use crate::image::in_image;
use crate::launch::{directory, start};

const PORT_KEYS: [&str; 3] = ["kafka", "amqp", "http"];

/// Prints the configuration of the image, with variables that are written as `NAME=VALUE` and separated by spaces.
fn with(variables: &str) -> ConfigRun {
    let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.fold(in_image(ConfigRun::print()), |run, (name, value)| run.env(name, value))
}

fn value<'a>(printed: &'a str, section: &str, key: &str) -> &'a str {
    line(printed, section, key).split_once(" = ").unwrap().1.rsplit_once(" # ").unwrap().0
}

#[test]
fn kafkas_listeners_are_read_in_the_styles_of_its_images() {
    for (variables, listen, advertise) in [
        (
            "KAFKA_LISTENERS=PLAINTEXT://:19092,CONTROLLER://:9093,HOST://0.0.0.0:9092 \
             KAFKA_ADVERTISED_LISTENERS=HOST://localhost:9092,PLAINTEXT://kafka:19092",
            r#"["0.0.0.0:19092", "0.0.0.0:9092"]"#,
            r#"["kafka:19092", "localhost:9092"]"#,
        ),
        ("KAFKA_ADVERTISED_LISTENERS=\"inside://kafka:29092\"", r#"["0.0.0.0:29092"]"#, r#"["kafka:29092"]"#),
        (
            "HOSTNAME=4f2a KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,RAFT://:9093 KAFKA_CFG_CONTROLLER_LISTENER_NAMES=RAFT",
            r#"["0.0.0.0:9092"]"#,
            r#"["4f2a:9092"]"#,
        ),
        ("KAFKA_LISTENERS=LOCAL://localhost:9094", r#"["127.0.0.1:9094"]"#, r#"["localhost:9094"]"#),
        (
            "KAFKA_ADVERTISED_HOST_NAME=kafka KAFKA_ADVERTISED_PORT=39092",
            r#"["0.0.0.0:9092"]"#,
            r#"["kafka:39092"]"#,
        ),
    ] {
        let printed = with(variables).accepted();
        assert_eq!(
            [value(&printed, "kafka", "listen"), value(&printed, "kafka", "advertise")],
            [listen, advertise]
        );
    }
    assert!(
        with("KAFKA_LISTENERS=kafka:9092")
            .refused()
            .contains("KAFKA_LISTENERS has kafka:9092; expected NAME://")
    );
}

#[test]
fn the_common_variables_are_defaults_and_the_others_are_named_without_their_values() {
    let variables = "KAFKA_NUM_PARTITIONS=6 KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE=False RABBITMQ_DEFAULT_USER=shop \
                     RABBITMQ_DEFAULT_PASS=s3cret RABBITMQ_DEFAULT_VHOST=a,b RABBITMQ_ERLANG_COOKIE=c00kie KAFKA_NODE_ID=1";
    let (printed, said) = with(variables).accepted_with_warnings();
    assert_eq!(value(&printed, "topic_defaults", "partitions"), "6");
    assert_eq!(value(&printed, "kafka", "auto_create_topics"), "false");
    assert_eq!(value(&printed, "amqp", "vhosts"), r#"["/", "a,b"]"#);
    assert_eq!(value(&printed, "security", "initial_user"), r#""shop""#);
    assert!(
        printed.contains("# initial_password is set by RABBITMQ_DEFAULT_PASS") && !printed.contains("s3cret")
    );
    assert_eq!(said, "mqd: these environment variables are ignored: KAFKA_NODE_ID, RABBITMQ_ERLANG_COOKIE\n");

    let printed = with("KAFKA_NUM_PARTITIONS=6 RABBITMQ_DEFAULT_PASS=x")
        .file("topic_defaults.partitions = 2")
        .accepted();
    assert_eq!(value(&printed, "topic_defaults", "partitions"), "2");
    assert_eq!(value(&printed, "security", "initial_user"), r#""guest""#);
}

#[test]
fn a_variable_that_asks_for_missing_security_stops_a_first_start() {
    let sasl = "KAFKA_LISTENERS=OUT://:9092 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUT:SASL_PLAINTEXT";
    for (variables, asked) in [
        (sasl, "the listener OUT in KAFKA_LISTENERS asks for authentication"),
        (
            "KAFKA_ADVERTISED_LISTENERS=SSL://kafka:9093",
            "the listener SSL in KAFKA_ADVERTISED_LISTENERS asks for TLS",
        ),
        ("KAFKA_SSL_KEYSTORE_PASSWORD=s3cret", "KAFKA_SSL_KEYSTORE_PASSWORD asks for TLS"),
        ("KAFKA_AUTHORIZER_CLASS_NAME=Acl", "KAFKA_AUTHORIZER_CLASS_NAME asks for authentication"),
        ("KAFKA_OPTS=-Djava.security.auth.login.config=/s3cret", "KAFKA_OPTS asks for authentication"),
        ("KAFKA_CLIENT_PASSWORDS=s3cret", "KAFKA_CLIENT_PASSWORDS asks for authentication"),
        ("RABBITMQ_LOAD_DEFINITIONS=yes", "RABBITMQ_LOAD_DEFINITIONS asks for authentication"),
        ("RABBITMQ_DEFAULT_PASS=s3cret RABBITMQ_SSL_CERTFILE=/c", "RABBITMQ_SSL_CERTFILE asks for TLS"),
    ] {
        let said = with(variables).refused();
        assert!(said.contains(asked) && !said.contains("s3cret"), "{said}");
    }
    with(&format!("{sasl} MQ__SECURITY__INITIAL_PASSWORD=a-password")).accepted();
    with("KAFKA_SSL_CLIENT_AUTH=none KAFKA_ZOOKEEPER_SASL_ENABLED=true KAFKA_OPTS=-Xmx1g")
        .accepted_with_warnings();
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

#[test]
fn only_a_directory_that_was_first_started_as_a_drop_in_has_the_ports_and_reads_the_variables() {
    for is_drop_in in [false, true] {
        let volume = directory();
        drop(start(volume.path(), &[("MQ__BROKER__DROP_IN", &is_drop_in.to_string())]));
        let data = volume.path().join("data").display().to_string();
        let run = with("KAFKA_LISTENERS=PLAINTEXT://:9095,SSL://:9096").env("MQ__BROKER__DATA_DIR", &data);
        let (printed, said) = run.accepted_with_warnings();

        let expected = if is_drop_in {
            [r#"["0.0.0.0:9095"]"#, r#"["0.0.0.0:5672"]"#, r#"["0.0.0.0:15672"]"#]
        } else {
            ["[]"; 3]
        };
        assert_eq!(PORT_KEYS.map(|section| value(&printed, section, "listen")), expected);
        assert!(
            said.contains(if is_drop_in {
                "SSL in KAFKA_LISTENERS asks for TLS"
            } else {
                "ignored: KAFKA_LISTENERS"
            }),
            "{said}"
        );
    }
}
