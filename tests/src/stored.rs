//! The records that a partition holds, read through gRPC, and a notation in which tests compare them.

use bytes::Bytes;
use mq_client::{Client, v1};

/// All records of a partition.
pub async fn records(client: &Client, topic: &str, partition: i32) -> Vec<v1::Record> {
    let stop = Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Anchor(v1::Anchor::Latest.into())) });
    let request =
        v1::ReadRequest { topic: topic.into(), partitions: vec![partition], stop, ..Default::default() };
    let mut stream = client.read(request).await.expect("the topic exists");
    let mut records = Vec::new();
    while let Some(response) = stream.message().await.expect("the partition can be read") {
        records.extend(response.records);
    }
    records
}

/// Two digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Offset, key, value and headers, such as `7 0x61 null h=0x31`.
pub fn show(record: &v1::Record) -> String {
    let show =
        |bytes: &Option<Bytes>| bytes.as_ref().map_or("null".into(), |bytes| format!("0x{}", hex(bytes)));
    let headers = record.headers.iter().map(|header| format!(" {}={}", header.key, show(&header.value)));
    format!("{} {} {}{}", record.offset, show(&record.key), show(&record.value), headers.collect::<String>())
}
