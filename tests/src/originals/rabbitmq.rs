//! Starts RabbitMQ from conda-forge, on loopback.

use super::Server;
use crate::cluster::Cluster;
use crate::process::free_address;
use crate::secured::{mqctl, stdout};
use crate::toolchain::run_to_success;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const PACKAGE: &str = "rabbitmq-server=4.2";
/// The password of every user in tests/originals/access_programs.py.
pub const PASSWORD: &str = "a long password";

/// Makes mq enforce authorization as RabbitMQ always does, with the administrator "root".
pub fn enforce_in(mq: &Cluster) {
    let file = mq.scratch_path("root.password");
    std::fs::write(&file, PASSWORD).expect("the scratch directory is writable");
    let create = format!("user create root --role admin --new-password-file {}", file.display());
    stdout(&mqctl(&format!("{} {create}", mq.local_option(0))));
    // Only the broker that is asked is certain to have applied a change when it answers.
    for broker in 0..mq.count() {
        stdout(&mqctl(&format!("{} auth enforce", mq.local_option(broker))));
    }
}

/// Installs RabbitMQ under `prefix` first, unless it is there.
pub fn start(prefix: &Path, dir: TempDir) -> Server {
    start_managed(prefix, dir, None)
}

/// The same, with the management API at this address.
pub fn start_managed(prefix: &Path, dir: TempDir, management: Option<SocketAddr>) -> Server {
    if !prefix.join("bin/rabbitmq-server").exists() {
        let mut install = Command::new("micromamba");
        install
            .args(["create", "--yes", "--quiet", "--channel", "conda-forge", PACKAGE, "--prefix"])
            .arg(prefix);
        run_to_success(install);
    }
    // Erlang looks for its port mapper and for its own node at localhost.
    let [mapper, node] =
        [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("loopback is there"));
    let [mapper, node]: [SocketAddr; 2] =
        [mapper, node].map(|listener| listener.local_addr().expect("it is bound"));
    let address = free_address();
    let mut server = Server::new(address, dir);
    let mut epmd = Command::new(prefix.join("bin/epmd"));
    server.spawn(epmd.args(["-address", "127.0.0.1", "-port", &mapper.port().to_string()]));
    server.wait_until_listening(mapper);

    let mut config = format!(
        "listeners.tcp.1 = {address}\ndistribution.listener.interface = 127.0.0.1\nloopback_users = none\n"
    );
    if let Some(management) = management {
        config += &format!(
            "management.tcp.ip = {}\nmanagement.tcp.port = {}\n",
            management.ip(),
            management.port()
        );
    }
    let plugins = if management.is_some() { "[rabbitmq_management]." } else { "[]." };
    let path = format!("{}/bin:{}", prefix.display(), std::env::var("PATH").unwrap_or_default());
    let mut rabbitmq = Command::new(prefix.join("bin/rabbitmq-server"));
    rabbitmq
        .env("PATH", path)
        .env("HOME", server.dir())
        .env("ERL_EPMD_PORT", mapper.port().to_string())
        .env("RABBITMQ_NODENAME", "original@localhost")
        .env("RABBITMQ_DIST_PORT", node.port().to_string())
        .env("RABBITMQ_CONFIG_FILE", server.write("rabbitmq.conf", &config))
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", server.write("plugins", plugins))
        .env("RABBITMQ_MNESIA_BASE", server.dir().join("data"))
        .env("RABBITMQ_PID_FILE", server.dir().join("pid"))
        .env("RABBITMQ_LOG_BASE", server.dir().join("log"))
        .env(
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
            "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
        );
    server.spawn(rabbitmq.process_group(0));
    management.into_iter().chain([address]).for_each(|address| server.wait_until_listening(address));
    let process_id =
        std::fs::read_to_string(server.dir().join("pid")).expect("RabbitMQ writes it when it starts");
    server.process_ids.push(process_id.trim().parse().expect("it is a number"));
    server
}
