//! Prints partition 0 of the topic `hello`, without a group.
use mq_client::{Client, v1};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::from_env().await?;
    let from = v1::PartitionOffsetSpec {
        topic_partition: Some(v1::TopicPartition { topic: "hello".to_owned(), ..Default::default() }),
        spec: Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Anchor(v1::Anchor::Earliest.into())) }),
    };
    let mut reader = client.reader(vec![from], Default::default()).await?;
    loop {
        for record in reader.next().await?.records {
            println!("{} {}", record.offset, String::from_utf8_lossy(record.value()));
        }
    }
}
