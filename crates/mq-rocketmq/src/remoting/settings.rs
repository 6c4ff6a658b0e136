//! What an operator can set for the classic clients.

/// The front end for RocketMQ's classic clients. Its listeners are in the order of the broker's `remoting_endpoints`.
#[derive(Debug)]
pub struct Remoting {
    /// Whether a topic is created when a client first names it.
    pub auto_create_topics: bool,
    /// The largest body of a message as it is sent, in bytes.
    pub body_bytes_max: usize,
    /// How many partitions such a topic gets.
    pub partitions_count: u32,
    /// Whether routes are given without a login.
    pub has_anonymous_routes: bool,
}

impl Default for Remoting {
    fn default() -> Remoting {
        let crate::RocketMq { auto_create_topics, body_bytes_max } = crate::RocketMq::default();
        Remoting { auto_create_topics, body_bytes_max, partitions_count: 4, has_anonymous_routes: false }
    }
}
