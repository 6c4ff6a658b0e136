//! The keys under `[security]`: what is open without TLS or a login.

use crate::config::declare::section;

section! {
    [security]
    /// If false, a listener that other machines can reach requires TLS, and the broker enforces its ACLs in
    /// every mode. If true, anyone who can connect can read, write and delete all data until ACLs are
    /// enforced and TLS is required, and Kafka clients may send passwords and tokens without TLS. Enable it
    /// only on a trusted network.
    allow_insecure_listeners: Bool = false;
    /// A file with the password of the first administrator, "admin". It is read only while the cluster has
    /// no users. Empty: create the first one with mqctl --local DATA_DIR user create.
    admin_password_file: Text = String::new();
    /// Whether /livez, /readyz, /primary and the gRPC health check respond without authentication, for load balancers
    /// and Kubernetes. They then report only whether the broker is ready.
    public_health_checks: Bool = false;
}
