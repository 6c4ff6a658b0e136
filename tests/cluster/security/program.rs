//! A program that produces and consumes without a pause, and must never see an error.

use super::WAIT_LIMIT;
use mq_client::{Client, ConsumerOptions, ProducerOptions, ProducerRecord};
use mq_wait::{eventually, require};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use tokio::task::JoinHandle;

/// The numbers that all instances of the program have sent, and which of them they have not read yet.
#[derive(Default)]
pub(super) struct Numbers {
    sent: AtomicU64,
    unread: Mutex<BTreeSet<u64>>,
}

/// One instance of the program.
pub(super) struct Program {
    numbers: Arc<Numbers>,
    stops: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Program {
    pub(super) async fn start(client: Client, numbers: Arc<Numbers>) -> Program {
        let producer = client.producer("orders", ProducerOptions::default()).await.unwrap();
        let mut consumer = client.consumer("billing", ["orders"], ConsumerOptions::default()).await.unwrap();
        let (stops, shared) = (Arc::new(AtomicBool::new(false)), Arc::clone(&numbers));
        let stopped = Arc::clone(&stops);
        let task = tokio::spawn(async move {
            let producing = async {
                while !stopped.load(SeqCst) {
                    let number = shared.sent.fetch_add(1, SeqCst);
                    shared.unread.lock().unwrap().insert(number);
                    let record = ProducerRecord::value(number.to_string());
                    producer.send(record).await.await.expect("the producer is not cut off");
                }
            };
            let consuming = async {
                loop {
                    for record in consumer.next().await.expect("the consumer is not cut off").records {
                        let number = String::from_utf8_lossy(&record.value.unwrap()).parse().unwrap();
                        shared.unread.lock().unwrap().remove(&number);
                    }
                }
            };
            tokio::select! { () = producing => {}, () = consuming => {} }
            consumer.close().await.unwrap();
        });
        Program { numbers, stops, task }
    }

    /// Waits until all numbers so far have been read, and 20 new ones.
    pub(super) async fn goes_on(&self) {
        let goal = self.numbers.sent.load(SeqCst) + 20;
        let is_read = || self.numbers.unread.lock().unwrap().first().is_none_or(|first| *first > goal);
        let reading = eventually(async || {
            assert!(!self.task.is_finished(), "the program was cut off");
            require(self.numbers.sent.load(SeqCst) > goal + 1 && is_read(), "a number is unread")
        });
        tokio::time::timeout(WAIT_LIMIT, reading).await.expect("every record is read");
    }

    /// Starts the next instance before this one stops.
    pub(super) async fn redeploy(self, client: Client) -> Program {
        let next = Program::start(client, self.numbers).await;
        self.stops.store(true, SeqCst);
        self.task.await.unwrap();
        next.goes_on().await;
        next
    }
}
