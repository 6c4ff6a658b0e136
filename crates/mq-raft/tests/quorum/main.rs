//! Tests of quorums with disks and a network in memory: scripted cases, and seeded random runs.

mod checks;
mod disk;
mod divergence;
mod elections;
mod incoming;
mod install_offers;
mod install_snapshots;
mod members;
mod membership;
mod packing;
mod random;
mod reading;
mod replication;
mod restarts;
mod slow_peers;
mod sole_voter;
mod two_changes;
mod uncertain_tail;
mod world;
