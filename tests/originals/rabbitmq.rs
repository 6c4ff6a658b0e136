//! Starts RabbitMQ from conda-forge, on loopback.

use crate::server::Server;
use crate::tools::{command, installed};
use mq_tests::process::free_address;
use mq_tests::toolchain::run_to_success;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::Command;

const PACKAGE: &str = "rabbitmq-server=4.2";

pub(crate) fn start() -> Server {
    let prefix = installed("rabbitmq");
    if !prefix.join("bin/rabbitmq-server").exists() {
        let mut install = command("micromamba create --yes --quiet --channel conda-forge --prefix");
        install.arg(&prefix).arg(PACKAGE);
        run_to_success(install);
    }
    // Erlang looks for its port mapper and for its own node at localhost.
    let [mapper, node] =
        [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("loopback is there"));
    let [mapper, node]: [SocketAddr; 2] =
        [mapper, node].map(|listener| listener.local_addr().expect("it is bound"));
    let address = free_address();
    let mut server = Server::new(address);
    let mut epmd = Command::new(prefix.join("bin/epmd"));
    server.run(epmd.args(["-address", "127.0.0.1", "-port", &mapper.port().to_string()]), mapper);

    let config = format!(
        "listeners.tcp.1 = {address}\ndistribution.listener.interface = 127.0.0.1\nloopback_users = none\n"
    );
    let path = format!("{}/bin:{}", prefix.display(), std::env::var("PATH").unwrap_or_default());
    let mut rabbitmq = Command::new(prefix.join("bin/rabbitmq-server"));
    rabbitmq
        .env("PATH", path)
        .env("HOME", server.dir())
        .env("ERL_EPMD_PORT", mapper.port().to_string())
        .env("RABBITMQ_NODENAME", "original@localhost")
        .env("RABBITMQ_DIST_PORT", node.port().to_string())
        .env("RABBITMQ_CONFIG_FILE", server.write("rabbitmq.conf", &config))
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", server.write("plugins", "[]."))
        .env("RABBITMQ_MNESIA_BASE", server.dir().join("data"))
        .env("RABBITMQ_LOG_BASE", server.dir().join("log"))
        .env(
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
            "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
        );
    server.run(&mut rabbitmq, address);
    server
}
