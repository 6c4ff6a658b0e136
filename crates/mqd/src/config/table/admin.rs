//! The keys under `[admin]`: the admin HTTP port.

use crate::config::declare::{loopback, section};

section! {
    [admin]
    /// The address of the admin HTTP port: /metrics, /livez, /readyz, /primary, /log-level.
    listen: Address = loopback(9652);
}
