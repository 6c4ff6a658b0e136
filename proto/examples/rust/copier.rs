//! Copies the topic `hello` to the topic `copies`, exactly once.
use std::time::Duration;

use mq_client::{Client, ClientError, ProducerRecord};

#[tokio::main]
async fn main() -> Result<(), ClientError> {
    let client = Client::from_env().await?;
    let mut processor = client.processor("copiers", ["hello"]).with_batches(5_000, Duration::ZERO);
    loop {
        let records = processor.next().await?.records.into_iter();
        processor.finish(records.map(|record| ("copies", ProducerRecord::from(record)))).await?;
    }
}
