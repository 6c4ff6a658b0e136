//! The variables and files of RabbitMQ's images.

use super::{assert_refused, assert_sets, mount, with};

const KEYS: &str = include_str!("rabbitmq.keys");
const CONFIG_FILE: &str = "/etc/rabbitmq/rabbitmq.conf";
const ARGUMENTS: &str = "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS";

#[test]
fn every_key_of_rabbitmq_conf_has_a_verdict() {
    let keys = Vec::from_iter(KEYS.lines().filter(|line| !line.starts_with('#')));
    assert!(keys.len() > 300);
    for some in keys.chunks(80) {
        let text = String::from_iter(some.iter().map(|key| format!("{key} = 1\n")));
        let said = String::from_utf8(mount(with(""), CONFIG_FILE, text).run().stderr).unwrap();
        assert!(!said.contains("is unknown") && !said.contains("expected KEY"), "{said}");
    }
}

#[test]
fn variables_are_translated() {
    for (variables, expected) in [
        (
            "RABBITMQ_DEFAULT_USER=shop RABBITMQ_DEFAULT_PASS=s3cret RABBITMQ_DEFAULT_VHOST=a,b RABBITMQ_ERLANG_COOKIE=s3cret",
            &[
                r#"security.initial_user = "shop""#,
                r#"amqp.vhosts = ["/", "a,b"]"#,
                "security.allow_anonymous = false",
            ][..],
        ),
        ("RABBITMQ_DEFAULT_PASS=s3cret", &[r#"security.initial_user = "guest""#]),
        ("RABBITMQ_SECURE_PASSWORD=yes RABBITMQ_LOGS=-", &[r#"security.initial_user = "user""#]),
        ("RABBITMQ_PASSWORD=s3cret", &[r#"security.initial_user = "user""#]),
        ("RABBITMQ_DEFAULT_USER=a RABBITMQ_USERNAME=b RABBITMQ_HOST=c", &[r#"security.initial_user = "a""#]),
        (
            "RABBITMQ_DEFAULT_USER=a RABBITMQ_DEFAULT_PASS_FILE=/absent MQ__SECURITY__INITIAL_PASSWORD=s3cret",
            &[r#"security.initial_user = "admin""#],
        ),
        (
            "RABBITMQ_NODE_PORT=5673 RABBITMQ_MANAGEMENT_BIND_IP=127.0.0.1",
            &[r#"amqp.listen = ["0.0.0.0:5673"]"#, r#"http.listen = ["127.0.0.1:15672"]"#],
        ),
    ] {
        assert_sets(with(variables), expected);
    }

    let arguments = "+S 2:2 -rabbit log [{console, [{level, error}]}] consumer_timeout 36000000 -setcookie s3cret \
                     -rabbitmq_management load_definitions \"/defs.json\"";
    let expected = [r#"amqp.consumer_timeout = "10h""#, r#"cluster.state_file = "./defs.json""#];
    assert_sets(with("").env(ARGUMENTS, arguments), &expected);
}

#[test]
fn configuration_files_are_read_wherever_they_are_mounted_or_named() {
    let text = "\u{feff}# a comment\r\ndefault_user = $(WHO) # why\r\ndefault_pass = 's3cret#1'\r\nloopback_users.guest = false\r\n\
                listeners.tcp.1 = 127.0.0.1:5673\r\nmanagement.tcp.port = 8080\r\nmax_message_size = 134217728\r\nlog.console = true";
    let expected = [
        r#"security.initial_user = "shop""#,
        r#"amqp.listen = ["127.0.0.1:5673"]"#,
        r#"http.listen = ["0.0.0.0:8080"]"#,
        r#"limits.request_bytes_max = "128MiB""#,
    ];
    for (variable, path) in [
        ("", CONFIG_FILE),
        ("", "/etc/rabbitmq/conf.d/20-shop.conf"),
        ("", "/bitnami/rabbitmq/conf/custom.conf"),
        ("RABBITMQ_CONFIG_FILE=/config/shop", "/config/shop.conf"),
        ("RABBITMQ_CONFIG_FILES=/config", "/config/shop.conf"),
    ] {
        assert_sets(mount(with(variable).env("WHO", "shop"), path, text), &expected);
    }
}

#[test]
fn definitions_are_found_at_their_usual_paths_or_by_name() {
    for (variable, path) in [
        ("", "/etc/rabbitmq/definitions.json"),
        ("RABBITMQ_LOAD_DEFINITIONS=yes", "/app/load_definition.json"),
        ("RABBITMQ_LOAD_DEFINITIONS=yes RABBITMQ_DEFINITIONS_FILE=/d.json", "/d.json"),
    ] {
        assert_sets(mount(with(variable), path, "{}"), &[&format!("cluster.state_file = \".{path}\"")]);
    }
    let named = mount(with(""), CONFIG_FILE, "management.load_definitions = /d.json");
    assert_sets(named, &[r#"cluster.state_file = "./d.json""#]);
}

#[test]
fn what_cannot_be_honoured_stops_the_start() {
    for (variable, reason) in [
        ("RABBITMQ_LOAD_DEFINITIONS=yes", "asks for definitions, but there are none"),
        ("RABBITMQ_DEFINITIONS_FILE=/d.json MQ__CLUSTER__STATE_FILE=/s.toml", "remove one"),
        ("RABBITMQ_DEFAULT_PASS=s3cret RABBITMQ_SSL_CERTFILE=/c", "RABBITMQ_SSL_CERTFILE asks for TLS"),
        ("RABBITMQ_DEFAULT_PASS_FILE=/absent", "names a file that could not be read"),
        ("RABBITMQ_CONFIG_FILE=/absent.conf", "/absent.conf could not be read"),
        ("RABBITMQ_CLUSTER_NODE_NAME=rabbit@stats", "asks for a cluster"),
        ("RABBITMQ_ENABLE_LDAP=yes", "asks another system about logins"),
        (
            "RABBITMQ_PLUGINS=rabbitmq_management,rabbitmq_mqtt",
            "the plugin rabbitmq_mqtt in RABBITMQ_PLUGINS belongs",
        ),
    ] {
        assert_refused(with(variable), reason);
    }
    for (path, text, reason) in [
        (
            CONFIG_FILE,
            "listeners.ssl.default = 5671",
            "listeners.ssl.default in /etc/rabbitmq/rabbitmq.conf asks for TLS",
        ),
        (CONFIG_FILE, "ssl_options.fail_if_no_peer_cert = true", "requires a certificate of every client"),
        (CONFIG_FILE, "loopback_users.admin = true", "confines a user"),
        (CONFIG_FILE, "default_permissions.write = ^shop", "restricts the first user"),
        (CONFIG_FILE, "consumer_timeout = 31622400000", "set it to 86400000"),
        (CONFIG_FILE, "auth_backends.1 = ldap", "asks another system about logins"),
        (CONFIG_FILE, "cluster_formation.classic_config.nodes.1 = rabbit@a", "asks for a cluster"),
        (CONFIG_FILE, "default_pass = $(ABSENT)", "refers to ABSENT, which is not set"),
        (CONFIG_FILE, "\ndefault_pass s3cret", "line 2 of /etc/rabbitmq/rabbitmq.conf is not in the format"),
        (
            CONFIG_FILE,
            "default_password = s3cret",
            "default_password in /etc/rabbitmq/rabbitmq.conf is unknown",
        ),
        ("/etc/rabbitmq/rabbitmq.config", "[{rabbit, []}].", "rabbitmq.config has Erlang terms"),
        (
            "/etc/rabbitmq/enabled_plugins",
            "[rabbitmq_management,\nrabbitmq_sharding].",
            "plugin rabbitmq_sharding",
        ),
    ] {
        assert_refused(mount(with(""), path, text), reason);
    }
    mount(with(""), "/etc/rabbitmq/enabled_plugins", "% [rabbitmq_mqtt].\n[rabbitmq_management].").accepted();
}
