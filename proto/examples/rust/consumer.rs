//! Prints the topic `hello`. Records count as processed, and get committed, once the next ones are asked for.
use mq_client::{Client, ClientError};

#[tokio::main]
async fn main() -> Result<(), ClientError> {
    let brokers = std::env::args().nth(1).unwrap_or_default();
    let client = Client::connect(brokers.split_terminator(','), Default::default()).await?;
    client.describe_topic("hello").await?; // a consumer would wait for a topic that does not exist
    let mut consumer = client.consumer("readers", ["hello"], Default::default()).await?;
    loop {
        for record in consumer.next().await?.records {
            println!("{} {}", record.offset, String::from_utf8_lossy(record.value()));
        }
    }
}
