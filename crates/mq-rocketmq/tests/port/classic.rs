//! The port for the classic clients, beside that for gRPC.

mod client;
mod groups;
mod logins;
mod records;
mod waiting;

use crate::client::{Server, start_with};
use client::Client;
use mq_broker::ResolvedPartition;
use mq_port::{Limits, Pool};
use mq_rocketmq::remoting::Remoting;
use mq_types::Offset;
use mq_types::batch::{Record, RecordHeader};
use std::net::SocketAddr;
use std::time::Duration;

/// A broker with the topic `t`, which has one partition.
struct Both {
    server: Server,
    grpc: crate::client::Client,
    address: SocketAddr,
}

impl Both {
    async fn start() -> Both {
        Both::start_with(Remoting::default()).await
    }

    async fn start_with(settings: Remoting) -> Both {
        let (listener, address) = mq_testkit::listen().await;
        let (server, grpc) = start_with(|options| {
            options.remoting_endpoints = vec![address.to_string()];
        })
        .await;
        let broker = &server.started.broker;
        let pool = Pool::new(broker.clone(), Limits::default());
        tokio::spawn(mq_port::serve(Box::new(settings), pool, vec![listener], broker.stopping()));
        Both { server, grpc, address }
    }

    async fn connect(&self, id: &str) -> Client {
        Client::connect(self.address, id).await
    }

    /// Appends a record as another port would.
    async fn append(&self, topic: &str, value: Option<Vec<u8>>, headers: &[(&str, &[u8])]) {
        let broker = self.server.administrator();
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
        broker.publishing().store_in_order(&to, &[record]).await.expect("the topic takes it");
    }
}

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    mq_testkit::within(async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}
