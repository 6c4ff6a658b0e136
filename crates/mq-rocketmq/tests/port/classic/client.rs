//! A classic client of one topic and one group. Its methods make requests, which a test may change before it sends them.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::{Buf, Bytes};
use mq_rocketmq::remoting::frame::{Fields, Frame, Kind};
use mq_rocketmq::remoting::packed::inflate;
use ring::hmac;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(crate) const LOCK: i32 = 41;
pub(crate) const UNLOCK: i32 = 42;

pub(crate) struct Client {
    pub(crate) socket: TcpStream,
    id: String,
    pub(crate) topic: String,
    pub(crate) group: String,
    /// The access key and its secret.
    pub(crate) key: Option<(&'static str, &'static str)>,
    last_opaque: i32,
    /// The frames that have come while the client waited for another.
    pub(crate) unclaimed: Vec<Frame>,
}

/// A message as Java's client decodes it.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) commit_log_offset: i64,
    pub(crate) retries_count: i32,
    pub(crate) body: Bytes,
    pub(crate) properties: BTreeMap<String, String>,
}

pub(crate) fn request(code: i32, fields: &[(&str, &dyn Display)]) -> Frame {
    with(Frame { code, is_java: true, ..Frame::default() }, fields)
}

/// The frame with these fields added or replaced.
pub(crate) fn with(frame: Frame, changes: &[(&str, &dyn Display)]) -> Frame {
    let mut fields = Fields::default();
    changes.iter().for_each(|(name, value)| fields.push(name, value));
    for (name, value) in frame.fields.iter() {
        if fields.get(name).is_none() {
            fields.push(name, &value);
        }
    }
    Frame { fields, ..frame }
}

pub(crate) fn with_json(code: i32, body: &Value) -> Frame {
    Frame { body: body.to_string().into(), ..request(code, &[]) }
}

pub(crate) fn field<'a>(frame: &'a Frame, name: &str) -> &'a str {
    frame.fields.get(name).unwrap_or_else(|| panic!("{frame:?} lacks {name}"))
}

pub(crate) fn messages(frame: &Frame) -> Vec<Message> {
    let mut rest = frame.body.clone();
    let mut all = Vec::new();
    while !rest.is_empty() {
        let mut bytes = rest.split_to(rest.clone().get_u32() as usize);
        let head = bytes.split_to(88);
        let body = bytes.split_to(head.slice(84..).get_u32() as usize);
        assert!(!body.is_empty(), "the client would make null of the body");
        let topic_bytes = usize::try_from(bytes.get_i8()).expect("the length is not negative");
        bytes.advance(topic_bytes);
        assert_eq!(usize::try_from(bytes.get_i16()), Ok(bytes.len()));

        let text = str::from_utf8(&bytes).expect("the properties are text");
        let pairs = text.split('\u{2}').map(|pair| pair.split_once('\u{1}').expect("each has a value"));
        all.push(Message {
            commit_log_offset: head.slice(28..).get_i64(),
            retries_count: head.slice(72..).get_i32(),
            body: inflate(&body, head.slice(36..).get_i32(), 1 << 20).expect("the flags fit the body"),
            properties: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        });
    }
    all
}

/// The request that commits the half message of this response.
pub(crate) fn commit_half(stored: &Frame) -> Frame {
    let log = i64::from_str_radix(&field(stored, "msgId")[16..], 16).expect("the id ends with an offset");
    request(
        37,
        &[
            ("commitLogOffset", &log),
            ("tranStateTableOffset", &field(stored, "queueOffset")),
            ("commitOrRollback", &8),
        ],
    )
}

impl Client {
    pub(crate) async fn connect(address: SocketAddr, id: &str) -> Client {
        let socket = TcpStream::connect(address).await.expect("the broker accepts");
        socket.set_nodelay(true).expect("it is connected");
        Client {
            socket,
            id: id.to_owned(),
            topic: "t".to_owned(),
            group: "g".to_owned(),
            key: None,
            last_opaque: 0,
            unclaimed: Vec::new(),
        }
    }

    pub(crate) fn signed(&self, mut frame: Frame) -> Frame {
        let Some((id, secret)) = self.key else { return frame };
        frame.fields.push("AccessKey", &id);
        let values = String::from_iter(BTreeMap::from_iter(frame.fields.iter()).into_values());
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        let digest = hmac::sign(&key, &[values.as_bytes(), &frame.body].concat());
        frame.fields.push("Signature", &BASE64_STANDARD.encode(digest));
        frame
    }

    /// Sends a request without waiting, and returns its number.
    pub(crate) async fn post(&mut self, frame: Frame) -> i32 {
        self.last_opaque += 1;
        let frame = Frame { opaque: self.last_opaque, ..self.signed(frame) };
        let mut bytes = Vec::new();
        frame.encode_head(&mut bytes);
        bytes.extend_from_slice(&frame.body);
        self.socket.write_all(&bytes).await.expect("the broker reads");
        frame.opaque
    }

    pub(crate) async fn receive(&mut self, is_wanted: impl Fn(&Frame) -> bool) -> Frame {
        loop {
            if let Some(at) = self.unclaimed.iter().position(&is_wanted) {
                return self.unclaimed.remove(at);
            }
            let length = tokio::time::timeout(Duration::from_secs(60), self.socket.read_u32()).await;
            let mut bytes = vec![0; length.expect("a frame comes").expect("the connection is open") as usize];
            assert!(bytes.len() <= 16 << 20, "Java's client would close the connection");
            self.socket.read_exact(&mut bytes).await.expect("the frame is whole");
            self.unclaimed.push(Frame::decode(bytes.into()).expect("it is a frame"));
        }
    }

    pub(crate) async fn response_to(&mut self, opaque: i32) -> Frame {
        self.receive(|frame| frame.kind == Kind::Response && frame.opaque == opaque).await
    }

    pub(crate) async fn call(&mut self, frame: Frame) -> Frame {
        let opaque = self.post(frame).await;
        self.response_to(opaque).await
    }

    pub(crate) async fn ok(&mut self, frame: Frame) -> Frame {
        let response = self.call(frame).await;
        assert_eq!(response.code, 0, "{}", response.remark);
        response
    }

    pub(crate) async fn json(&mut self, frame: Frame) -> Value {
        serde_json::from_slice(&self.ok(frame).await.body).expect("it is JSON")
    }

    pub(crate) async fn gets_lock(&mut self) -> bool {
        self.json(self.locks(LOCK)).await["lockOKMQSet"] != json!([])
    }

    pub(crate) async fn members(&mut self) -> Value {
        self.json(self.about_queue(38)).await["consumerIdList"].take()
    }

    pub(crate) async fn bodies_from(&mut self, offset: i64) -> Vec<Bytes> {
        messages(&self.ok(self.pull(offset)).await).into_iter().map(|message| message.body).collect()
    }

    pub(crate) fn about_queue(&self, code: i32) -> Frame {
        request(
            code,
            &[("topic", &self.topic), ("queueId", &0), ("consumerGroup", &self.group), ("timestamp", &0)],
        )
    }

    /// `properties` is like `NAME=VALUE,NAME=VALUE`.
    pub(crate) fn send(&self, body: &str, properties: &str) -> Frame {
        let properties = properties.replace('=', "\u{1}").replace(',', "\u{2}");
        let frame = request(
            310,
            &[("b", &self.topic), ("e", &0), ("f", &0), ("g", &1), ("h", &0), ("i", &properties)],
        );
        Frame { body: body.to_owned().into(), ..frame }
    }

    /// A half message of this producer group, whose first check-back is due at once.
    pub(crate) fn prepare(&self, body: &str, group: &str) -> Frame {
        self.send(body, &format!("TRAN_MSG=true,PGROUP={group},CHECK_IMMUNITY_TIME_IN_SECONDS=0"))
    }

    /// A long poll for all messages.
    pub(crate) fn pull(&self, offset: i64) -> Frame {
        with(
            self.about_queue(11),
            &[
                ("queueOffset", &offset),
                ("maxMsgNums", &32),
                ("sysFlag", &6),
                ("suspendTimeoutMillis", &50_000),
            ],
        )
    }

    pub(crate) fn commit(&self, offset: i64) -> Frame {
        with(self.about_queue(15), &[("commitOffset", &offset)])
    }

    pub(crate) fn heartbeat(&self, tags: &str, version: i64) -> Frame {
        let subscription = json!({"topic": self.topic, "subString": tags, "subVersion": version});
        let consumer = json!({"groupName": self.group, "messageModel": "CLUSTERING", "subscriptionDataSet": [subscription]});
        with_json(34, &json!({"clientID": self.id, "consumerDataSet": [consumer]}))
    }

    pub(crate) fn producer_heartbeat(&self, group: &str) -> Frame {
        with_json(34, &json!({"clientID": self.id, "producerDataSet": [{"groupName": group}]}))
    }

    pub(crate) fn locks(&self, code: i32) -> Frame {
        let queue = json!({"topic": self.topic, "brokerName": "mq", "queueId": 0});
        with_json(code, &json!({"clientId": self.id, "consumerGroup": self.group, "mqSet": [queue]}))
    }

    pub(crate) fn send_back(&self, message: &Message, level: i32) -> Frame {
        let frame =
            request(36, &[("group", &self.group), ("originTopic", &self.topic), ("delayLevel", &level)]);
        with(
            frame,
            &[("offset", &message.commit_log_offset), ("originMsgId", &message.properties["UNIQ_KEY"])],
        )
    }
}
