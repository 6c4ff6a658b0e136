//! The option with which a command chooses the cluster's authorization mode.

use clap::ValueEnum;
use mq_client::v1::Mode;

/// The value of `--auth-mode`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum AuthMode {
    /// Deny every request that no ACL allows
    Enforce,
    /// Allow anonymous requests, and record in the audit log those that would be denied
    Observe,
    /// Allow anonymous requests
    Open,
}

impl From<AuthMode> for Mode {
    fn from(mode: AuthMode) -> Mode {
        match mode {
            AuthMode::Enforce => Mode::Enforce,
            AuthMode::Observe => Mode::Observe,
            AuthMode::Open => Mode::Open,
        }
    }
}
