//! Performs recorded Kafka steps, as tests/originals/kafka_session.py does. A step is a name, the version of the request,
//! a topic or a group, and further arguments.

mod answer;
mod brokers;
mod groups;
mod records;
mod topics;

use super::polling::{WAIT_LIMIT, poll};
use super::recording::{Step, items, number, text};
use answer::{Answer, code_name, has_retriable_code};
use brokers::Brokers;
use serde_json::Value;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::UNIX_EPOCH;

const TIMEOUT_MS: i32 = 60_000;

/// One run of a program.
pub(super) struct Session {
    brokers: Brokers,
    /// Keeps the topics and groups of programs apart. Steps and answers leave it out.
    prefix: String,
    /// Steps and answers have timestamps as milliseconds after this time.
    start_ms: i64,
    /// The only member of each group that the program has joined.
    members: HashMap<String, groups::Member>,
    /// How many records were produced. The count is the next key, so that compaction removes nothing.
    records_count: u128,
}

impl Session {
    pub(super) fn new(addresses: &[SocketAddr], prefix: String) -> Session {
        let start_ms = UNIX_EPOCH.elapsed().expect("the clock is after 1970").as_millis() as i64;
        Session {
            brokers: Brokers::connect(addresses),
            prefix,
            start_ms,
            members: HashMap::new(),
            records_count: 0,
        }
    }

    /// Returns mq's first answer that a client would not retry, whether or not it is the expected one.
    pub(super) fn perform(&mut self, step: &Step) -> Value {
        let mut answer = Value::Null;
        poll(WAIT_LIMIT, || {
            answer = self.attempt(&step.request).unwrap_or_else(code_name);
            !has_retriable_code(&answer)
        });
        answer
    }

    fn attempt(&mut self, request: &Value) -> Answer {
        let kind = text(&request[0]);
        let version = number(&request[1]);
        if kind == "list_groups" {
            return self.list_groups(version, &request[2]);
        }

        let name = self.prefixed(&request[2]);
        match (kind.as_str(), &items(request).as_slice()[3..]) {
            ("create", [partitions, replicas, configs, validate_only]) => {
                let topic = topics::new_topic(name, number(partitions), number(replicas), configs);
                self.create(version, topic, validate_only == true)
            }
            ("delete", []) => self.delete(version, name),
            ("grow", [count, validate_only]) => {
                self.grow(version, name, number(count), validate_only == true)
            }
            ("describe", []) => self.describe(version, &name),
            ("overrides", []) => self.overrides(version, name),
            ("config", [key]) => self.config(version, name, text(key)),
            ("alter", [changes, validate_only]) => self.alter(version, name, changes, validate_only == true),
            ("replace", [configs, validate_only]) => {
                self.replace(version, name, configs, validate_only == true)
            }

            ("produce", [partition, codec, records]) => {
                let batch = self.batch(number(codec), records);
                self.produce(version, name, number(partition), &batch)
            }
            ("fetch", [partition, offset]) => self.fetch(version, &name, number(partition), number(offset)),
            ("offset", [partition, position]) => self.offset(version, name, number(partition), position),
            ("trim", [partition, offset]) => self.trim(version, name, number(partition), number(offset)),

            ("commit", [as_member, topic, offsets]) => {
                self.commit(version, name, as_member == true, topic, offsets)
            }
            ("committed", [topic, partitions]) => self.committed(version, name, topic, partitions),
            ("forget", [topic, partitions]) => self.forget(version, name, topic, partitions),
            ("join", [topics]) => self.join(version, name, topics),
            ("leave", []) => self.leave(version, name),
            ("describe_group", []) => self.describe_group(version, name),
            ("delete_group", []) => self.delete_group(version, name),
            _ => panic!("the replay does not know {request}"),
        }
    }

    fn prefixed(&self, name: &Value) -> String {
        format!("{}{}", self.prefix, text(name))
    }
}
