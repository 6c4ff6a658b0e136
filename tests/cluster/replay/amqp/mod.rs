//! Performs recorded AMQP steps, and collects all that each has caused. tests/originals/amqp_session.py says how steps
//! and answers are written.

pub(super) mod access;
mod connection;
mod notation;

use super::polling::poll;
use super::recording::{Step, keys, number, optional_text, text};
use crate::chaos::amqp_client::declare;
use connection::{Connection, FIRST_PROBE_CHANNEL};
use mq_amqp_wire::Method;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;

const UNANSWERED: [&str; 4] = ["Basic.Publish", "Basic.Ack", "Basic.Nack", "Basic.Reject"];
/// The methods after which a queue may have more ready messages.
const MAKING_READY: [&str; 6] =
    ["Basic.Publish", "Basic.Nack", "Basic.Reject", "Basic.Recover", "Tx.Commit", "Channel.Close"];
/// The arguments by which a queue drops messages.
const LIMITS: [&str; 4] = ["x-max-length", "x-max-length-bytes", "x-message-ttl", "x-delivery-limit"];
/// How long expected messages may take before the queues are asked for their counts anyway.
const MESSAGES_WAIT: Duration = Duration::from_millis(200);

/// One run of a program.
pub(super) struct Session {
    connection: Connection,
    /// What `$` stands for in steps and answers. It keeps the names of programs apart.
    prefix: String,
    queues: Vec<Queue>,
}

/// A queue that the program has declared.
#[derive(Default)]
struct Queue {
    /// The name in the recording, with `$`.
    name: String,
    has_limit: bool,
    counts: Counts,
    counts_before_step: Counts,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    /// `None`: the queue does not exist.
    ready: Option<u32>,
    consumers: u32,
}

impl Session {
    pub(super) fn new(address: SocketAddr, prefix: String) -> Session {
        Session { connection: Connection::open(address), prefix, queues: Vec::new() }
    }

    /// Waits for the expected answer. Whatever mq sends beyond it shows in this answer or in a later one.
    pub(super) fn perform(&mut self, step: &Step) -> Value {
        self.connection.events = json!({});
        for queue in &mut self.queues {
            queue.counts_before_step = queue.counts;
        }
        self.request(&step.request);

        let expected = step.expected();
        let watched = self.watched(step);
        poll(step.settle_limit, || {
            self.await_messages(messages_count(expected));
            self.probe(&watched);
            let answer = self.answer();
            answer == *expected || answer["reply"] != expected["reply"] || self.connection.is_closed()
        });
        self.answer()
    }

    fn request(&mut self, request: &Value) {
        let channel = number(&request[0]);
        let name = text(&request[1]);
        let mut fields = replaced(&request[2], "$", &self.prefix);
        if let Some(delivery) = fields["delivery_tag"].as_str() {
            fields["delivery_tag"] = self.connection.delivery_tag(channel, delivery).into();
        }

        self.connection.send(channel, &notation::method(&name, &fields));
        if let Some(body) = fields["body"].as_str() {
            self.connection.send_content(channel, &notation::properties(&fields["properties"]), body);
        }
        if UNANSWERED.contains(&name.as_str()) {
            self.connection.ping(&[channel]);
            return;
        }

        let Some(reply) = self.connection.reply(channel) else { return };
        self.connection.events["reply"] = notation::reply(&reply.method, reply.message);
        if let Method::QueueDeclareOk { queue, messages, consumers } = reply.method {
            let queue = self.queue(queue.replace(&self.prefix, "$"));
            queue.counts = Counts { ready: Some(messages), consumers };
            queue.has_limit |= LIMITS.iter().any(|limit| fields["arguments"].get(limit).is_some());
        }
    }

    /// Finds or adds a queue.
    fn queue(&mut self, name: String) -> &mut Queue {
        if let Some(index) = self.queues.iter().position(|queue| queue.name == name) {
            return &mut self.queues[index];
        }
        self.queues.push(Queue { name, ..Default::default() });
        self.queues.last_mut().expect("a queue was added")
    }

    /// The queues to ask mq about. A wrong change of another shows when that is next used, or drained at the end.
    fn watched(&self, step: &Step) -> Vec<String> {
        let method = text(&step.request[1]);
        let fields = &step.request[2];
        let mut names = keys(&step.original["ready"]);
        names.extend(keys(&step.original["consumers"]));
        if method.starts_with("Basic.") {
            names.extend(optional_text(&fields["queue"]));
        }

        let may_change_any =
            step.original["closed"].is_object() || fields["properties"]["expiration"].is_string();
        for queue in &self.queues {
            // A limit can drop a message without a change of the counts. The next step must not overtake the drop.
            if may_change_any || (queue.has_limit && MAKING_READY.contains(&method.as_str())) {
                names.push(queue.name.clone());
            }
        }
        names
    }

    /// Waits for deliveries and confirms. Counts are costly to ask for, and seldom final before these have come.
    fn await_messages(&mut self, count: usize) {
        let have_come = |connection: &Connection| messages_count(&connection.events) >= count;
        if have_come(&self.connection) {
            return;
        }
        poll(MESSAGES_WAIT, || {
            self.connection.collect_messages();
            have_come(&self.connection)
        });
    }

    /// Asks for the counts of these queues, and then collects the deliveries that are on their way.
    fn probe(&mut self, names: &[String]) {
        // A declaration of a missing queue closes its channel, so each queue has its own.
        let mut asked = Vec::new();
        for (channel, queue) in (FIRST_PROBE_CHANNEL..).zip(&mut self.queues) {
            if names.contains(&queue.name) && queue.counts.ready.is_some() {
                self.connection.ensure_channel(channel);
                self.connection.send(channel, &declare(&queue.name.replace('$', &self.prefix), true, &[]));
                asked.push((channel, queue));
            }
        }

        for (channel, queue) in asked {
            queue.counts = match self.connection.reply(channel).map(|reply| reply.method) {
                Some(Method::QueueDeclareOk { messages, consumers, .. }) => {
                    Counts { ready: Some(messages), consumers }
                }
                Some(other) => panic!("{other:?} does not answer queue.declare"),
                None => Counts::default(),
            };
        }
        self.connection.collect_messages();
    }

    /// What the current step has caused so far.
    fn answer(&self) -> Value {
        let mut answer = replaced(&self.connection.events, &self.prefix, "$");
        if self.connection.is_closed() {
            return json!({ "closed": { "0": answer["closed"]["0"] } });
        }

        for Queue { name, counts, counts_before_step, .. } in &self.queues {
            if counts.ready != counts_before_step.ready {
                answer["ready"][name] = counts.ready.into();
            }
            if counts.ready.is_some() && counts.consumers != counts_before_step.consumers {
                answer["consumers"][name] = counts.consumers.into();
            }
        }
        answer
    }
}

/// How many deliveries and confirms an answer has.
fn messages_count(answer: &Value) -> usize {
    let mut count = keys(&answer["confirms"]).len();
    for consumer in keys(&answer["delivered"]) {
        count += answer["delivered"][consumer].as_array().map_or(0, Vec::len);
    }
    count
}

/// Replaces a text in all strings of a value.
fn replaced(value: &Value, from: &str, to: &str) -> Value {
    value.to_string().replace(from, to).parse().expect("a prefix needs no escapes")
}
