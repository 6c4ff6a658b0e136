//! Starts Kafka from Maven's jars, on loopback. Each broker is a controller too.

use super::Server;
use crate::process::free_address;
use crate::toolchain::run_to_success;
use std::net::SocketAddr;
use std::process::Command;
use tempfile::TempDir;

/// `java` must have Kafka on its class path. `settings` are further lines for `server.properties`.
pub fn start(java: impl Fn() -> Command, dir: TempDir, brokers_count: usize, settings: &str) -> Server {
    start_with_tls(java, dir, brokers_count, settings, &[])
}

/// The same as [`start`], with a TLS listener for each broker that has an address in `tls`. `settings` name the key.
pub fn start_with_tls(
    java: impl Fn() -> Command,
    dir: TempDir,
    brokers_count: usize,
    settings: &str,
    tls: &[SocketAddr],
) -> Server {
    let brokers = Vec::from_iter((1..=brokers_count).map(|id| (id, free_address(), free_address())));
    let voters =
        Vec::from_iter(brokers.iter().map(|(id, _, controller)| format!("{id}@{controller}"))).join(",");
    let mut server = Server::new(brokers[0].1, dir);
    for (id, address, controller) in &brokers {
        let secure = tls.get(id - 1).map(|address| format!(",SSL://{address}")).unwrap_or_default();
        let listeners = format!("PLAINTEXT://{address},CONTROLLER://{controller}{secure}");
        let properties = format!(
            "process.roles=broker,controller\n\
             node.id={id}\n\
             controller.quorum.voters={voters}\n\
             controller.listener.names=CONTROLLER\n\
             listeners={listeners}\n\
             advertised.listeners={listeners}\n\
             log.dirs={}/data-{id}\n\
             group.initial.rebalance.delay.ms=0\n\
             offsets.topic.num.partitions=2\n\
             offsets.topic.replication.factor={brokers_count}\n\
             {settings}",
            server.dir().display()
        );
        let properties = server.write(&format!("server-{id}.properties"), &properties);
        let mut format = java();
        format
            .args(["kafka.tools.StorageTool", "format", "--cluster-id", "original", "--config"])
            .arg(&properties);
        run_to_success(format);
        let process_id = server.spawn(java().arg("kafka.Kafka").arg(&properties));
        server.process_ids.push(process_id);
    }
    brokers.iter().for_each(|(_, address, _)| server.wait_until_listening(*address));
    server
}
