//! Writes and reads through every port. Refusals are ignored, because only the records that arrive are judged.

use super::oracle::{Object, User};
use crate::chaos::{amqp_client, kafka_client};
use crate::hostile::rocketmq::poll;
use crate::read_conformance::classic_client;
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_amqp_wire::{Method, Properties};
use mq_kafka_wire::{metadata, sasl_authenticate, sasl_handshake};
use mq_proto::v1::access_service_client::AccessServiceClient;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_proto::v1::{self, offset_spec::Spec};
use mq_rocketmq::wire;
use mq_tests::process::free_address;
use prost::Message;
use ring::hmac;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::Channel;

/// The password of every user, and the secret of its access key.
pub(crate) const PASSWORD: &str = "a password for all";
/// How long a consumer waits for records. Missing one makes a run less thorough, and never fails it.
const POLL_WAIT: Duration = Duration::from_millis(30);

/// A way to write and to read records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    Grpc,
    Http,
    HttpQueue,
    Kafka,
    RocketMq,
    RocketMqClassic,
    ZeroMq,
    Amqp,
    Management,
}

impl Api {
    /// The APIs whose requests can name this object.
    pub(super) fn all_for(object: &Object) -> &'static [Api] {
        use Api::*;
        match object.host {
            None => &[Grpc, Http, HttpQueue, Kafka, RocketMq, RocketMqClassic, ZeroMq],
            Some(_) => &[Amqp, Management],
        }
    }
}

pub(crate) struct Ports {
    pub(crate) grpc: SocketAddr,
    pub(crate) kafka: SocketAddr,
    pub(crate) amqp: SocketAddr,
    pub(crate) rocketmq: SocketAddr,
    pub(crate) classic: SocketAddr,
    /// By topic.
    pub(crate) zeromq: BTreeMap<String, SocketAddr>,
}

impl Ports {
    /// Free addresses, with a ZeroMQ port for each topic. `grpc` must be replaced with the broker's.
    pub(crate) fn free(topics: &[String]) -> Ports {
        let [grpc, kafka, amqp, rocketmq, classic] = std::array::from_fn(|_| free_address());
        let zeromq = BTreeMap::from_iter(topics.iter().map(|topic| (topic.clone(), free_address())));
        Ports { grpc, kafka, amqp, rocketmq, classic, zeromq }
    }

    /// The variables of a small broker with these ports.
    pub(crate) fn environment(&self) -> Vec<(&'static str, String)> {
        let listeners =
            Vec::from_iter(self.zeromq.iter().map(|(topic, address)| format!("{address}={topic}")));
        vec![
            ("MQ__BROKER__SHARDS", "1".to_owned()),
            ("MQ__LIMITS__DISK_BALLAST_BYTES", "1MiB".to_owned()),
            ("MQ__LOG__SYNCFS", "false".to_owned()),
            ("MQ__SECURITY__ALLOW_INSECURE_LISTENERS", "true".to_owned()), // for SASL/PLAIN
            ("MQ__KAFKA__LISTEN", self.kafka.to_string()),
            ("MQ__AMQP__LISTEN", self.amqp.to_string()),
            ("MQ__ROCKETMQ__LISTEN", self.rocketmq.to_string()),
            ("MQ__ROCKETMQ_REMOTING__LISTEN", self.classic.to_string()),
            ("MQ__ZEROMQ__LISTEN", listeners.join(",")),
        ]
    }
}

/// One user's clients. Each request has its own connection.
#[derive(Clone, Copy)]
pub(crate) struct Clients<'a> {
    pub(crate) ports: &'a Ports,
    /// Empty: the client is anonymous.
    pub(crate) user: User,
    pub(crate) password: &'static str,
}

/// A virtual host as a segment of a path.
pub(super) fn in_path(host: &str) -> String {
    host.replace('/', "%2F")
}

impl Clients<'_> {
    /// `exchange` matters only for a queue.
    pub(super) async fn write(self, api: Api, to: &Object, exchange: &str, value: &str) {
        let (host, name) = (to.host.unwrap_or_default(), &to.name);
        match api {
            Api::Grpc => {
                let records = vec![v1::Record { value: Some(value.to_owned().into()), ..Default::default() }];
                let request = v1::ProduceRequest { topic: name.clone(), records, ..Default::default() };
                drop(
                    ProducerServiceClient::new(channel(self.ports.grpc)).produce(self.request(request)).await,
                );
            }
            Api::Http | Api::HttpQueue => {
                drop(self.http(&format!("POST /v1/topics/{name}/records"), value).await);
            }
            Api::Kafka => {
                let mut request =
                    kafka_client::produce_request(0, kafka_client::batch(value.as_bytes()).to_bytes());
                request.topic_data[0].name.clone_from(name);
                self.kafka().await.try_produce(&request).await;
            }
            Api::RocketMq => {
                let message = wire::Message {
                    topic: Some(wire::Resource { name: name.clone(), ..Default::default() }),
                    system_properties: Some(wire::SystemProperties {
                        message_id: "ID".to_owned(),
                        ..Default::default()
                    }),
                    body: value.to_owned().into(),
                    ..Default::default()
                };
                let request = wire::SendMessageRequest { messages: vec![message] };
                self.rocketmq::<wire::SendMessageResponse>("SendMessage", request).await;
            }
            Api::RocketMqClassic => {
                let mut client = self.classic(name).await;
                client.call(client.send(value, "UNIQ_KEY=ID")).await;
            }
            Api::ZeroMq => {
                let frame = [&[0, value.len() as u8], value.as_bytes()].concat();
                let mut socket = self.zeromq(name, "PUSH", &frame).await;
                drop(socket.shutdown().await);
                drop(socket.read_to_end(&mut Vec::new()).await);
            }
            Api::Amqp => {
                let Some(mut client) = self.amqp(host).await else { return };
                client.ok(&Method::ConfirmSelect { no_wait: false }).await;
                let publish = amqp_client::publish(exchange.trim_start_matches("amq.default"), name, false);
                client.send_message(&publish, &Properties::default(), value.as_bytes());
                client.method().await;
            }
            Api::Management => {
                let line = format!("POST exchanges/{}/{exchange}/publish", in_path(host));
                self.manage(&line, &json!({"routing_key": name, "payload": value})).await;
            }
        }
    }

    /// Returns bytes that contain the values of the received records. An AMQP queue keeps its messages.
    pub(super) async fn read(self, api: Api, from: &Object) -> Vec<u8> {
        let (host, name) = (from.host.unwrap_or_default(), &from.name);
        let mut received = Vec::new();
        match api {
            Api::Grpc => received = self.fetch(name).await,
            Api::Http => {
                received = self.http(&format!("GET /v1/topics/{name}/records?limit=1000"), "").await.into();
            }
            Api::HttpQueue => {
                let line =
                    format!("POST /v1/queues/{name}/{}/pull?wait_ms={}", self.user, POLL_WAIT.as_millis());
                received = self.http(&line, "").await.into();
            }
            Api::Kafka => {
                let mut request = kafka_client::fetch_request(&[(0, 0)]);
                request.topics[0].topic.clone_from(name);
                for batch in self.kafka().await.fetch(&request).await.iter().flat_map(kafka_client::batches) {
                    for record in batch.records(1 << 20).expect("the batch is well formed") {
                        received.extend_from_slice(
                            &record.expect("the record is well formed").value.unwrap_or_default(),
                        );
                    }
                }
            }
            Api::RocketMq => {
                let mut request = poll(name, &format!("rocketmq-{}", self.user), 3_600);
                request.long_polling_timeout = POLL_WAIT.try_into().ok();
                received = self.rocketmq::<wire::ReceiveMessageResponse>("ReceiveMessage", request).await;
            }
            Api::RocketMqClassic => {
                let mut client = self.classic(name).await;
                let without_wait = classic_client::with(client.pull(0), &[("sysFlag", &4)]);
                received = client.call(without_wait).await.body.to_vec();
            }
            Api::ZeroMq => {
                let mut socket = self.zeromq(name, "PULL", &[]).await;
                while let Ok(Ok(1..)) = timeout(POLL_WAIT, socket.read_buf(&mut received)).await {}
            }
            Api::Amqp => {
                let Some(mut client) = self.amqp(host).await else { return received };
                let get = Method::BasicGet { queue: name.clone(), no_ack: false };
                while let Method::BasicGetOk { .. } = client.call(&get).await {
                    received.extend_from_slice(&client.content().await.1);
                }
            }
            Api::Management => {
                let line = format!("POST queues/{}/{name}/get", in_path(host));
                received =
                    self.manage(&line, &json!({"count": 1_000, "ackmode": "ack_requeue_true"})).await.into();
            }
        }
        received
    }

    /// Whether a request gets past the login, whatever becomes of it then.
    pub(crate) async fn is_admitted(self, api: Api, topic: &str) -> bool {
        match api {
            Api::Grpc => {
                let request = self.request(v1::DescribeSessionRequest {});
                AccessServiceClient::new(channel(self.ports.grpc)).describe_session(request).await.is_ok()
            }
            Api::Http | Api::HttpQueue => {
                self.http("GET /openapi.json", "").await.starts_with("HTTP/1.0 200")
            }
            Api::Management => self.http("GET /api/whoami", "").await.starts_with("HTTP/1.0 200"),
            Api::Kafka => self.kafka().await.try_call_in(12, &metadata::Request::default()).await.is_some(),
            Api::Amqp => self.amqp("/").await.is_some(),
            Api::RocketMq => {
                let request = wire::QueryRouteRequest::default();
                let encoded = self.rocketmq::<wire::QueryRouteResponse>("QueryRoute", request).await;
                let response = wire::QueryRouteResponse::decode(&encoded[..]).expect("it is well formed");
                response.status.expect("it has a status").code() != wire::Code::Unauthorized
            }
            Api::RocketMqClassic => {
                let mut client = self.classic(topic).await;
                client.call(client.producer_heartbeat("probe")).await.code == 0
            }
            Api::ZeroMq => {
                let mut socket = self.zeromq(topic, "PUSH", &[]).await;
                let mut received = Vec::new();
                while let Ok(1..) = socket.read_buf(&mut received).await {
                    if received.windows(5).any(|word| word == b"READY") {
                        return true;
                    }
                }
                false
            }
        }
    }

    /// A request to RabbitMQ's management API.
    pub(super) async fn manage(self, line: &str, body: &Value) -> String {
        self.http(&line.replacen(' ', " /api/", 1), &body.to_string()).await
    }

    /// Returns the whole response. With HTTP/1.0 its body has no chunks.
    pub(super) async fn http(self, line: &str, body: &str) -> String {
        let request = format!(
            "{line} HTTP/1.0\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\
             authorization: {}\r\n\r\n{body}",
            body.len(),
            self.authorization()
        );
        let mut socket = TcpStream::connect(self.ports.grpc).await.expect("the port is open");
        socket.write_all(request.as_bytes()).await.expect("the broker reads");

        let mut response = String::new();
        socket.read_to_string(&mut response).await.expect("the response is text");
        response
    }

    pub(super) async fn kafka(self) -> kafka_client::Client {
        let mut client = kafka_client::Client::connect(self.ports.kafka).await;
        if !self.user.is_empty() {
            client.call(&sasl_handshake::Request { mechanism: "PLAIN".to_owned() }).await;
            client.call(&sasl_authenticate::Request { auth_bytes: self.sasl_plain().into() }).await;
        }
        client
    }

    /// `None`: the user may not open this virtual host.
    pub(super) async fn amqp(self, host: &'static str) -> Option<amqp_client::Client> {
        let mut client = amqp_client::Client::connect(self.ports.amqp).await;
        client.virtual_host = host;
        client.log_in("PLAIN", self.sasl_plain().as_bytes()).await.ok()
    }

    async fn fetch(self, topic: &str) -> Vec<u8> {
        let partition = v1::FetchPartition {
            topic_partition: Some(v1::TopicPartition { topic: topic.to_owned(), ..Default::default() }),
            start: Some(v1::OffsetSpec { spec: Some(Spec::Anchor(v1::Anchor::Earliest.into())) }),
            ..Default::default()
        };
        let request =
            v1::FetchRequest { partitions: vec![partition], max_wait_ms: Some(0), ..Default::default() };
        let fetched = ConsumerServiceClient::new(channel(self.ports.grpc)).fetch(self.request(request)).await;
        fetched.map(|response| response.get_ref().encode_to_vec()).unwrap_or_default()
    }

    /// Makes a signed call, and returns its responses in their encoding.
    async fn rocketmq<Response: Message + Default + 'static>(
        self,
        call: &str,
        message: impl Message + 'static,
    ) -> Vec<u8> {
        let date = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, self.password.as_bytes());
        let mut authorization =
            format!("MQv2-HMAC-SHA1 Credential={}, SignedHeaders=x-mq-date-time, Signature=", self.user);
        for byte in hmac::sign(&key, date.as_bytes()).as_ref() {
            write!(authorization, "{byte:02x}").expect("a string grows");
        }
        let mut request = tonic::Request::new(message);
        for (name, value) in [("authorization", authorization), ("x-mq-date-time", date)] {
            request.metadata_mut().insert(name, value.parse().expect("it is ASCII"));
        }

        let mut grpc = tonic::client::Grpc::new(channel(self.ports.rocketmq));
        grpc.ready().await.expect("the port is open");
        let path = format!("/apache.rocketmq.v2.MessagingService/{call}").parse().expect("it is a path");
        let opened =
            grpc.server_streaming(request, path, tonic_prost::ProstCodec::<_, Response>::default()).await;
        let mut responses = opened.expect("errors are in the response").into_inner();
        let mut received = Vec::new();
        while let Some(response) = responses.message().await.expect("errors are in the response") {
            received.extend(response.encode_to_vec());
        }
        received
    }

    async fn classic(self, topic: &str) -> classic_client::Client {
        let mut client = classic_client::Client::connect(self.ports.classic, self.user).await;
        topic.clone_into(&mut client.topic);
        client.key = (!self.user.is_empty()).then_some((self.user, self.password));
        client
    }

    /// Sends the handshake of ZMTP 3.0, in which a worker need not answer PINGs, and then `frames`.
    async fn zeromq(self, topic: &str, kind: &str, frames: &[u8]) -> TcpStream {
        let counted = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
        let hello = ["HELLO", self.user, self.password].map(counted).concat();
        let with_kind = |name| [counted(name), counted("Socket-Type"), vec![0; 3], counted(kind)].concat();
        let (mechanism, commands) = match self.user {
            "" => ("NULL", vec![with_kind("READY")]),
            _ => ("PLAIN", vec![hello, with_kind("INITIATE")]),
        };
        let mut sent = [b"\xff\0\0\0\0\0\0\0\x01\x7f\x03\0", mechanism.as_bytes()].concat();
        sent.resize(64, 0);
        for command in commands {
            sent.extend([4, command.len() as u8]);
            sent.extend(command);
        }
        sent.extend(frames);

        let mut socket = TcpStream::connect(self.ports.zeromq[topic]).await.expect("the port is open");
        socket.write_all(&sent).await.expect("the broker reads");
        socket
    }

    fn request<T>(self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("authorization", self.authorization().parse().expect("it is ASCII"));
        request
    }

    fn authorization(self) -> String {
        match self.user {
            "" => String::new(),
            user => format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{}", self.password))),
        }
    }

    fn sasl_plain(self) -> String {
        format!("\0{}\0{}", self.user, self.password)
    }
}

fn channel(address: SocketAddr) -> Channel {
    Channel::from_shared(format!("http://{address}")).expect("it is a URI").connect_lazy()
}
