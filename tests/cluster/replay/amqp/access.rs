//! Performs the recorded steps of users with RabbitMQ's permissions. tests/originals/access_session.py says how steps and
//! answers are written.

use super::connection::Connection;
use super::notation;
use crate::replay::polling::connect;
use crate::replay::recording::{Step, items, text};
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_amqp_wire::Method;
use mq_tests::originals::rabbitmq::PASSWORD;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::SocketAddr;

const CHANNEL: u16 = 1;

pub(in crate::replay) struct Session {
    amqp: SocketAddr,
    http: SocketAddr,
    /// The replacement for `@`.
    number: String,
    /// The replacement for `$own`.
    own_queue: String,
    /// The user's connections, by virtual host.
    connections: HashMap<String, Connection>,
}

impl Session {
    pub(in crate::replay) fn new(amqp: SocketAddr, http: SocketAddr, seed: usize) -> Session {
        Session {
            amqp,
            http,
            number: format!("{seed:012}"),
            own_queue: String::new(),
            connections: HashMap::new(),
        }
    }

    pub(in crate::replay) fn perform(&mut self, step: &Step) -> Value {
        let step = step.request.to_string().replace('@', &self.number).replace("$own", &self.own_queue);
        let step: Value = step.parse().expect("the names need no escapes");
        let (user, name) = (text(&step[0]), text(&step[1]));
        if user == "root" {
            self.connections.clear();
        }
        match step[3].as_str() {
            Some(host) => self.call(&user, host, &name, &step[2]),
            None => self.request(&user, &name, &step[2]),
        }
    }

    fn call(&mut self, user: &str, host: &str, name: &str, fields: &Value) -> Value {
        let connection = self.connections.remove(host);
        let mut connection =
            connection.unwrap_or_else(|| Connection::log_in(self.amqp, user, PASSWORD, host));
        if connection.is_closed() {
            return connection.events["closed"]["0"].take();
        }
        connection.ensure_channel(CHANNEL);
        connection.send(CHANNEL, &notation::method(name, fields));
        if name == "Basic.Publish" {
            connection.send_content(CHANNEL, &notation::properties(&fields["properties"]), "m");
            connection
                .send(CHANNEL, &Method::BasicQos { prefetch_size: 0, prefetch_count: 0, global: false });
        }
        let answer = match connection.reply(CHANNEL).map(|reply| reply.method) {
            None => connection.events["closed"][CHANNEL.to_string()].take(),
            Some(Method::QueueDeclareOk { queue, .. }) if fields["queue"] == "" => {
                self.own_queue = queue;
                json!("ok")
            }
            Some(_) => json!("ok"),
        };
        self.connections.insert(host.to_owned(), connection);
        answer
    }

    fn request(&self, user: &str, line: &str, body: &Value) -> Value {
        let (line, login) =
            (line.replace(' ', " /api/"), BASE64_STANDARD.encode(format!("{user}:{PASSWORD}")));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = format!(
            "{line} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: Basic {login}\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        let (mut socket, mut response) = (connect(self.http), String::new());
        socket.write_all(request.as_bytes()).expect("the broker reads");
        socket.read_to_string(&mut response).expect("the broker answers");

        let (head, body) = response.split_once("\r\n\r\n").expect("a response has a head");
        let status: u16 = head.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a head has a status");
        match status {
            // The user may run this check. Its verdict depends on the queues that are being created.
            503 if line.ends_with("quorum-critical") && body.contains("need this broker") => json!("ok"),
            300.. => json!(status),
            _ if line.contains("columns=name") => self.own_names(&body.parse().expect("a list is JSON")),
            _ => json!("ok"),
        }
    }

    fn own_names(&self, rows: &Value) -> Value {
        let names = items(rows).map(|row| text(&row["name"]).replace(&self.number, "@"));
        let mut own = Vec::from_iter(names.filter(|name| name.contains('@')));
        own.sort();
        own.into()
    }
}
