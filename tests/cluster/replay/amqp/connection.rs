//! An AMQP connection with several channels at work. It sorts the broker's frames into replies and events.
//!
//! The client of the other tests does not tell on which channel a frame has come.

use super::notation;
use crate::replay::polling::connect;
use crate::replay::recording::text;
use bytes::BytesMut;
use mq_amqp_wire::{Frame, Method, PROTOCOL_HEADER, Payload, Properties, write_content, write_method};
use serde_json::{Value, json};
use std::collections::{HashMap, VecDeque};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

/// The channels from this number on are not the program's, so their closes are no events.
pub(super) const FIRST_PROBE_CHANNEL: u16 = 10;
const FRAME_BYTES_MAX: u32 = 131_072;

pub(super) struct Connection {
    socket: TcpStream,
    input: BytesMut,
    /// The frames that are sent before the next read.
    output: BytesMut,
    /// The open channels. Channel 0 is the connection.
    channels: HashMap<u16, Channel>,
    /// What the broker has sent during the current step, in the form of an answer.
    pub(super) events: Value,
}

#[derive(Default)]
struct Channel {
    replies: VecDeque<Reply>,
    /// Each delivery as `CONSUMER:BODY` or `get:BODY`. The first has the tag 1.
    deliveries: Vec<String>,
    /// `None`: the channel has no confirms.
    published_count: Option<u64>,
    unconfirmed: Vec<u64>,
    has_consumed: bool,
}

pub(super) struct Reply {
    pub(super) method: Method,
    /// The message of `basic.get-ok`.
    pub(super) message: Option<Value>,
}

impl Connection {
    pub(super) fn open(address: SocketAddr) -> Connection {
        let connection = Connection::log_in(address, "guest", "guest", "/");
        assert!(!connection.is_closed(), "the broker has refused the connection: {}", connection.events);
        connection
    }

    /// The connection is closed if the broker refuses the virtual host.
    pub(super) fn log_in(address: SocketAddr, user: &str, password: &str, host: &str) -> Connection {
        let mut connection = Connection {
            socket: connect(address),
            input: BytesMut::new(),
            output: BytesMut::from(&PROTOCOL_HEADER[..]),
            channels: HashMap::from([(0, Channel::default())]),
            events: json!({}),
        };
        connection.reply(0).expect("the broker sends connection.start");

        let capabilities =
            json!({ "basic.nack": true, "consumer_cancel_notify": true, "publisher_confirms": true });
        let login = Method::ConnectionStartOk {
            properties: notation::table(&json!({ "capabilities": capabilities })),
            mechanism: "PLAIN".to_owned(),
            response: format!("\0{user}\0{password}").into(),
            locale: "en_US".to_owned(),
        };
        connection.send(0, &login);
        connection.reply(0).expect("the broker takes the login");

        let tune = Method::ConnectionTuneOk { channel_max: 100, frame_max: FRAME_BYTES_MAX, heartbeat: 0 };
        connection.send(0, &tune);
        connection.send(0, &Method::ConnectionOpen { virtual_host: host.to_owned() });
        connection.reply(0);
        connection
    }

    pub(super) fn is_closed(&self) -> bool {
        !self.channels.contains_key(&0)
    }

    /// Opens a channel, unless it is open.
    pub(super) fn ensure_channel(&mut self, number: u16) {
        if !self.channels.contains_key(&number) {
            self.send(number, &Method::ChannelOpen);
            self.reply(number);
        }
    }

    /// The tag of the last delivery of this name.
    pub(super) fn delivery_tag(&mut self, number: u16, name: &str) -> usize {
        let index = self.channel(number).deliveries.iter().rposition(|delivery| delivery == name);
        index.expect("a program settles only what was delivered") + 1
    }

    pub(super) fn send(&mut self, number: u16, method: &Method) {
        if matches!(method, Method::ChannelOpen) {
            self.channels.insert(number, Channel::default());
        }
        write_method(&mut self.output, number, method);
    }

    pub(super) fn send_content(&mut self, number: u16, properties: &Properties, body: &str) {
        write_content(&mut self.output, number, properties, body.as_bytes(), FRAME_BYTES_MAX);
        let channel = self.channel(number);
        if let Some(count) = &mut channel.published_count {
            *count += 1;
            channel.unconfirmed.push(*count);
        }
    }

    /// The next reply on a channel. `None`: the broker has closed the channel or the connection.
    pub(super) fn reply(&mut self, number: u16) -> Option<Reply> {
        while !self.is_closed() {
            let channel = self.channels.get_mut(&number)?;
            let Some(reply) = channel.replies.pop_front() else {
                self.receive();
                continue;
            };
            match reply.method {
                Method::BasicConsumeOk { .. } => channel.has_consumed = true,
                Method::ConfirmSelectOk => channel.published_count = channel.published_count.or(Some(0)),
                Method::ChannelCloseOk => drop(self.channels.remove(&number)),
                _ => {}
            }
            return Some(reply);
        }
        None
    }

    /// Makes a round trip on each of these channels, and so receives what the broker has sent there before.
    pub(super) fn ping(&mut self, numbers: &[u16]) {
        let fields = json!({ "exchange": "amq.direct", "type": "direct", "passive": true });
        for number in numbers {
            self.send(*number, &notation::method("Exchange.Declare", &fields));
        }
        for number in numbers {
            self.reply(*number);
        }
    }

    /// Receives the deliveries and confirms that are on their way.
    pub(super) fn collect_messages(&mut self) {
        let mut numbers = Vec::new();
        for (number, channel) in &self.channels {
            if channel.has_consumed || !channel.unconfirmed.is_empty() {
                numbers.push(*number);
            }
        }
        self.ping(&numbers);
    }

    fn channel(&mut self, number: u16) -> &mut Channel {
        self.channels.get_mut(&number).unwrap_or_else(|| panic!("channel {number} is not open"))
    }

    fn receive(&mut self) {
        let Frame { channel: number, payload } = self.read_frame();
        let Payload::Method(method) = payload else { panic!("{payload:?} is no method") };
        assert!(self.channels.contains_key(&number), "{method:?} has come on the closed channel {number}");

        match &method {
            Method::ConnectionClose { code, .. } | Method::ChannelClose { code, .. } => {
                self.receive_close(number, *code);
            }
            Method::BasicDeliver { consumer_tag, delivery_tag, redelivered, exchange, routing_key } => {
                let message = self.read_message(exchange, routing_key, *redelivered);
                self.channel(number).add_delivery(*delivery_tag, consumer_tag, &message);
                list(&mut self.events["delivered"][consumer_tag]).push(message);
            }
            Method::BasicGetOk { delivery_tag, redelivered, exchange, routing_key, .. } => {
                let message = self.read_message(exchange, routing_key, *redelivered);
                self.channel(number).add_delivery(*delivery_tag, "get", &message);
                self.channel(number).replies.push_back(Reply { method, message: Some(message) });
            }
            Method::BasicReturn { code, exchange, routing_key, .. } => {
                let mut message = self.read_message(exchange, routing_key, false);
                message["code"] = json!(code);
                list(&mut self.events["returned"]).push(message);
            }
            Method::BasicCancel { consumer_tag, .. } => {
                let cancelled = list(&mut self.events["cancelled"]);
                let sorted_index = cancelled.partition_point(|other| text(other) < *consumer_tag);
                cancelled.insert(sorted_index, json!(consumer_tag));
            }
            Method::BasicAck { delivery_tag, multiple }
            | Method::BasicNack { delivery_tag, multiple, .. } => {
                for tag in self.channel(number).confirm(*delivery_tag, *multiple) {
                    self.events["confirms"][tag.to_string()] =
                        method.name().trim_start_matches("basic.").into();
                }
            }
            _ => self.channel(number).replies.push_back(Reply { method, message: None }),
        }
    }

    fn receive_close(&mut self, number: u16, code: u16) {
        self.channels.remove(&number);
        if number < FIRST_PROBE_CHANNEL {
            self.events["closed"][number.to_string()] = code.into();
        }

        let close_ok = if number == 0 { Method::ConnectionCloseOk } else { Method::ChannelCloseOk };
        self.send(number, &close_ok);
        self.flush();
    }

    fn read_message(&mut self, exchange: &str, routing_key: &str, is_redelivered: bool) -> Value {
        let Payload::Header { body_bytes, properties } = self.read_frame().payload else {
            panic!("a message lacks its header")
        };
        let mut body = Vec::new();
        while (body.len() as u64) < body_bytes {
            let Payload::Body(piece) = self.read_frame().payload else { panic!("a message lacks its body") };
            body.extend_from_slice(&piece);
        }

        let properties = Properties::read(properties).expect("properties are well formed");
        let mut message = notation::message(&properties, &body);
        message["route"] = json!([exchange, routing_key]);
        if is_redelivered {
            message["redelivered"] = true.into();
        }
        message
    }

    fn read_frame(&mut self) -> Frame {
        self.flush();
        loop {
            if let Some(frame) =
                Frame::take(&mut self.input, FRAME_BYTES_MAX).expect("frames are well formed")
            {
                return frame;
            }
            let mut piece = [0; 4_096];
            let size_bytes = self.socket.read(&mut piece).expect("the broker answers");
            assert!(size_bytes > 0, "the broker has ended the connection without a code");
            self.input.extend_from_slice(&piece[..size_bytes]);
        }
    }

    fn flush(&mut self) {
        self.socket.write_all(&self.output).expect("the connection is open");
        self.output.clear();
    }
}

impl Channel {
    fn add_delivery(&mut self, tag: u64, receiver: &str, message: &Value) {
        self.deliveries.push(format!("{receiver}:{}", text(&message["body"])));
        assert_eq!(tag, self.deliveries.len() as u64, "delivery tags count up from 1");
    }

    /// Removes and returns the numbers of the messages that an ack or a nack covers.
    fn confirm(&mut self, tag: u64, is_multiple: bool) -> Vec<u64> {
        let last = self.unconfirmed.binary_search(&tag).expect("a message is confirmed only once");
        let first = if is_multiple { 0 } else { last };
        self.unconfirmed.drain(first..=last).collect()
    }
}

/// The list of events at this place of an answer. A missing list is created.
fn list(place: &mut Value) -> &mut Vec<Value> {
    if place.is_null() {
        *place = json!([]);
    }
    place.as_array_mut().expect("the place holds a list")
}
