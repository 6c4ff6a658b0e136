//! Prints records of the topic `hello`, four at a time. A job whose handler fails is retried.
use std::time::Duration;

use mq_client::{Client, WorkOptions};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::from_env().await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let stop_timeout = Some(Duration::from_secs(20));
    let options = WorkOptions { concurrency: 4, stop_timeout, ..Default::default() };

    let worker = client.work("workers", ["hello"], options, terminate.recv(), async |job| {
        println!("{} {}", job.record.offset, str::from_utf8(job.record.value())?);
        Ok(())
    });
    Ok(worker.await?)
}
