//! Prints partition 0 of the topic `hello`, from an offset on.
use mq_client::{Client, v1};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let brokers = std::env::args().nth(1).unwrap_or_default();
    let offset = std::env::args().nth(2).map_or(Ok(0), |text| text.parse())?;
    let client = Client::connect(brokers.split_terminator(','), Default::default()).await?;
    let from = v1::PartitionOffsetSpec {
        topic_partition: Some(v1::TopicPartition { topic: "hello".to_owned(), ..Default::default() }),
        spec: Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(offset)) }),
    };
    let mut reader = client.reader(vec![from], Default::default()).await?;
    loop {
        for record in reader.next().await?.records {
            println!("{} {}", record.offset, String::from_utf8_lossy(record.value()));
        }
    }
}
