//! The keys under `[http]`: further ports for HTTP, and which web pages may call this broker.

use crate::config::declare::section;

section! {
    [http]
    /// Further addresses that serve what grpc.listen does. RabbitMQ's tools expect its management API at
    /// port 15672, so "127.0.0.1:15672" lets them run unchanged. Empty: none.
    listen: Addresses = Vec::new();
    /// The origins of web pages that may call the gRPC port (by HTTP or grpc-web) and the admin port, such as
    /// "https://app.example.org". Pages of other origins get 403. Programs that are no browsers need no entry.
    allowed_origins: Origins = Vec::new();
    /// Further names under which this broker is called, such as "mq.example.org" or "*.mq.example.org".
    /// Until rules are enforced, HTTP/1 without TLS gets 403 for a name that a web site could own. No entry
    /// is needed for gRPC clients, IP addresses, advertised hosts, names without a dot, and names that end
    /// in .localhost, .internal, .svc or .cluster.local.
    hosts: Hosts = Vec::new();
}
