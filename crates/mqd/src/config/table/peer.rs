//! The keys under `[peer]`: the connections between brokers.

use crate::config::declare::{BROKER, GIB, MIB, loopback, millis, seconds, section};
use mq_broker::ELECTION_TIMEOUT_MS;

section! {
    [peer]
    /// The listen address for inter-broker traffic. Without TLS, a peer.secret or enforced logins, anyone who
    /// can connect to it can read and modify all data.
    listen: Address = loopback(9651);
    /// The host:port that this broker advertises to other brokers. Empty: the address of peer.listen.
    advertise: Endpoint = String::new();
    /// The peer addresses of the seed brokers, usually three. Use the same list on all brokers. The seeds
    /// bootstrap the cluster once all of them are running, and later brokers join through them. Empty: a
    /// single broker.
    seeds: Seeds = Vec::new();
    /// The shared secret that a new broker needs to join without TLS. Use the same long, random text on all
    /// brokers. Members recognise each other without it, so you can change it in a rolling restart. Empty:
    /// the initial password; without that, no broker can join without TLS while logins are enforced.
    secret: Text = String::new();
    /// A file with the shared secret, instead of peer.secret.
    secret_file: Text = String::new();
    /// The replication throttle: the rate at which this broker sends old records to new or lagging replicas,
    /// in addition to current producer traffic. It does not apply while nothing is produced.
    catch_up_bytes_per_second: Size(MIB..=64 * GIB) = BROKER.catch_up_bytes_per_second;
    /// Whether to exceed that rate while producers are not slowed down, so that idle bandwidth is used.
    /// The default is false if peer.catch_up_bytes_per_second is set.
    catch_up_adaptive: Bool = BROKER.catch_up_adaptive;
    /// How long a leader must be unresponsive before a new one is elected. Each follower waits between one
    /// and two times this value. Handshakes and pings between brokers may take a third longer than this
    /// value. Raise it on all brokers if their round-trip time exceeds a fifth of it, for example between
    /// distant regions. A higher value makes failover slower.
    election_timeout: Duration(millis(ELECTION_TIMEOUT_MS)..=seconds(10)) = millis(BROKER.election_timeout_ms);
}
