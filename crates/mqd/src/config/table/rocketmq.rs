//! The keys under `[rocketmq]`: the ports for RocketMQ's clients.

use crate::config::declare::section;

section! {
    [rocketmq]
    /// The addresses for the clients of RocketMQ 5 (gRPC), usually "127.0.0.1:8081". Empty: none.
    listen: Addresses = Vec::new();
    /// Whether a topic is created when a RocketMQ client first asks for it, if the client may create it.
    auto_create_topics: Bool = mq_rocketmq::RocketMq::default().auto_create_topics;
}
