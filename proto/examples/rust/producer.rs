//! Appends a record to the topic `hello`.
use mq_client::{Client, ClientError, ProducerRecord};

#[tokio::main]
async fn main() -> Result<(), ClientError> {
    let client = Client::from_env().await?;
    let producer = client.producer("hello", Default::default()).await?;
    let delivery = producer.send(ProducerRecord::value("from Rust").with_key("greeting")).await;
    println!("stored at offset {}", delivery.await?.offset);
    Ok(())
}
