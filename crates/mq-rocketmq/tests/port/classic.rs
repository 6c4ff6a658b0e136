//! The port for the classic clients, beside that for gRPC.

mod client;
mod connections;
mod cpp;
mod groups;
mod logins;
mod one_way;
mod records;
mod redirects;
mod sizes;
mod waiting;

use crate::client::start_with;
use client::Client;
use mq_broker::ResolvedPartition;
use mq_port::Limits;
use mq_rocketmq::remoting::Remoting;
use mq_testkit::{Running, eventually, require};
use mq_types::Offset;
use mq_types::batch::{Record, RecordHeader};
use std::net::SocketAddr;

/// The clients of both ports of a broker with the topic `t`, which has one partition.
struct Both {
    server: Running,
    grpc: crate::client::Client,
    address: SocketAddr,
}

impl Both {
    async fn start() -> Both {
        Both::start_with(Remoting::default()).await
    }

    async fn start_with(settings: Remoting) -> Both {
        let (listener, address) = mq_testkit::listen().await;
        let (mut server, grpc) = start_with(&|options| {
            options.remoting_endpoints = vec![address.to_string()];
        })
        .await;
        server.serve_on(Box::new(settings), Limits::default(), vec![listener]);
        Both { server, grpc, address }
    }

    async fn connect(&self, id: &str) -> Client {
        Client::connect(self.address, id).await
    }

    /// Appends a record as another port would.
    async fn append(&self, topic: &str, value: Option<Vec<u8>>, headers: &[(&str, &[u8])]) {
        let broker = self.server.local();
        let to =
            ResolvedPartition::of(&broker.topic(topic).expect("it exists"), 0).expect("it has a partition");
        let headers = headers
            .iter()
            .map(|(key, value)| RecordHeader { key: (*key).to_owned(), value: Some(value.to_vec().into()) });
        let record = Record {
            offset: Offset(0),
            timestamp_ms: 1,
            key: None,
            value: value.map(Into::into),
            headers: headers.collect(),
        };
        assert_eq!(broker.publishing().store_in_order(&to, &[record]).await, Ok(None));
    }
}

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    eventually(async || require(holds().await, "the condition does not hold")).await;
}
