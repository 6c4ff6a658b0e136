//! Prints records of the topic `hello`, and accepts each. Those that it does not get to accept go to another worker.
use mq_client::{Client, ClientError};

#[tokio::main]
async fn main() -> Result<(), ClientError> {
    let brokers = std::env::args().nth(1).unwrap_or_default();
    let client = Client::connect(brokers.split_terminator(','), Default::default()).await?;
    let mut worker = client.queue_consumer("workers", ["hello"], Default::default()).await?;
    loop {
        for delivery in worker.next().await?.deliveries {
            let record = delivery.record.unwrap_or_default();
            println!("{} {}", record.offset, String::from_utf8_lossy(record.value()));
            worker.accept([delivery.lock_token]);
        }
    }
}
