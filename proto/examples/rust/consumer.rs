//! Prints the topic `hello`. Records count as processed, and get committed, once the next ones are asked for.
use mq_client::{Client, ClientError};

#[tokio::main]
async fn main() -> Result<(), ClientError> {
    let client = Client::connect(std::env::args().skip(1), Default::default()).await?;
    let mut consumer = client.consumer("readers", ["hello"], Default::default()).await?;
    loop {
        for record in consumer.next().await?.records {
            println!("{} {}", record.offset, String::from_utf8_lossy(record.value()));
        }
    }
}
