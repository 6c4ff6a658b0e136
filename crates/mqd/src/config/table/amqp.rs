//! The keys under `[amqp]`: the ports for RabbitMQ's clients.

use crate::config::declare::{seconds, section};

section! {
    [amqp]
    /// The addresses for RabbitMQ's clients (AMQP 0-9-1), usually "127.0.0.1:5672". Empty: none.
    listen: Addresses = Vec::new();
    /// Virtual hosts that exist without being created; the same list on all brokers. `mqctl vhost create` adds
    /// others while the cluster runs.
    vhosts: Names = vec![mq_broker::access::DEFAULT_HOST.to_owned()];
    /// How long a consumer may hold a message before its channel is closed, unless its queue or a policy says
    /// otherwise; the same on all brokers.
    consumer_timeout: Duration(seconds(1)..=seconds(24 * 3600)) = mq_amqp::Amqp::default().consumer_timeout;
}
