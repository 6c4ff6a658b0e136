//! The keys under `[cluster]`: the placement of replicas.

use crate::config::declare::{BROKER, section};

section! {
    [cluster]
    /// Whether replicas move to a new broker by themselves. If not, it gets those of new topics, and its
    /// share of the others with `mqctl cluster rebalance`.
    rebalance_on_join: Bool = BROKER.controller.rebalance_on_join;
}
