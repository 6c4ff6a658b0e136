//! Prints records of the topic `hello`, and accepts each. Those that it does not get to accept go to another worker.
use mq_client::{Client, QueueOptions};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::from_env().await?;
    // Records stay locked for up to 30 minutes (`hold_max`), even if the connection breaks or a broker restarts.
    let mut worker = client.queue_consumer("workers", ["hello"], QueueOptions::default()).await?;

    let mut terminate = signal(SignalKind::terminate())?;
    loop {
        let locked = tokio::select! {
            biased;
            _ = terminate.recv() => break,
            locked = worker.next() => locked?,
        };
        for delivery in locked.deliveries {
            let record = delivery.record.unwrap_or_default();
            println!("{} {}", record.offset, String::from_utf8_lossy(record.value()));
            worker.accept([delivery.lock_token]);
        }
    }
    Ok(worker.close().await?)
}
