//! A small client, which hides no frame from a test.

use bytes::{Bytes, BytesMut};
use mq_amqp_wire::{
    Frame, Method, PROTOCOL_HEADER, Payload, Properties, Table, Value, write_content, write_method,
};
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

pub(crate) const FRAME_BYTES_MAX: u32 = 8_192;

// The chaos tests include this file too, and have their own bound for waits.
pub(crate) use super::within;

pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

pub(crate) struct Client {
    socket: Box<dyn Socket>,
    input: BytesMut,
    /// What is sent by the next [`Client::flush`], or before the next read.
    pub(crate) output: BytesMut,
    /// The channel of all that is sent.
    pub(crate) channel: u16,
    pub(crate) virtual_host: &'static str,
    pub(crate) heartbeat: u16,
    pub(crate) accepts_blocked: bool,
    pub(crate) channels_max: u16,
    pub(crate) frame_bytes_max: u32,
}

#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) tag: u64,
    pub(crate) is_redelivered: bool,
    pub(crate) properties: Properties,
    pub(crate) body: Bytes,
}

impl Delivery {
    pub(crate) fn header(&self, name: &str) -> Option<i64> {
        self.properties.headers.as_ref()?.get(name)?.as_i64()
    }
}

pub(crate) fn declare(queue: &str, passive: bool, arguments: &[(&str, Value)]) -> Method {
    let (queue, arguments) = (queue.to_owned(), arguments.iter().cloned().collect());
    Method::QueueDeclare {
        queue,
        passive,
        durable: true,
        exclusive: false,
        auto_delete: false,
        no_wait: false,
        arguments,
    }
}

pub(crate) fn consume(queue: &str, no_ack: bool, arguments: &[(&str, Value)]) -> Method {
    let (queue, consumer_tag, arguments) =
        (queue.to_owned(), "tag".to_owned(), arguments.iter().cloned().collect());
    Method::BasicConsume {
        queue,
        consumer_tag,
        no_local: false,
        no_ack,
        exclusive: false,
        no_wait: false,
        arguments,
    }
}

pub(crate) fn publish(exchange: &str, key: &str, mandatory: bool) -> Method {
    Method::BasicPublish {
        exchange: exchange.to_owned(),
        routing_key: key.to_owned(),
        mandatory,
        immediate: false,
    }
}

pub(crate) fn qos(prefetch_count: u16, global: bool) -> Method {
    Method::BasicQos { prefetch_size: 0, prefetch_count, global }
}

pub(crate) fn ack(delivery_tag: u64, multiple: bool) -> Method {
    Method::BasicAck { delivery_tag, multiple }
}

impl Client {
    pub(crate) async fn connect(address: SocketAddr) -> Client {
        let socket = TcpStream::connect(address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        Client::on(socket)
    }

    pub(crate) fn on(socket: impl Socket + 'static) -> Client {
        let (input, output) = Default::default();
        Client {
            socket: Box::new(socket),
            input,
            output,
            channel: 0,
            virtual_host: "/",
            heartbeat: 0,
            accepts_blocked: false,
            channels_max: 100,
            frame_bytes_max: FRAME_BYTES_MAX,
        }
    }

    /// Opens the connection and channel 1. Fails with the code and the text of `connection.close`.
    pub(crate) async fn log_in(mut self, mechanism: &str, response: &[u8]) -> Result<Client, (u16, String)> {
        self.output.extend_from_slice(&PROTOCOL_HEADER);
        let ended = || (0, "the connection has ended".to_owned());
        let start = self.try_method().await.ok_or_else(ended)?;
        assert!(matches!(start, Method::ConnectionStart { major: 0, minor: 9, .. }));
        let capabilities = Table::from_iter([
            ("consumer_cancel_notify", Value::Bool(true)),
            ("connection.blocked", Value::Bool(self.accepts_blocked)),
        ]);
        let properties = Table::from_iter([("capabilities", Value::Table(capabilities))]);
        let (mechanism, response, locale) =
            (mechanism.to_owned(), response.to_vec().into(), "en_US".to_owned());
        self.send(&Method::ConnectionStartOk { properties, mechanism, response, locale });
        self.send(&Method::ConnectionTuneOk {
            channel_max: self.channels_max,
            frame_max: self.frame_bytes_max,
            heartbeat: self.heartbeat,
        });
        self.send(&Method::ConnectionOpen { virtual_host: self.virtual_host.to_owned() });
        // Sent with the others, so that no heartbeat is due before its answer.
        self.channel = 1;
        self.send(&Method::ChannelOpen);
        let tune = Method::ConnectionTune { channel_max: 2_047, frame_max: 131_072, heartbeat: 60 };
        for expected in [tune, Method::ConnectionOpenOk, Method::ChannelOpenOk] {
            match self.try_method().await.ok_or_else(ended)? {
                Method::ConnectionClose { code, text, .. } => return Err((code, text)),
                method => assert_eq!(method, expected),
            }
        }
        Ok(self)
    }

    pub(crate) async fn open(&mut self, channel: u16) {
        self.channel = channel;
        assert_eq!(self.call(&Method::ChannelOpen).await, Method::ChannelOpenOk);
    }

    pub(crate) fn send(&mut self, method: &Method) {
        write_method(&mut self.output, self.channel, method);
    }

    pub(crate) fn send_message(&mut self, method: &Method, properties: &Properties, body: &[u8]) {
        self.send(method);
        write_content(&mut self.output, self.channel, properties, body, self.frame_bytes_max);
    }

    /// Publishes through the default exchange.
    pub(crate) fn publish(&mut self, queue: &str, body: impl AsRef<[u8]>) {
        self.send_message(&publish("", queue, false), &Properties::default(), body.as_ref());
    }

    pub(crate) async fn flush(&mut self) {
        within(self.socket.write_all_buf(&mut self.output)).await.unwrap();
    }

    /// The next frame; `None`: the broker has closed the socket.
    pub(crate) async fn frame(&mut self) -> Option<Payload> {
        within(self.socket.write_all_buf(&mut self.output)).await.ok()?;
        loop {
            if let Some(frame) = Frame::take(&mut self.input, self.frame_bytes_max - 8).unwrap() {
                return Some(frame.payload);
            }
            self.input.reserve(64 << 10);
            within(self.socket.read_buf(&mut self.input)).await.ok().filter(|count| *count > 0)?;
        }
    }

    pub(crate) async fn method(&mut self) -> Method {
        self.try_method().await.expect("the socket is open")
    }

    pub(crate) async fn try_method(&mut self) -> Option<Method> {
        match self.frame().await? {
            Payload::Method(method) => Some(method),
            other => panic!("{other:?} is no method"),
        }
    }

    pub(crate) async fn call(&mut self, method: &Method) -> Method {
        self.send(method);
        self.method().await
    }

    /// Calls a method that must succeed, with no other frame before its answer.
    pub(crate) async fn ok(&mut self, method: &Method) {
        let answer = self.call(method).await;
        assert_eq!(answer.name(), format!("{}-ok", method.name()), "{answer:?}");
    }

    pub(crate) async fn content(&mut self) -> (Properties, Bytes) {
        self.try_content().await.expect("the socket is open")
    }

    pub(crate) async fn try_content(&mut self) -> Option<(Properties, Bytes)> {
        let Payload::Header { body_bytes, properties } = self.frame().await? else { panic!("no header") };
        let mut body = Vec::new();
        while (body.len() as u64) < body_bytes {
            let Payload::Body(piece) = self.frame().await? else { panic!("no body") };
            body.extend_from_slice(&piece);
        }
        Some((Properties::read(properties).unwrap(), body.into()))
    }

    /// The next delivery, for a consumer or for `basic.get`.
    pub(crate) async fn delivery(&mut self) -> Delivery {
        let method = self.method().await;
        self.delivery_after(method).await
    }

    async fn delivery_after(&mut self, method: Method) -> Delivery {
        match method {
            Method::BasicDeliver { delivery_tag, redelivered, .. }
            | Method::BasicGetOk { delivery_tag, redelivered, .. } => {
                let (properties, body) = self.content().await;
                Delivery { tag: delivery_tag, is_redelivered: redelivered, properties, body }
            }
            other => panic!("{other:?} is no delivery"),
        }
    }

    /// Gets a message that must be there.
    pub(crate) async fn get(&mut self, queue: &str, no_ack: bool) -> Delivery {
        let answer = self.call(&Method::BasicGet { queue: queue.to_owned(), no_ack }).await;
        self.delivery_after(answer).await
    }

    /// How many messages are ready.
    pub(crate) async fn count(&mut self, queue: &str) -> u32 {
        match self.call(&declare(queue, true, &[])).await {
            Method::QueueDeclareOk { messages, .. } => messages,
            other => panic!("{other:?}"),
        }
    }

    /// Expects the broker to close the channel, and opens it again.
    pub(crate) async fn channel_error(&mut self) -> (u16, String) {
        let closed = self.method().await;
        let Method::ChannelClose { code, text, .. } = closed else { panic!("{closed:?}") };
        self.send(&Method::ChannelCloseOk);
        self.open(self.channel).await;
        (code, text)
    }

    /// Expects the broker to close the connection.
    pub(crate) async fn connection_error(mut self) -> (u16, String) {
        let closed = self.method().await;
        let Method::ConnectionClose { code, text, .. } = closed else { panic!("{closed:?}") };
        write_method(&mut self.output, 0, &Method::ConnectionCloseOk);
        assert_eq!(self.frame().await, None);
        (code, text)
    }

    /// Reads acks until this message is confirmed. They must come in order, and leave no gap.
    pub(crate) async fn confirms(&mut self, mut confirmed: u64, last: u64) {
        while confirmed < last {
            let confirm = self.method().await;
            let Method::BasicAck { delivery_tag, multiple } = confirm else { panic!("{confirm:?}") };
            assert!(delivery_tag == confirmed + 1 || (multiple && delivery_tag > confirmed), "{confirm:?}");
            confirmed = delivery_tag;
        }
        assert_eq!(confirmed, last);
    }
}
