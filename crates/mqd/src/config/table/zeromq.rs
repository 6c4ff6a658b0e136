//! The keys under `[zeromq]`: the ports for ZeroMQ's sockets.

use crate::config::declare::section;

section! {
    [zeromq]
    /// The addresses for ZeroMQ's sockets, each with its topic, such as "127.0.0.1:5557=jobs". Empty: none.
    /// These ports never have TLS.
    listen: TopicPorts = Vec::new();
}
