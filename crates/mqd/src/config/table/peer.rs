//! The keys under `[peer]`: the connections between brokers.

use crate::config::declare::{BROKER, GIB, MIB, loopback, millis, seconds, section};
use mq_broker::ELECTION_TIMEOUT_MS;

section! {
    [peer]
    /// The address for other brokers. Without TLS, whoever reaches it can read and change all data.
    listen: Address = loopback(9651);
    /// The host:port at which other brokers reach this one. Empty: the address of peer.listen.
    advertise: Endpoint = String::new();
    /// The peer addresses of the cluster's first brokers, usually three; the same list on all brokers.
    /// They found the cluster once all of them run, and later brokers join through them. Empty: a
    /// single broker.
    seeds: Seeds = Vec::new();
    /// How fast this broker sends old records to replicas that are new or behind, on top of what
    /// producers write meanwhile. There is no limit while nobody produces.
    catch_up_bytes_per_second: Size(MIB..=64 * GIB) = BROKER.catch_up_bytes_per_second;
    /// How long a leader must be silent before it is replaced; each follower adds up to as much again.
    /// Handshakes and pings between brokers may take a third longer. Raise it on all brokers if their
    /// round trip exceeds a fifth of it, as between distant regions. Clients then wait longer at a fault.
    election_timeout: Duration(millis(ELECTION_TIMEOUT_MS)..=seconds(10)) = millis(BROKER.election_timeout_ms);
}
