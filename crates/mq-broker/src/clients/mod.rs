//! What the broker keeps about its clients: their connections, their quotas, and the limits that they run into.

pub(crate) mod open_connections;
pub(crate) mod quotas;
pub(crate) mod refused_clients;
pub(crate) mod rehashes;
pub(crate) mod shared_limits;
