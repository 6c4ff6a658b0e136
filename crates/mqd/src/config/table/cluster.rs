//! The keys under `[cluster]`: the placement of replicas, and the declared state.

use crate::config::declare::{BROKER, section};

section! {
    [cluster]
    /// Whether replicas are moved to a new broker automatically. If false, it receives replicas of new
    /// topics, and its share of the existing ones when you run `mqctl cluster rebalance`.
    rebalance_on_join: Bool = BROKER.controller.rebalance_on_join;
    /// A state file (TOML) or RabbitMQ definitions (JSON) to apply before the broker becomes ready. A
    /// restart with the same file and passwords applies nothing. Empty: none.
    state_file: Text = String::new();
}
