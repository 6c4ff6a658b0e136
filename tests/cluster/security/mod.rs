//! Secured brokers as processes: what strangers get on each port, certificates, tokens, the commands of an operator, and
//! the way from an open cluster to a secured one.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

mod address_lists;
mod certificates;
mod commands;
mod first_credential;
mod maintenance;
mod migration;
mod mirror;
mod peers;
mod ports;
mod program;
#[path = "../../../crates/mq-auth/tests/auth/provider.rs"]
mod provider;
mod provider_outage;
mod provider_server;
mod renewal;
mod socket;
mod tokens;

use mq_client::{Client, Credentials, Options, Tls};
use mq_wait::{require, wait_at_most};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Ends a test that hangs.
const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// Waits until `text` contains `expected`.
#[track_caller]
fn wait_for(expected: &str, text: impl Fn() -> String) {
    wait_at_most(WAIT_LIMIT, || {
        let text = text();
        require(text.contains(expected), format!("no {expected:?} in:\n{text}"))
    });
}

#[track_caller]
fn assert_has(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in:\n{text}");
}

/// A client with TLS, which trusts the CA in `certs`.
async fn client(broker: SocketAddr, certs: &Path, credentials: Credentials) -> Client {
    let tls = Some(Tls::default().with_ca_file(certs.join("ca.crt")).expect("the CA was generated"));
    let options = Options { tls, credentials: Some(credentials), ..Options::default() };
    Client::connect([broker.to_string()], options).await.expect("the broker runs")
}

/// The password that `mqctl` has written into a file.
fn password(file: &Path) -> String {
    std::fs::read_to_string(file).expect("the password was generated").trim().to_owned()
}
