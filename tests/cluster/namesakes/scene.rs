//! A broker with all ports and enforced authorization, and the steps that its users take.

use super::clients::{Api, Clients, PASSWORD, Ports, in_path};
use super::oracle::{DEFAULT_EXCHANGE, Object, Oracle, Right, Scope, User};
use crate::chaos::amqp_client::declare;
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::create_acls::{self, AclCreation};
use mq_tests::process::{Mqd, scratch};
use mq_tests::secured::{mqctl, stdout};
use mq_wait::within;
use serde_json::{Value, json};

pub(super) const HOSTS: [&str; 2] = ["/", "shop"];

/// The names that are free for topics. A name with the checksum of a queue is reserved for that queue.
pub(super) const TOPICS: [&str; 2] = ["orders", "shop.orders"];
/// Prefixes that also match the underlying topics of queues.
pub(super) const PREFIXES: [&str; 4] = ["ord", "sho", "shop.", "_"];

const ADMIN: User = "admin";
/// Creates the topics, and may read and write all prefixes.
pub(super) const TOPIC_OWNER: User = "topic-owner";
/// Has all RabbitMQ permissions in both virtual hosts, and makes their policies.
pub(super) const QUEUE_OWNER: User = "queue-owner";
/// Gets ACLs through Kafka's API.
pub(super) const KAFKA_USER: User = "kafka-user";
/// Gets RabbitMQ permissions.
pub(super) const RABBITMQ_USER: User = "rabbitmq-user";
/// Gets ACLs that name a virtual host.
pub(super) const BRIDGE: User = "bridge";
/// Each user has one kind of grant, so that a second kind cannot excuse a leak. The owners come last, because some reads
/// consume.
pub(super) const USERS: [User; 5] = [KAFKA_USER, RABBITMQ_USER, BRIDGE, TOPIC_OWNER, QUEUE_OWNER];

pub(super) struct Scene {
    pub(super) oracle: Oracle,
    /// The steps so far, for the report of a failure.
    pub(super) history: Vec<String>,
    pub(super) received_count: usize,
    ports: Ports,
    mqd: Mqd,
}

impl Scene {
    /// None of the objects exists yet.
    pub(super) async fn start(objects: &[Object]) -> Scene {
        let topics = Vec::from_iter(objects.iter().filter(|it| it.host.is_none()).map(|it| it.name.clone()));
        let mut ports = Ports::free(&topics);
        let environment = ports.environment();
        let mqd =
            Mqd::fresh(&Vec::from_iter(environment.iter().map(|(name, value)| (*name, value.as_str()))));
        ports.grpc = mqd.grpc;
        let mut scene =
            Scene { oracle: Oracle::default(), history: Vec::new(), received_count: 0, ports, mqd };
        scene.oracle.objects = objects.to_vec();
        within(scene.create_users()).await;

        scene.mqctl(&format!("acl allow {TOPIC_OWNER} all topic:{}", TOPICS.join(" topic:")));
        scene.mqctl(&format!("acl allow {TOPIC_OWNER} read,write topic:{}*", PREFIXES.join("* topic:")));
        for right in [Right::Read, Right::Write] {
            let grants = &mut scene.oracle.grants;
            grants.extend(PREFIXES.map(|prefix| (TOPIC_OWNER, right, Scope::Prefix(prefix))));
            grants.extend(HOSTS.map(|host| (QUEUE_OWNER, right, Scope::Permission { host, name: None })));
        }
        scene
    }

    async fn create_users(&self) {
        let dir = scratch();
        let file = dir.path().join("password").display().to_string();
        std::fs::write(&file, PASSWORD).expect("the directory is writable");
        self.mqctl(&format!("user create {ADMIN} --role admin --new-password-file {file}"));
        self.mqctl("acl allow * read group:*");
        for user in [TOPIC_OWNER, KAFKA_USER, BRIDGE] {
            self.mqctl(&format!("user create {user} --new-password-file {file}"));
        }

        let users = [QUEUE_OWNER, RABBITMQ_USER]
            .map(|name| json!({"name": name, "password": PASSWORD, "tags": "policymaker"}));
        let all = HOSTS.map(|host| json!({"user": QUEUE_OWNER, "vhost": host, "configure": ".*", "write": ".*", "read": ".*"}));
        let definitions = json!({"vhosts": [{"name": "shop"}], "users": users, "permissions": all});
        self.must(ADMIN, "POST definitions", &definitions).await;
        for user in USERS {
            self.mqctl(&format!("key create {user} --id {user} --secret-file {file}"));
        }
    }

    /// Gives a right to the user that has this kind of grant.
    pub(super) async fn grant(&mut self, right: Right, scope: Scope) {
        let user = match scope {
            Scope::Topic(_) | Scope::Prefix(_) => KAFKA_USER,
            Scope::Permission { .. } => RABBITMQ_USER,
            Scope::Explicit(_) => BRIDGE,
        };
        self.history.push(format!("{user} gets {right:?} on {scope:?}"));
        self.oracle.grants.push((user, right, scope.clone()));
        match scope {
            Scope::Topic(name) => self.create_acl(right, &name, false).await,
            Scope::Prefix(prefix) => self.create_acl(right, prefix, true).await,
            Scope::Permission { host, .. } => {
                let [read, write] = [Right::Read, Right::Write].map(|right| self.pattern(right, host));
                let line = format!("PUT permissions/{}/{user}", in_path(host));
                self.must(ADMIN, &line, &json!({"configure": "", "write": write, "read": read})).await;
            }
            Scope::Explicit(Object { host, name }) => {
                let host = host.expect("it is a queue").trim_matches('/');
                self.mqctl(&format!("acl allow {user} {right:?} topic:{host}/{name}").to_lowercase());
            }
        }
    }

    /// The owner creates an object. A queue gets its exchange and the binding.
    pub(super) async fn create(&mut self, object: &Object) {
        self.history.push(format!("create {object:?}"));
        let name = &object.name;
        let Some(host) = object.host else {
            let request = json!({"topic": name, "partition_count": 1}).to_string();
            self.clients(TOPIC_OWNER).http("POST /mq.v1.AdminService/CreateTopic", &request).await;
            return;
        };
        let owner = self.clients(QUEUE_OWNER);
        owner.amqp(host).await.expect("the owner has access").call(&declare(name, false, &[])).await;
        let host = in_path(host);
        owner
            .manage(&format!("PUT exchanges/{host}/{name}"), &json!({"type": "fanout", "durable": true}))
            .await;
        owner.manage(&format!("POST bindings/{host}/e/{name}/q/{name}"), &json!({})).await;
    }

    /// The administrator imports a queue with its exchange and the binding, even onto a topic.
    pub(super) async fn import(&mut self, queue: &Object) {
        self.history.push(format!("import {queue:?}"));
        let Object { host, name } = queue;
        let definitions = json!({
            "queues": [{"vhost": host, "name": name, "durable": true}],
            "exchanges": [{"vhost": host, "name": name, "type": "fanout", "durable": true}],
            "bindings": [{"vhost": host, "source": name, "destination": name, "destination_type": "queue"}],
        });
        self.must(ADMIN, "POST definitions?allow-collisions=true", &definitions).await;
    }

    pub(super) async fn delete(&mut self, object: &Object) {
        self.history.push(format!("delete {object:?}"));
        let name = &object.name;
        if let Some(host) = object.host {
            self.clients(QUEUE_OWNER).http(&format!("DELETE /api/queues/{}/{name}", in_path(host)), "").await;
        } else {
            let request = json!({"topic": name}).to_string();
            self.clients(TOPIC_OWNER).http("POST /mq.v1.AdminService/DeleteTopic", &request).await;
        }
    }

    /// Tries to write a record, and returns its number.
    pub(super) async fn write(&mut self, user: User, api: Api, to: &Object, exchange: &str) -> usize {
        let record = self.oracle.write(user, to, exchange);
        self.history.push(format!("{user} writes record {record} to {to:?} by {api:?}, {exchange}"));
        within(Box::pin(self.clients(user).write(api, to, exchange, &value_of(record)))).await;
        record
    }

    /// Tries to read, checks each received record with the oracle, and returns their numbers.
    pub(super) async fn read(&mut self, user: User, api: Api, from: &Object) -> Vec<usize> {
        let records = records_in(&within(Box::pin(self.clients(user).read(api, from))).await);
        for record in &records {
            if let Err(violation) = self.oracle.check_read(user, *record) {
                panic!("{}\nreading {from:?} by {api:?}: {violation}", self.history.join("\n"));
            }
        }
        self.received_count += records.len();
        records
    }

    /// The owner of the queues lets the broker write a record for it, as a dead letter.
    pub(super) async fn dead_letter_into(&mut self, queue: &Object) {
        let record = self.oracle.write(QUEUE_OWNER, queue, DEFAULT_EXCHANGE);
        self.history.push(format!("record {record} is dead-lettered into {queue:?}"));
        let host = queue.host.expect("it is a queue");
        let source = Object::queue(host, &format!("into.{}", queue.name));
        let arguments =
            json!({"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue.name});

        let owner = self.clients(QUEUE_OWNER);
        owner
            .manage(
                &format!("PUT queues/{}/{}", in_path(host), source.name),
                &json!({"arguments": arguments}),
            )
            .await;
        Box::pin(owner.write(Api::Management, &source, DEFAULT_EXCHANGE, &value_of(record))).await;
    }

    /// The owner of the queues sets policies that dead-letter all messages of a virtual host, and returns their target.
    pub(super) async fn divert(&mut self, host: &'static str) -> Object {
        self.history.push(format!("a policy diverts the messages in {host}"));
        let definition =
            json!({"max-length": 0, "dead-letter-exchange": "", "dead-letter-routing-key": "diverted"});
        self.must(QUEUE_OWNER, &format!("PUT queues/{}/diverted", in_path(host)), &json!({})).await;
        // Each queue gets its own policy, because the broker may refuse some of them.
        for Object { name, .. } in self.oracle.objects.iter().filter(|object| object.host == Some(host)) {
            let policy =
                json!({"pattern": format!("^{name}$"), "apply-to": "queues", "definition": definition});
            self.clients(QUEUE_OWNER)
                .manage(&format!("PUT policies/{}/{name}", in_path(host)), &policy)
                .await;
        }
        Object::queue(host, "diverted")
    }

    /// The regular expression for all names on which [`RABBITMQ_USER`] has this right.
    fn pattern(&self, right: Right, in_host: &str) -> String {
        let names = self.oracle.grants.iter().filter_map(|(_, held, scope)| match scope {
            Scope::Permission { host, name } if *held == right && *host == in_host => name.as_ref(),
            _ => None,
        });
        Vec::from_iter(names.map(|name| format!("^{}$", name.replace('.', "\\.")))).join("|")
    }

    async fn create_acl(&self, right: Right, name: &str, is_prefix: bool) {
        let creation = AclCreation {
            resource_type: 2, // TOPIC
            resource_name: name.to_owned(),
            resource_pattern_type: if is_prefix { 4 } else { 3 },
            principal: format!("User:{KAFKA_USER}"),
            host: "*".to_owned(),
            operation: if right == Right::Read { 3 } else { 4 },
            permission_type: 3, // ALLOW
        };
        let request = create_acls::Request { creations: vec![creation] };
        let response = self.clients(ADMIN).kafka().await.call(&request).await;
        assert_eq!(response.results[0].error_code, ErrorCode::NONE, "{response:?}");
    }

    /// A request to the management API that must succeed.
    async fn must(&self, user: User, line: &str, body: &Value) {
        let response = self.clients(user).manage(line, body).await;
        assert!(response.starts_with("HTTP/1.0 2"), "{}\n{line}: {response}", self.history.join("\n"));
    }

    fn clients(&self, user: User) -> Clients<'_> {
        Clients { ports: &self.ports, user, password: PASSWORD }
    }

    fn mqctl(&self, line: &str) {
        stdout(&mqctl(&format!("{} {line}", self.mqd.local_option())));
    }
}

fn value_of(record: usize) -> String {
    format!("record#{record}#")
}

fn records_in(received: &[u8]) -> Vec<usize> {
    let text = String::from_utf8_lossy(received);
    text.split("record#").skip(1).filter_map(|rest| rest.split_once('#')?.0.parse().ok()).collect()
}
