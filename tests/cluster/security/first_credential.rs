//! However a cluster gets its first credential, no wrong password and no anonymous client gets in on any port.

use super::assert_has;
use super::provider::{AUDIENCE, ISSUER, SigningKey};
use super::socket::{exchange, http, plain};
use crate::chaos::kafka_client;
use crate::namesakes::clients::{Api, Clients, PASSWORD, Ports};
use futures::future::{OptionFuture, join_all};
use mq_kafka_wire::{ErrorCode, metadata, sasl_authenticate, sasl_handshake};
use mq_tests::cluster::{Cluster, Port};
use mq_tests::process::{Mqd, scratch};
use mq_tests::secured::{mqctl, stderr, stdout};
use mq_wait::within;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::process::Output;
use tempfile::TempDir;

const TOPIC: &str = "orders";
const CREATE_ADMINISTRATOR: &str = "user create admin --role admin --new-password-file DIR/password";
const APIS: [Api; 8] = [
    Api::Grpc,
    Api::Http,
    Api::Management,
    Api::Kafka,
    Api::Amqp,
    Api::RocketMq,
    Api::RocketMqClassic,
    Api::ZeroMq,
];

/// A way to add a credential. `DIR` stands for the directory with the files of [`Scene::new`].
#[derive(Clone, Copy, Debug)]
enum Way {
    /// A command of `mqctl`.
    Command(&'static str),
    /// An HTTP request on the local socket, with the file that has its body.
    Request(&'static str, &'static str),
    /// Variables at a start.
    Settings(&'static [(&'static str, &'static str)]),
}

/// ACLs, quotas, access keys and SCRAM credentials are missing, because only a cluster with an administrator accepts them.
const WAYS: [Way; 12] = [
    Way::Command(CREATE_ADMINISTRATOR),
    Way::Settings(&[("MQ__SECURITY__INITIAL_PASSWORD", PASSWORD)]),
    Way::Command("definitions import DIR/definitions.json"),
    Way::Command("apply DIR/state.toml"),
    Way::Request("POST /mq.v1.AccessService/CreateUser", "create.json"),
    Way::Request("PUT /api/users/admin", "put.json"),
    Way::Request("POST /api/definitions", "definitions.json"),
    Way::Settings(&[("MQ__SECURITY__INITIAL_PASSWORD_FILE", "DIR/password")]),
    Way::Settings(&[("MQ__SECURITY__ADMIN_PASSWORD_FILE", "DIR/password")]),
    Way::Settings(&[("MQ__CLUSTER__STATE_FILE", "DIR/state.toml")]),
    Way::Settings(&[("MQ__CLUSTER__STATE_FILE", "DIR/definitions.json")]),
    Way::Settings(&[
        ("MQ__OIDC__ISSUER", ISSUER),
        ("MQ__OIDC__AUDIENCE", AUDIENCE),
        ("MQ__OIDC__KEYS", "DIR/keys.json"),
    ]),
];

/// A broker with all ports.
struct Scene {
    mqd: Mqd,
    ports: Ports,
    dir: TempDir,
}

impl Scene {
    fn new(settings: &[(&str, &str)]) -> Scene {
        let dir = scratch();
        let user = json!({"name": "admin", "password": PASSWORD, "tags": ["administrator"]});
        let state = "[[users]]\nname = 'admin'\npassword_file = 'password'\nroles = ['admin']";
        for (name, contents) in [
            ("password", PASSWORD.to_owned()),
            ("state.toml", format!("[[topics]]\nname = 'declared'\n{state}")),
            ("create.json", json!({"name": "admin", "password": PASSWORD, "roles": ["admin"]}).to_string()),
            ("put.json", user.to_string()),
            ("definitions.json", json!({"vhosts": [{"name": "declared"}], "users": [user]}).to_string()),
            ("keys.json", json!({"keys": [SigningKey::new("today").jwk()]}).to_string()),
        ] {
            std::fs::write(dir.path().join(name), contents).unwrap();
        }
        Scene::start(dir, settings)
    }

    fn start(dir: TempDir, settings: &[(&str, &str)]) -> Scene {
        let mut ports = Ports::free(&[TOPIC.to_owned()]);
        let mut environment = ports.environment();
        environment.extend(settings.iter().map(|(name, value)| (*name, in_directory(&dir, value))));
        let environment = Vec::from_iter(environment.iter().map(|(name, value)| (*name, value.as_str())));

        let mut mqd = Mqd::spawn_with(&dir.path().join("data"), &environment);
        mqd.ready_line();
        ports.grpc = mqd.grpc;
        Scene { mqd, ports, dir }
    }

    fn mqctl(&self, line: &str) -> Output {
        mqctl(&format!("{} {}", self.mqd.local_option(), in_directory(&self.dir, line)))
    }

    /// Returns the broker's reason if it refuses.
    fn try_to_add(&self, way: Way) -> Result<(), String> {
        let (is_added, said) = match way {
            Way::Command(line) => {
                let ran = self.mqctl(line);
                (ran.status.success(), String::from_utf8_lossy(&ran.stderr).into_owned())
            }
            Way::Request(line, file) => {
                let response =
                    self.request(line, &std::fs::read_to_string(self.dir.path().join(file)).unwrap());
                (response.starts_with("HTTP/1.0 20"), response)
            }
            Way::Settings(_) => unreachable!("settings need a start"),
        };
        is_added.then_some(()).ok_or(said)
    }

    fn request(&self, line: &str, body: &str) -> String {
        // The path of a socket has at most 107 bytes.
        let data = std::fs::File::open(self.mqd.live_files("the socket exists only while it runs")).unwrap();
        let path = format!("/proc/self/fd/{}/{}", data.as_raw_fd(), mq_types::SOCKET_FILE);
        let head =
            format!("host: localhost\r\ncontent-type: application/json\r\ncontent-length: {}", body.len());
        let request = format!("{line} HTTP/1.0\r\n{head}\r\n\r\n{body}");
        exchange(UnixStream::connect(path).unwrap(), request.as_bytes())
    }

    /// Asserts on every port whether this login gets in. An empty user is an anonymous client.
    async fn assert_admits(&self, user: &'static str, password: &'static str, expected: bool, case: &str) {
        let clients = Clients { ports: &self.ports, user, password };
        let admitted = within(join_all(APIS.map(|api| clients.is_admitted(api, TOPIC)))).await;
        for (api, is_admitted) in APIS.iter().zip(admitted) {
            assert_eq!(is_admitted, expected, "{case}: {user:?} with {password:?} on {api:?}");
        }

        let login = (!user.is_empty()).then(|| format!("{user}:{password}"));
        let request = String::from_utf8(http("GET /log-level", login.as_deref())).unwrap();
        let response =
            exchange(plain(self.mqd.admin), request.replace("Host: mq", "Host: localhost").as_bytes());
        assert_has(&response, if expected { "HTTP/1.1 200" } else { "HTTP/1.1 401" });
    }

    /// The right password comes first. It shows that the probes can succeed, and failures could delay it.
    async fn assert_checks_passwords(&self, case: &str) {
        stdout(&self.mqctl("key create admin --id admin --secret-file DIR/password"));
        self.assert_admits("admin", PASSWORD, true, case).await;
        self.assert_admits("admin", "a wrong password", false, case).await;

        let mut client = kafka_client::Client::connect(self.ports.kafka).await;
        client.call(&sasl_handshake::Request { mechanism: "SCRAM-SHA-256".to_owned() }).await;
        let first =
            client.call(&sasl_authenticate::Request { auth_bytes: "n,,n=admin,r=nonce".into() }).await;
        let challenge = String::from_utf8(first.auth_bytes.unwrap().to_vec()).unwrap();
        let wrong_proof = format!("c=biws,{},p={}=", challenge.split(',').next().unwrap(), "A".repeat(43));
        let last = client.call(&sasl_authenticate::Request { auth_bytes: wrong_proof.into() }).await;
        assert_eq!(last.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED, "{case}");
    }
}

fn in_directory(dir: &TempDir, text: &str) -> String {
    text.replace("DIR", &dir.path().to_string_lossy())
}

/// An anonymous client that stays connected.
async fn connect_anonymously(address: std::net::SocketAddr) -> kafka_client::Client {
    let mut client = kafka_client::Client::connect(address).await;
    client.call(&metadata::Request::default()).await;
    client
}

async fn add_to_used_cluster(way: Way, case: &str) -> Scene {
    let mut scene = Scene::new(&[]);
    stdout(&scene.mqctl(&format!("topic create {TOPIC}")));
    scene.assert_admits("", "", true, case).await;
    if let Way::Settings(settings) = way {
        scene.mqd.terminate();
        return Scene::start(scene.dir, settings);
    }

    let connected = connect_anonymously(scene.ports.kafka).await;
    assert_has(&scene.try_to_add(way).expect_err(case), "--auth-mode observe");
    assert!(!["topic list", "vhost list"].iter().any(|line| stdout(&scene.mqctl(line)).contains("declared")));
    drop(connected);
    scene.try_to_add(way).expect(case);
    scene
}

fn add_to_new_cluster(way: Way, case: &str) -> Scene {
    if let Way::Settings(settings) = way {
        return Scene::new(settings);
    }
    let scene = Scene::new(&[]);
    scene.try_to_add(way).expect(case);
    scene
}

/// The probes run side by side, because the Kafka port waits a second before it closes a refused connection.
async fn assert_is_closed(scene: &Scene, case: &str) {
    let users: Value = serde_json::from_str(&stdout(&scene.mqctl("user list -o json"))).unwrap();
    let has_only_issuer = users == json!([]);
    let known_user = OptionFuture::from((!has_only_issuer).then(|| scene.assert_checks_passwords(case)));
    let anonymous = scene.assert_admits("", "", false, case);
    let unknown_user = scene.assert_admits("guest", "guest", false, case);
    tokio::join!(known_user, anonymous, unknown_user);
}

async fn check(ways: &[Way]) {
    for way in ways {
        let on_new = &format!("{way:?} on a new cluster");
        let on_used = &format!("{way:?} on a used cluster");
        let new = add_to_new_cluster(*way, on_new);
        let used = add_to_used_cluster(*way, on_used).await;
        tokio::join!(assert_is_closed(&new, on_new), assert_is_closed(&used, on_used));
    }
}

#[tokio::test]
async fn sample_of_first_credentials() {
    check(&WAYS[..1]).await;
}

#[tokio::test]
async fn every_first_credential_closes_every_port_of_a_new_and_of_a_used_cluster() {
    check(&WAYS).await;
}

#[tokio::test]
async fn a_wrong_password_is_refused_where_anonymous_clients_are_served() {
    for mode in ["observe", "open"] {
        let scene = Scene::new(&[]);
        for needs_administrator in ["acl allow * read topic:orders", "role create shop", "auth observe"] {
            assert_has(&stderr(&scene.mqctl(needs_administrator)), "no administrator yet");
        }

        let mut connected = connect_anonymously(scene.ports.kafka).await;
        stdout(&scene.mqctl(&format!("{CREATE_ADMINISTRATOR} --auth-mode {mode}")));
        connected.call(&metadata::Request::default()).await;
        assert_has(&stdout(&scene.mqctl("auth status")), &format!("mode   {mode}"));
        scene.assert_admits("", "", true, mode).await;
        scene.assert_checks_passwords(mode).await;

        let second = scene.mqctl("user create second --no-password --auth-mode enforce");
        assert_has(&stderr(&second), "only the first user");
    }
}

#[tokio::test]
async fn anonymous_clients_of_other_brokers_count_and_health_probes_do_not() {
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    cluster.listen(&[Port::Kafka]);
    cluster.start_all();
    let create = |options: &str| {
        mqctl(&format!("{} user create admin --role admin --no-password {options}", cluster.local_option(0)))
    };

    let _silent = plain(cluster.hosts[1].grpc);
    let mut probe = plain(cluster.hosts[1].grpc);
    let check = b"POST /grpc.health.v1.Health/Check HTTP/1.1\r\nHost: localhost\r\n\
                  Content-Type: application/grpc-web\r\nContent-Length: 5\r\n\r\n\0\0\0\0\0";
    probe.write_all(check).unwrap();
    probe.read_exact(&mut [0]).unwrap();
    stdout(&create("--dry-run"));

    let mut connected = connect_anonymously(cluster.hosts[2].address(Port::Kafka)).await;
    assert_has(&stderr(&create("--dry-run")), "connections: 1, such as kafka");
    stdout(&create("--auth-mode enforce"));
    assert_eq!(connected.frame().await, None);
}
