//! The variables and files of Kafka's images.

use super::{assert_refused, assert_sets, mount, value, with};

const DEFAULTS: &str = include_str!("kafka.properties");
const PROPERTIES_FILE: &str = "/mnt/shared/config/server.properties";
const SASL: &str = "KAFKA_LISTENERS=OUT://:9092 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUT:SASL_PLAINTEXT";
const THREE_VOTERS: &str = "KAFKA_CONTROLLER_QUORUM_VOTERS=0@k0:9093,1@k1:9093,2@k2:9093 \
                            KAFKA_LISTENERS=PLAINTEXT://:19092,CONTROLLER://:9093,HOST://:9092 \
                            KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://own:19092,HOST://localhost:29092";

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
fn every_broker_config_has_a_verdict_and_kafkas_defaults_start() {
    let single = with("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1");
    mount(single, PROPERTIES_FILE, DEFAULTS).accepted();

    let names = DEFAULTS.lines().filter_map(|line| Some(line.split_once('=')?.0));
    let names =
        Vec::from_iter(names.map(|name| format!("KAFKA_{}=1", name.replace('.', "_").to_uppercase())));
    assert!(names.len() > 300);
    let said = with(&names.join(" ")).refused();
    assert!(said.lines().count() < 100 && !said.contains("is unknown"), "{said}");
}

#[test]
fn variables_are_translated() {
    for (variables, expected) in [
        (
            "KAFKA_NUM_PARTITIONS=6 KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE=False KAFKA_BROKER_RACK=a",
            &["topic_defaults.partitions = 6", "kafka.auto_create_topics = false", r#"broker.rack = "a""#][..],
        ),
        ("KAFKA_NUM_PARTITIONS=6 MQ__TOPIC_DEFAULTS__PARTITIONS=2", &["topic_defaults.partitions = 2"]),
        (
            "KAFKA_OFFSETS_RETENTION_MINUTES=120 KAFKA_TRANSACTION_MAX_TIMEOUT_MS=3600000",
            &[r#"groups.retention = "2h""#, r#"groups.transaction_timeout_max = "1h""#],
        ),
        ("KAFKA_OFFSETS_RETENTION_MINUTES=2147483647", &[r#"groups.retention = "0s""#]),
        ("KAFKA_MESSAGE_MAX_BYTES=1000", &[r#"limits.request_bytes_max = "16MiB""#]),
        (
            "KAFKA_MESSAGE_MAX_BYTES=2147483647",
            &[r#"limits.request_bytes_max = "100MiB""#, r#"limits.partition_inflight_bytes_max = "100MiB""#],
        ),
        (
            "KAFKA_NODE_ID=7 KAFKA_CONTROLLER_QUORUM_VOTERS=7@kafka:9093",
            &["broker.id = 1", "peer.seeds = []"],
        ),
        ("HOSTNAME=k KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=k:9093", &["peer.seeds = []"]),
        (
            &format!(
                "{THREE_VOTERS} KAFKA_NODE_ID=2 KAFKA_DEFAULT_REPLICATION_FACTOR=2 KAFKA_CONTROLLER_PASSWORD=s3cret"
            ),
            &[
                "broker.id = 2",
                r#"peer.seeds = ["k0:9093", "k1:9093", "k2:9093"]"#,
                r#"peer.listen = "0.0.0.0:9093""#,
                r#"peer.advertise = "k2:9093""#,
                r#"grpc.advertise = "k2:9650""#,
                r#"kafka.advertise = ["localhost:29092", "own:19092"]"#,
                "topic_defaults.replication_factor = 2",
            ],
        ),
        (
            &format!("{THREE_VOTERS} KAFKA_CFG_NODE_ID=0"),
            &["broker.id = 10000", r#"peer.advertise = "k0:9093""#],
        ),
        (&format!("{THREE_VOTERS} KAFKA_BROKER_ID=4"), &["broker.id = 4", r#"peer.advertise = "own:9093""#]),
        (
            &format!(
                "{SASL} KAFKA_CLIENT_PASSWORDS=s3cret KAFKA_SASL_ENABLED_MECHANISMS=plain,SCRAM-SHA-512"
            ),
            &[r#"security.initial_user = "user""#, r#"kafka.mechanisms = ["PLAIN+SCRAM-SHA-512"]"#],
        ),
        (
            "KAFKA_HEAP_OPTS=-Xmx1g KAFKA_JMX_PORT=1 KAFKA_SSL_CLIENT_AUTH=none KAFKA_ZOOKEEPER_SASL_ENABLED=true \
             KAFKA_ZOOKEEPER_CONNECT=z:2181 KAFKA_BROKER_ID=1 KAFKA_BOOTSTRAP_SERVERS=k:1 KAFKA_DELETE_TOPIC_ENABLE=true",
            &["broker.id = 1"],
        ),
    ] {
        assert_sets(with(variables), expected);
    }
}

#[test]
fn only_a_plaintext_listener_without_logins_allows_anonymous_clients() {
    let plain = "KAFKA_LISTENERS=PLAINTEXT://:9092";
    let authorizer = format!("{plain} KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer");
    for (variables, allows) in [
        (plain, true),
        ("KAFKA_ADVERTISED_HOST_NAME=kafka", true),
        ("ALLOW_PLAINTEXT_LISTENER=yes", true),
        (&format!("{authorizer} KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true"), true),
        (&format!("{authorizer} KAFKA_SUPER_USERS=User:admin;User:ANONYMOUS"), true),
        ("KAFKA_NUM_PARTITIONS=3", false),
        ("KAFKA_LISTENERS=CONTROLLER://:9093", false),
        ("KAFKA_LISTENERS=SSL://:9093 MQ__TLS__DIR=/certs", false),
        ("KAFKA_LISTENERS=PLAINTEXT://:9092,SASL_PLAINTEXT://:9094 ALLOW_PLAINTEXT_LISTENER=yes", false),
        (&format!("{plain} MQ__SECURITY__ALLOW_ANONYMOUS=false"), false),
        (&authorizer, false),
    ] {
        let printed = with(variables).accepted();
        assert_eq!(value(&printed, "security", "allow_anonymous"), allows.to_string(), "{variables}");
    }
}

#[test]
fn what_cannot_be_honoured_stops_the_start() {
    let two_users = format!(
        "{SASL} KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=s3cret,s3cret KAFKA_AUTHORIZER_CLASS_NAME=x.StandardAuthorizer"
    );
    for (variables, reason) in [
        (
            "KAFKA_ADVERTISED_LISTENERS=SSL://k:9093",
            "the listener SSL in KAFKA_ADVERTISED_LISTENERS asks for TLS",
        ),
        ("KAFKA_SSL_KEYSTORE_LOCATION=/k KAFKA_SSL_KEYSTORE_PASSWORD=s3cret", "LOCATION asks for TLS"),
        (
            "KAFKA_SSL_CLIENT_AUTH=required MQ__TLS__DIR=/certs",
            "KAFKA_SSL_CLIENT_AUTH admits every client with a",
        ),
        (
            "KAFKA_LISTENER_NAME_OUT_SSL_CLIENT_AUTH=required",
            "OUT_SSL_CLIENT_AUTH admits every client with a",
        ),
        (
            "KAFKA_LISTENERS=A://:1 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:SAS",
            "has the security protocol SAS;",
        ),
        ("KAFKA_LISTENERS=HOST://:1,SASL_PLAINTEXT://:2", "HOST in KAFKA_LISTENERS admits anonymous clients"),
        (
            &format!("{SASL} KAFKA_SASL_ENABLED_MECHANISMS=GSSAPI"),
            "MECHANISMS: kafka.mechanisms has \"GSSAPI\"",
        ),
        (&format!("{SASL} KAFKA_SASL_ENABLED_MECHANISMS=OAUTHBEARER"), "MECHANISMS asks for OAuth 2.0"),
        (&format!("{SASL} KAFKA_OPTS=-Djava.security.auth.login.config=/jaas"), "/jaas could not be read"),
        ("KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=s3cret", "needs as many items"),
        ("KAFKA_CLIENT_USERS=a,a KAFKA_CLIENT_PASSWORDS=s3cret,other", "gives a a second password"),
        (&two_users, "leaves mq no administrator"),
        (
            &format!("{two_users} KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true"),
            "allows users whatever no ACL covers",
        ),
        ("KAFKA_AUTHORIZER_CLASS_NAME=com.shop.Opa", "names a Java class"),
        ("KAFKA_DELETE_TOPIC_ENABLE=false", "forbids deleting topics"),
        ("RP_BOOTSTRAP_USER=admin:s3cret", "names Redpanda's first user"),
        ("BROKER_ID_COMMAND=hostname", "the image has no shell"),
        ("KAFKA_ZOOKEEPER_CONNECT=z:1 KAFKA_BROKER_ID=2", "KAFKA_BROKER_ID implies several brokers"),
        ("KAFKA_BROKER_ID=1 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3", "FACTOR implies several brokers"),
        ("KAFKA_DEFAULT_REPLICATION_FACTOR=2", "FACTOR implies several brokers"),
        ("KAFKA_CREATE_TOPICS=a:1:3", "factor of a in KAFKA_CREATE_TOPICS implies several brokers"),
        (
            "KAFKA_NODE_ID=2 KAFKA_CONTROLLER_QUORUM_VOTERS=1@c:9093",
            "names another service as the only voter",
        ),
        ("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=other:9093", "names another service as the only voter"),
        ("KAFKA_PROCESS_ROLES=controller", "names a dedicated controller"),
        (THREE_VOTERS, "this service has no ID"),
        ("KAFKA_NODE_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1", "this service has no listener"),
        (&format!("{THREE_VOTERS} KAFKA_NODE_ID=1 KAFKA_MIN_INSYNC_REPLICAS=3"), "exceeds the majority of 2"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS=a,b", "expected ID@HOST:PORT"),
        ("KAFKA_LOG_RETENTION_HOURS=week", "KAFKA_LOG_RETENTION_HOURS is week; expected a whole number"),
        ("KAFKA_LOG_CLEANUP_POLICY=keep", "KAFKA_LOG_CLEANUP_POLICY cannot be used"),
        ("KAFKA_CREATE_TOPICS=a:many", "expected NAME:PARTITIONS:REPLICAS"),
    ] {
        assert_refused(with(variables), reason);
    }
}

#[test]
fn a_mounted_server_properties_is_read_as_people_save_it_and_variables_override_it() {
    let text = "\u{feff}# a comment \\\r\nnum.partitions = 4\r\n! another\r\nbroker.rack: a\r\nlisteners=A://:1,\\\r\n  B://:2\r\n";
    let expected = [
        "topic_defaults.partitions = 4",
        r#"kafka.listen = ["0.0.0.0:1", "0.0.0.0:2"]"#,
        r#"broker.rack = "b""#,
    ];
    let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for contents in [text.as_bytes(), &utf16] {
        assert_sets(mount(with("KAFKA_BROKER_RACK=b"), PROPERTIES_FILE, contents), &expected);
    }
    let refused = mount(with(""), "/etc/kafka/server.properties", "ssl.client.auth=required");
    assert_refused(refused, "ssl.client.auth in /etc/kafka/server.properties admits");
}

#[test]
fn a_jaas_file_gives_the_users_of_kafkas_section_only() {
    let jaas = "Server { org.apache.zookeeper.DigestLoginModule required user_a=\"s3cret\"; };\n\
                KafkaServer {\n  PlainLoginModule required password=\"user_b=x\"\n  // user_c=\"old\"\n  /* user_d=\"old\" */\n\
                user_e=\"s3cret\";\n};";
    let run = with(&format!("{SASL} KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/jaas.conf"));
    assert_sets(mount(run, "/etc/kafka/jaas.conf", jaas), &[r#"security.initial_user = "e""#]);
}
