//! The keys under `[security]`: what is open without TLS or a login.

use crate::config::declare::section;

section! {
    [security]
    /// If false, a listener that other machines can reach requires TLS, and the broker enforces its ACLs in
    /// every mode. If true, anyone who can connect can read, write and delete all data until ACLs are
    /// enforced and TLS is required, and Kafka clients may send passwords and tokens without TLS. Enable it
    /// only on a trusted network.
    allow_insecure_listeners: Bool = false;
    /// Whether the broker starts although its cluster has no credentials, so that it serves anonymous
    /// clients. The image sets this to false, unless a KAFKA_ variable names a plaintext listener without
    /// logins. It does not admit anonymous clients to a cluster that enforces logins.
    allow_anonymous: Bool = true;
    /// The name of the first administrator, who gets the initial password.
    initial_user: Text = "admin".to_owned();
    /// The password of the first administrator. The cluster then enforces logins, with or without TLS,
    /// even if anonymous clients are connected. It has no effect once the cluster has users. Empty: none.
    initial_password: Text = String::new();
    /// A file with the initial password, instead of security.initial_password.
    initial_password_file: Text = String::new();
    /// The same as security.initial_password_file, but always for the user "admin".
    admin_password_file: Text = String::new();
    /// Whether /livez, /readyz, /primary and the gRPC health check respond without authentication, for load balancers
    /// and Kubernetes. They then report only whether the broker is ready.
    public_health_checks: Bool = false;
}
