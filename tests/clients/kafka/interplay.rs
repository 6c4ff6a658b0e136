//! What a Kafka client has left in the cluster, as mq's own clients see it. Each check panics if it fails.

use mq_client::{Client, v1};
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_tests::process::Mqd;
use mq_tests::secured::{mqctl, stdout};
use mq_tests::stored::{records, show};
use mq_types::Compression;
use mq_types::batch::next_batch;
use serde_json::Value;

const CODECS: [(&str, Compression); 4] = [
    ("gzip", Compression::Gzip),
    ("snappy", Compression::Snappy),
    ("lz4", Compression::Lz4),
    ("zstd", Compression::Zstd),
];

/// The records of the checks `records` and `codecs` are there, and nothing else.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn grpc(mqd: &Mqd, name: &str, has_codecs: bool) {
    let client = Client::connect([mqd.grpc.to_string()], Default::default()).await.expect("it is ready");
    let stored = records(&client, &format!("{name}-records"), 0).await;
    let shown: Vec<_> = stored.iter().map(show).collect();
    assert_eq!(shown, ["0 0x61 0x6f6e65 h=0x31 h=0x32", "1 0x61 null", "2 null 0x7468726565"]);
    // Those two cannot set timestamps.
    if !["kcat", "tools"].contains(&name) {
        let times = stored.iter().filter_map(|record| record.timestamp).map(|time| time.seconds);
        assert_eq!(times.collect::<Vec<_>>(), [1_700_000_000, 1_700_000_001, 1_700_000_002]);
    }
    if !has_codecs {
        return;
    }

    let topic = format!("{name}-codecs");
    let codecs = if name == "kafkajs" { &CODECS[..1] } else { &CODECS[..] };
    let stored = records(&client, &topic, 0).await;
    let values: Vec<_> = stored.iter().map(|record| String::from_utf8_lossy(record.value())).collect();
    assert_eq!(values, codecs.iter().map(|(codec, _)| codec.repeat(200)).collect::<Vec<_>>());
    // A client that believes that the broker lacks a codec sends its records uncompressed, and does not say so.
    for (offset, &(_, codec)) in (0..).zip(codecs) {
        assert_eq!(compression_at(mqd, &topic, offset).await, codec);
    }
}

async fn compression_at(mqd: &Mqd, topic: &str, offset: i64) -> Compression {
    let partition = v1::FetchPartition {
        topic_partition: Some(v1::TopicPartition { topic: topic.into(), ..Default::default() }),
        start: Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(offset)) }),
        ..Default::default()
    };
    let format = v1::BatchFormat::KafkaV2.into();
    let request = v1::FetchRequest { partitions: vec![partition], format, ..Default::default() };
    let response = ConsumerServiceClient::new(mqd.channel().await).fetch(request).await;
    let mut batches = response.expect("the topic exists").into_inner().partitions.remove(0).kafka_batches;
    let batch = next_batch(&mut batches).expect("the batch is whole").expect("there is a batch");
    batch.compression().expect("the codec is known")
}

/// The group of the check `group` has committed all four records of both partitions.
pub(crate) fn committed(mqd: &Mqd, name: &str) {
    let printed = stdout(&mqctl(&format!("--brokers {} group describe {name} -o json", mqd.grpc)));
    let group: Value = serde_json::from_str(&printed).expect("mqctl prints JSON");
    let partitions = group["partitions"].as_array().expect("a group has partitions");
    let offsets: Vec<_> = partitions.iter().map(|partition| partition["committed_offset"].as_i64()).collect();
    assert_eq!(offsets, [Some(4), Some(4)], "{printed}");
}

/// The record that an AMQP consumer has acknowledged in the check `kafka` is still in its topic.
pub(crate) fn acked(mqd: &Mqd, name: &str) {
    let printed = stdout(&mqctl(&format!("--brokers {} consume {name}-kafka -o start:end", mqd.grpc)));
    assert_eq!(printed.trim_end(), "from Kafka");
}
