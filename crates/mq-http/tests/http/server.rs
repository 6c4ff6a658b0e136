//! A broker with the topic `t` of two partitions, and requests to it, each on a new connection.

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use mq_port::Limits;
use mq_testkit::{Running, within};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::net::TcpStream;

pub(crate) const JSON: (&str, &str) = ("content-type", "application/json");

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) text: String,
}

pub(crate) async fn start() -> Running {
    start_with(Limits::default()).await
}

pub(crate) async fn start_with(limits: Limits) -> Running {
    let mut server = mq_testkit::start(&|_| {}).await;
    serve(&mut server, limits).await;
    server.call("AdminService/CreateTopic", json!({"topic": "t", "partition_count": 2})).await;
    server
}

pub(crate) async fn serve(server: &mut Running, limits: Limits) {
    let grpc =
        Box::new(mq_grpc::Grpc { web: Some(Arc::new(mq_http::Http::default())), ..Default::default() });
    server.serve(grpc, limits).await;
}

/// Requests to a broker's HTTP port.
pub(crate) trait HttpPort {
    /// `line` is a method and a path.
    async fn open(&self, line: &str, headers: &[(&str, &str)], body: impl Into<Bytes>) -> Response<Incoming>;
    async fn send(&self, line: &str, headers: &[(&str, &str)], body: impl Into<Bytes>) -> Answer;
    async fn post(&self, path: &str, body: impl Into<Bytes>) -> Answer;
    /// The response of a call that must succeed.
    async fn call(&self, name: &str, request: Value) -> Value;
    /// A request to RabbitMQ's management API. `line` is a method and the path after `/api/`. An empty login is none.
    async fn api_as(&self, login: &str, line: &str, body: &Value) -> Answer;
    /// The JSON of such a request that must succeed; null if it has none.
    async fn api(&self, line: &str, body: Value) -> Value;
    async fn get(&self, path: &str) -> Value;
    async fn append(&self, partition: i32, value: &str);
    async fn read(&self, query: &str) -> Answer;
}

impl HttpPort for Running {
    async fn open(&self, line: &str, headers: &[(&str, &str)], body: impl Into<Bytes>) -> Response<Incoming> {
        let socket = TokioIo::new(TcpStream::connect(self.address()).await.expect("the broker accepts"));
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(socket).await.expect("it is connected");
        tokio::spawn(connection);
        let (method, path) = line.split_once(' ').expect("two words");
        let request = Request::builder().method(method).uri(path).header("host", "localhost");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        within(sender.send_request(request.body(Full::new(body.into())).expect("it is valid")))
            .await
            .expect("it is answered")
    }

    async fn send(&self, line: &str, headers: &[(&str, &str)], body: impl Into<Bytes>) -> Answer {
        let (head, body) = self.open(line, headers, body).await.into_parts();
        let body = within(body.collect()).await.expect("it is whole").to_bytes();
        Answer {
            status: head.status.as_u16(),
            headers: head.headers,
            text: String::from_utf8_lossy(&body).into(),
        }
    }

    async fn post(&self, path: &str, body: impl Into<Bytes>) -> Answer {
        self.send(&format!("POST {path}"), &[JSON], body).await
    }

    async fn call(&self, name: &str, request: Value) -> Value {
        self.post(&format!("/mq.v1.{name}"), request.to_string()).await.ok()
    }

    async fn api_as(&self, login: &str, line: &str, body: &Value) -> Answer {
        let headers = [JSON, ("authorization", login)];
        let headers = if login.is_empty() { &headers[..1] } else { &headers };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.send(&line.replacen(' ', " /api/", 1), headers, body).await
    }

    async fn api(&self, line: &str, body: Value) -> Value {
        self.api_as("", line, &body).await.succeeded()
    }

    async fn get(&self, path: &str) -> Value {
        self.api(&format!("GET {path}"), Value::Null).await
    }

    async fn append(&self, partition: i32, value: &str) {
        self.post(&format!("/v1/topics/t/records?partition={partition}"), value.to_owned()).await.ok();
    }

    async fn read(&self, query: &str) -> Answer {
        self.send(&format!("GET /v1/topics/t/records?{query}"), &[], "").await
    }
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().expect("it is ASCII"))
    }

    #[track_caller]
    pub(crate) fn lines(&self) -> Vec<Value> {
        assert_eq!(self.status, 200, "{}", self.text);
        self.text.lines().map(|line| serde_json::from_str(line).expect("it is JSON")).collect()
    }

    #[track_caller]
    pub(crate) fn ok(&self) -> Value {
        self.lines().remove(0)
    }

    /// The body of an answer with any status of success, which may be empty.
    #[track_caller]
    pub(crate) fn succeeded(&self) -> Value {
        assert!((200..300).contains(&self.status), "{self:?}");
        if self.text.is_empty() { Value::Null } else { serde_json::from_str(&self.text).expect("it is JSON") }
    }

    #[track_caller]
    pub(crate) fn values(&self) -> String {
        Vec::from_iter(self.lines().iter().map(|line| line["value"].as_str().expect("it is text"))).join(" ")
    }

    /// The error, which must have this status and say this.
    #[track_caller]
    pub(crate) fn refused(&self, status: u16, said: &str) -> Value {
        assert!(
            self.status == status && self.text.contains(said),
            "expected {status} with {said:?}: {self:?}"
        );
        serde_json::from_str(&self.text).expect("it is JSON")
    }
}
