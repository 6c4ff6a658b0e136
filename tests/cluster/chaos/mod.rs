//! Three real brokers under load, while processes, disks and the network fail. `mq-checker` judges what the clients
//! were told, and what is on the disks of all replicas in the end. The load is on all three ports: `workload` for
//! gRPC, `amqp`, and `transactions` for Kafka.
//!
//! Each scenario shows that its fault had an effect, and that gRPC's producers work again before the next one. No time is
//! asserted. The printed gaps include the pauses of the light load; the benchmark `replicate` measures them exactly.

mod amqp;
#[path = "../../../crates/mq-amqp/tests/amqp/client.rs"]
#[allow(dead_code, clippy::unwrap_used, reason = "the tests of mq-amqp use all of it")]
pub(crate) mod amqp_client;
pub(crate) mod disks;
mod final_logs;
mod flips;
mod group;
mod history;
mod judged;
#[path = "../../../crates/mq-kafka/tests/port/client.rs"]
#[allow(dead_code, reason = "the tests of mq-kafka use all of it")]
pub(crate) mod kafka_client;
mod links;
mod numbered_lines;
mod processes;
mod proxy;
mod run;
mod transactions;
mod upgraded_features;
mod upgraded_keys;
mod upgrades;
mod workload;

/// The two included clients wait through this. `judged::answer` bounds their waits, and does not panic.
pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    future.await
}
