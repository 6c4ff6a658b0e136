//! A client of several fake brokers: where it sends requests, and how it goes on when a broker stops, dies or hangs.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

use std::{
    net::TcpListener,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use mq_client::{Client, Options, Producer, ProducerOptions, ProducerRecord, ReaderOptions, v1};
use tokio::{sync::mpsc, time::timeout};
use tonic::Status;

use crate::{
    messages::at,
    peer::{Peer, run},
};

/// Fake brokers with the ids 1 and 2, each on a thread of its own. The offset in an acknowledgement, and the number of
/// offsets in a fetched response, are the id of the broker that responds.
struct Cluster {
    endpoints: [String; 2],
    /// The leader of the only partition, which is also its epoch.
    leader_id: Arc<Mutex<i32>>,
    /// A message blocks a broker's thread. Dropping the sender ends the broker.
    threads: [Option<mpsc::Sender<()>>; 2],
}

fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    (listener, endpoint)
}

/// A broker that acknowledges each batch that names the leader, as if it had forwarded the batch.
fn broker(broker_id: i32, leader_id: &Arc<Mutex<i32>>) -> Peer {
    let (for_describe, for_produce) = (Arc::clone(leader_id), Arc::clone(leader_id));
    let describing = Peer::new().on_describe(move |_| {
        let leader_id = *for_describe.lock().unwrap();
        let partitions = vec![v1::Partition { leader_id, leader_epoch: leader_id, ..Default::default() }];
        Ok(v1::Topic { name: "t".to_owned(), partition_count: 1, partitions, ..Default::default() })
    });
    let producing = describing.on_produce(move |v1::ProduceStreamRequest { correlation_id, request }| {
        let mut response = v1::ProduceStreamResponse { correlation_id, ..Default::default() };
        if request.unwrap().leader_id == *for_produce.lock().unwrap() {
            let produced = v1::ProducedPartition {
                base_offset: broker_id.into(),
                record_count: 1,
                ..Default::default()
            };
            response.response = Some(v1::ProduceResponse { partitions: vec![produced] });
        } else {
            let reason = v1::ErrorReason::NoLeader.into();
            response.error = Some(v1::ItemError {
                reason,
                retriable: true,
                retry_after_ms: i32::MAX,
                ..Default::default()
            });
        }
        Ok(response)
    });
    producing.on_fetch(move |start| {
        let Some(v1::offset_spec::Spec::Offset(offset)) = start.partitions[0].start.unwrap().spec else {
            panic!("{start:?}")
        };
        let (topic_partition, next_offset) = (at(0, 0).topic_partition, offset + i64::from(broker_id));
        (vec![v1::FetchedPartition { topic_partition, next_offset, ..Default::default() }], None)
    })
}

impl Cluster {
    fn start(leader_id: i32) -> Cluster {
        Cluster::start_with(leader_id, |_| {})
    }

    fn start_with(leader_id: i32, change: impl Fn(&mut v1::DescribeClusterResponse)) -> Cluster {
        let leader_id = Arc::new(Mutex::new(leader_id));
        let listeners = [1, 2].map(|broker_id| (broker_id, listen()));
        let brokers = listeners.each_ref().map(|(broker_id, (_, endpoint))| v1::Broker {
            broker_id: *broker_id,
            grpc_endpoint: endpoint.clone(),
            ..Default::default()
        });
        let threads = listeners.map(|(broker_id, (listener, _))| {
            let mut cluster =
                v1::DescribeClusterResponse { broker_id, brokers: brokers.to_vec(), ..Default::default() };
            change(&mut cluster);
            let peer = Peer { cluster, ..broker(broker_id, &leader_id) };
            let (thread, mut orders) = mpsc::channel(1);
            std::thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                runtime.block_on(async {
                    peer.serve(listener.try_into().unwrap());
                    orders.recv().await
                });
                while orders.blocking_recv().is_some() {}
            });
            Some(thread)
        });
        Cluster { endpoints: brokers.map(|broker| broker.grpc_endpoint), leader_id, threads }
    }

    /// A client that takes no slow broker for a silent one.
    async fn client(&self) -> Client {
        self.client_with(Duration::from_secs(3600)).await
    }

    async fn client_that_notices_silence(&self) -> Client {
        self.client_with(Options::default().silence_timeout).await
    }

    /// A client that is given broker 1 alone, under another name than the advertised one.
    async fn client_with(&self, silence_timeout: Duration) -> Client {
        let given = self.endpoints[0].replace("127.0.0.1", "localhost");
        let options =
            Options { request_timeout: Duration::from_secs(3600), silence_timeout, ..Options::default() };
        Client::connect([given], options).await.unwrap()
    }

    /// Broker 1 falls silent with its sockets open, and broker 2 takes over.
    async fn pause_first(&self) {
        let thread = self.threads[0].as_ref().unwrap();
        thread.send(()).await.unwrap();
        drop(thread.reserve().await.unwrap());
        *self.leader_id.lock().unwrap() = 2;
    }
}

async fn producer(client: &Client) -> Producer {
    client.producer("t", ProducerOptions::default()).await.unwrap()
}

/// The broker that acknowledges a record, or the name of the error.
async fn send(producer: &Producer) -> Result<i64, &'static str> {
    producer.send(ProducerRecord::value("a")).await.await.map(|ack| ack.offset).map_err(|error| error.name())
}

#[test]
fn records_follow_the_leader_to_a_broker_that_the_client_was_not_given() {
    run(async {
        let cluster = Cluster::start(1);
        let producer = producer(&cluster.client().await).await;
        assert_eq!(send(&producer).await, Ok(1));
        *cluster.leader_id.lock().unwrap() = 2;
        while send(&producer).await.unwrap() != 2 {}
    });
}

#[test]
fn a_client_survives_the_only_broker_that_it_was_given() {
    run(async {
        let mut cluster = Cluster::start(2);
        let client = cluster.client().await;
        cluster.threads[0] = None;
        while client.endpoint() != cluster.endpoints[1] {
            client.describe_topic("t").await.unwrap();
        }
        assert_eq!(send(&producer(&client).await).await, Ok(2));
    });
}

#[test]
fn a_read_that_broke_off_waits_for_the_first_answer_of_another_broker() {
    run(async {
        let [(first, given), (second, advertised)] = [listen(), listen()];
        let brokers = [(1, &given), (2, &advertised)].map(|(broker_id, endpoint)| v1::Broker {
            broker_id,
            grpc_endpoint: endpoint.clone(),
            ..Default::default()
        });
        let peer = |broker_id| {
            let cluster =
                v1::DescribeClusterResponse { broker_id, brokers: brokers.to_vec(), ..Default::default() };
            Peer { cluster, ..Peer::new() }
        };
        // Broker 1 still answers probes, as a broker does that is about to end.
        peer(1).on_describe(|_| Err(Status::unknown("connection reset"))).serve(first.try_into().unwrap());
        let options = Options { silence_timeout: Duration::from_secs(3600), ..Options::default() };
        let client = Client::connect([&given], options).await.unwrap();
        let mut described = pin!(client.describe_topic("t"));
        timeout(Duration::from_millis(500), &mut described).await.expect_err("broker 2 may yet answer");
        peer(2).serve(second.try_into().unwrap());
        assert_eq!(described.await.unwrap().name, "t");
    });
}

#[test]
fn the_given_broker_gets_the_records_if_the_leaders_endpoint_is_useless() {
    run(async {
        let (_silent, silent) = listen();
        let stranger = Cluster::start_with(2, |cluster| cluster.cluster_id = "another".to_owned());
        for advertised in [&silent, &stranger.endpoints[1], "127.0.0.1:1", "no endpoint"] {
            let cluster =
                Cluster::start_with(2, |cluster| cluster.brokers[1].grpc_endpoint = advertised.to_owned());
            let producer = producer(&cluster.client().await).await;
            for _ in 0..10 {
                assert_eq!(send(&producer).await, Ok(1), "{advertised}");
            }
        }
    });
}

#[test]
fn producers_readers_and_calls_leave_a_silent_broker_and_repeat_only_what_is_safe() {
    run(async {
        let cluster = Cluster::start(1);
        // Each has its own client, so that each must notice the silence by itself.
        let producer = producer(&cluster.client_that_notices_silence().await).await;
        let mut reader = cluster
            .client_that_notices_silence()
            .await
            .reader(vec![at(0, 10)], ReaderOptions::default())
            .await
            .unwrap();
        let (describing, creating) =
            (cluster.client_that_notices_silence().await, cluster.client_that_notices_silence().await);
        assert_eq!(send(&producer).await, Ok(1));
        assert_eq!(reader.next().await.unwrap().next_offset, 11);
        cluster.pause_first().await;
        let (sent, read, described, created) = tokio::join!(
            async { [send(&producer).await, send(&producer).await] },
            reader.next(),
            describing.describe_cluster(&[]),
            creating.create_topic(v1::CreateTopicRequest::default()),
        );
        assert_eq!(sent, [Ok(2), Ok(2)]);
        assert_eq!(read.unwrap().next_offset, 13);
        assert_eq!(described.unwrap().broker_id, 2);
        assert_eq!(created.unwrap_err().name(), "TIMED_OUT");
    });
}

#[test]
fn records_for_a_stream_that_a_silent_broker_never_accepted_go_to_another_one() {
    run(async {
        let cluster = Cluster::start(1);
        let producer = producer(&cluster.client_that_notices_silence().await).await;
        cluster.pause_first().await;
        assert_eq!(send(&producer).await, Ok(2));
    });
}

#[test]
fn a_call_that_the_brokers_do_not_know_is_not_repeated() {
    run(async {
        let cluster = Cluster::start(2);
        let client = cluster.client().await;
        // Only a client that knows a second broker repeats calls, and a record that arrives there shows that it does.
        let producer = producer(&client).await;
        while send(&producer).await.unwrap() != 2 {}
        let asked = client.endpoint();
        let error = client.describe_configs(v1::DescribeConfigsRequest::default()).await.unwrap_err();
        assert!(error.to_string().contains("not in this test"), "{error}");
        assert_eq!(client.endpoint(), asked, "a broker that answers is not left");
    });
}

#[test]
fn a_new_client_passes_over_a_silent_endpoint() {
    run(async {
        let (cluster, (_silent, silent)) = (Cluster::start(1), listen());
        let options = Options { silence_timeout: Duration::from_secs(3600), ..Options::default() };
        let client = Client::connect([&silent, &cluster.endpoints[1]], options).await.unwrap();
        assert_eq!(client.describe_cluster(&[]).await.unwrap().broker_id, 2);
    });
}
