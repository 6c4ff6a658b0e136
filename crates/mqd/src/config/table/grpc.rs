//! The keys under `[grpc]`: the port of the gRPC API.

use crate::config::declare::{loopback, section};

section! {
    [grpc]
    /// The address of the gRPC API. With port 0 a free port is chosen, which the ready line names.
    listen: Address = loopback(9650);
    /// The host:port at which clients are told to reach this broker. Empty: the address of grpc.listen.
    advertise: Endpoint = String::new();
}
