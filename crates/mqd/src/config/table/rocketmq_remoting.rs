//! The keys under `[rocketmq_remoting]`: the ports for RocketMQ's classic clients.

use crate::config::declare::section;
use mq_rocketmq::remoting::Remoting;

section! {
    [rocketmq_remoting]
    /// The addresses for RocketMQ's classic clients (namesrvAddr), usually "127.0.0.1:9876". Empty: none.
    /// All brokers list them in the same order. rocketmq.auto_create_topics and body_bytes_max hold too.
    listen: Addresses = Vec::new();
    /// For each address of rocketmq_remoting.listen, the host:port at which its clients are told to reach
    /// this broker. Empty: the addresses of rocketmq_remoting.listen.
    advertise: Endpoints = Vec::new();
    /// How many partitions (queues) a topic gets that these clients create.
    partitions: Number(1..=1_000) = Remoting::default().partitions_count;
    /// Whether anybody who reaches the port gets the brokers' addresses and a topic's number of partitions,
    /// as from RocketMQ's name server. Go's client needs this while rules are enforced.
    anonymous_routes: Bool = Remoting::default().has_anonymous_routes;
}
