//! The keys under `[amqp]`: the ports for RabbitMQ's clients.

use crate::config::declare::section;

section! {
    [amqp]
    /// The addresses for RabbitMQ's clients (AMQP 0-9-1), usually "127.0.0.1:5672". Empty: none.
    listen: Addresses = Vec::new();
    /// The virtual hosts that AMQP's clients may open; the same list on all brokers.
    vhosts: Names = mq_amqp::Amqp::default().virtual_hosts;
}
