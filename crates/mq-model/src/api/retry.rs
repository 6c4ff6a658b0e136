//! How soon a client should try again.

/// How soon a client should try again when another broker may lead by then, in ms.
pub const RETRY_SOON_MS: u32 = 100;

/// How soon a client should try again while a quorum has no leader, in ms. An election may take a few seconds, but
/// asking again costs little.
pub const NO_LEADER_RETRY_MS: u32 = 100;
