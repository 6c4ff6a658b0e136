//! Logs in with TLS and a password, and appends a record to the topic `hello`.
use mq_client::{Client, Credentials, Options, ProducerRecord, Tls};
use std::env;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let options = Options {
        tls: Some(Tls::default().with_ca_file(env::var("MQ_CA")?)?),
        credentials: Some(Credentials::password(&env::var("MQ_USER")?, &env::var("MQ_PASSWORD")?)),
        ..Options::default()
    };
    let client = Client::connect(env::args().skip(1), options).await?;
    let producer = client.producer("hello", Default::default()).await?;
    let delivery = producer.send(ProducerRecord::value("from Rust")).await;
    println!("stored at offset {}", delivery.await?.offset);
    Ok(())
}
