//! Prints the topic `hello`. Records count as processed, and get committed, once the next ones are asked for.
use std::time::Duration;

use mq_client::Client;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::from_env().await?;
    client.describe_topic("hello").await?; // a consumer would wait for a topic that does not exist
    let consumer = client.consumer("readers", ["hello"], Default::default()).await?;
    let mut consumer = consumer.with_batches(100, Duration::ZERO);

    let mut terminate = signal(SignalKind::terminate())?;
    loop {
        let batch = tokio::select! {
            biased;
            _ = terminate.recv() => break,
            batch = consumer.next() => batch?,
        };
        for record in batch.records {
            println!("{} {}", record.offset, String::from_utf8_lossy(record.value()));
        }
    }
    consumer.mark_processed();
    Ok(consumer.close().await?)
}
