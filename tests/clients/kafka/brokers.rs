//! The brokers that all clients share: an open cluster, and a single broker with TLS and users.

use crate::provider::{AUDIENCE, ISSUER, SigningKey, claims};
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::{free_address, scratch};
use mq_tests::secured::{Secured, generate_certs};
use serde_json::json;
use std::fs;

const PASSWORD: &str = "the-password-of-all-clients";

pub(crate) struct Brokers {
    pub(crate) cluster: Cluster,
    pub(crate) secured: Secured,
    /// The variables that tell a program about the brokers.
    pub(crate) environment: [(&'static str, String); 7],
    _dir: tempfile::TempDir,
}

impl Brokers {
    /// Each client gets a user of its own, because a wrong password makes further logins of that user wait.
    pub(crate) fn start<'a>(clients: impl Iterator<Item = &'a str>) -> Brokers {
        let dir = scratch();
        let listen = format!("{}:0", free_address().ip());
        let mut cluster = Cluster::new(dir.path());
        let amqp_ports = [(); BROKERS].map(|()| free_address().to_string());
        for (broker, amqp_port) in amqp_ports.iter().enumerate() {
            cluster.hosts[broker].environment = vec![
                ("MQ__AMQP__LISTEN", amqp_port.clone()),
                ("MQ__KAFKA__LISTEN", listen.clone()),
                ("MQ__TOPIC_DEFAULTS__PARTITIONS", "2".into()),
            ];
            cluster.start(broker);
        }

        let file = |name: &str, text: &str| {
            fs::write(dir.path().join(name), text).expect("the scratch directory is writable");
            dir.path().join(name).display().to_string()
        };
        let key = SigningKey::new("today");
        let keys = file("keys.json", &json!({"keys": [key.jwk()]}).to_string());
        let environment = [
            ("MQ__KAFKA__LISTEN", listen.as_str()),
            ("MQ__OIDC__ISSUER", ISSUER),
            ("MQ__OIDC__AUDIENCE", AUDIENCE),
            ("MQ__OIDC__KEYS", keys.as_str()),
            ("MQ__OIDC__ROLES_CLAIM", "realm.roles"),
        ];
        let secured = Secured::start(dir.path(), &environment);
        generate_certs(dir.path(), "certs", "--clients confluent");
        secured.admin("topic create allowed visible forbidden");
        secured.admin("role create clients");
        secured.admin("acl allow role:clients write topic:allowed");
        secured.admin("acl allow role:clients describe topic:visible");
        let password = file("password", PASSWORD);
        for client in clients {
            secured.admin(&format!("user create {client} --role clients --new-password-file {password}"));
        }

        cluster.wait_until_ready();
        let ports: Vec<_> = (0..BROKERS).map(|n| cluster.process(n).kafka_address().to_string()).collect();
        let environment = [
            ("BROKERS", ports.join(",")),
            ("SECURED_BROKER", secured.mqd.kafka_address().to_string()),
            ("PASSWORD", PASSWORD.to_owned()),
            ("CERTS", secured.certs.display().to_string()),
            ("TOKEN", key.sign(&claims(3600))),
            ("AMQP_BROKERS", amqp_ports.join(",")),
            ("EXAMPLES", concat!(env!("CARGO_MANIFEST_DIR"), "/../proto/examples").to_owned()),
        ];
        Brokers { cluster, secured, environment, _dir: dir }
    }
}
