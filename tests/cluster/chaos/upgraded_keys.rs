//! Idempotency keys deduplicate in every state of a rolling upgrade.

use super::upgrades::level_for_rolling_upgrades;
use mq_client::{Client, Options};
use mq_proto::v1;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_tests::cluster::{BROKERS, Cluster, Port};
use mq_tests::process::{other_mqd, program, scratch};
use tokio::runtime::Runtime;

const TOPIC: &str = "jobs";
/// How many calls each broker gets in each state. They reach all coordinators.
const NEW_CALLS_COUNT: usize = 16;

/// Calls with one record each. Call n has the key n, and must always get the offset n.
struct Calls {
    runtime: Runtime,
    count: usize,
}

impl Calls {
    /// Repeats all earlier calls at each broker, and makes new ones there.
    fn repeat_and_add(&mut self, cluster: &mut Cluster) {
        for broker in 0..BROKERS {
            let address = format!("http://{}", cluster.hosts[broker].grpc);
            let connecting = ProducerServiceClient::connect(address);
            let mut producer = self.runtime.block_on(connecting).expect("the broker is ready");

            for call in 0..self.count + NEW_CALLS_COUNT {
                let answer = cluster.wait_for(|_| {
                    self.runtime.block_on(producer.produce_once(request(call))).map_err(|it| it.to_string())
                });
                let answer = answer.into_inner();
                assert_eq!(answer.offsets, [call as i64], "at broker {broker}");
                assert!(answer.is_repeat || call >= self.count, "broker {broker} has forgotten call {call}");
            }
            self.count += NEW_CALLS_COUNT;
        }
    }
}

fn request(call: usize) -> v1::ProduceOnceRequest {
    v1::ProduceOnceRequest {
        idempotency_key: call.to_string(),
        topic: TOPIC.to_owned(),
        records: vec![v1::Record { value: Some(call.to_string().into()), ..Default::default() }],
        ..Default::default()
    }
}

#[test]
#[ignore = "needs the released build of mqd: cargo xtask upgrade"]
fn keys_of_the_released_build_deduplicate_through_its_upgrade() {
    let Some(released) = other_mqd("MQ_OLD_BIN_DIR") else { return };
    let Some(level) = level_for_rolling_upgrades(&released) else { return };
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    cluster.set_program(&released);
    cluster.start_all();

    let mut calls = Calls { runtime: Runtime::new().expect("a runtime starts"), count: 0 };
    let connecting = Client::connect(cluster.endpoints(Port::Grpc), Options::default());
    let client = calls.runtime.block_on(connecting).expect("the cluster is ready");
    let topic = v1::CreateTopicRequest { topic: TOPIC.to_owned(), partition_count: 1, ..Default::default() };
    calls.runtime.block_on(client.create_topic(topic)).expect("the topic is new");
    calls.repeat_and_add(&mut cluster);

    cluster.set_program(&program("mqd"));
    for broker in 0..BROKERS {
        cluster.stop(broker);
        cluster.start(broker);
        cluster.wait_until_ready();
        calls.repeat_and_add(&mut cluster);
    }

    cluster.wait_for(|_| {
        let raised = calls.runtime.block_on(client.raise_level(v1::RaiseLevelRequest::default()));
        raised.map_err(|error| error.to_string()).and_then(|it| mq_wait::require(it > level, "not raised"))
    });
    calls.repeat_and_add(&mut cluster);

    cluster.kill_all();
    cluster.start_all();
    calls.repeat_and_add(&mut cluster);
}
