//! Starts Kafka from Maven's jars: one broker that is its own controller, on loopback.

use crate::server::Server;
use crate::tools::java;
use mq_tests::process::free_address;
use mq_tests::toolchain::run_to_success;

pub(crate) fn start() -> Server {
    let (address, controller) = (free_address(), free_address());
    let mut server = Server::new(address);
    let listeners = format!("PLAINTEXT://{address},CONTROLLER://{controller}");
    let properties = format!(
        "process.roles=broker,controller\n\
         node.id=1\n\
         controller.quorum.voters=1@{controller}\n\
         controller.listener.names=CONTROLLER\n\
         listeners={listeners}\n\
         advertised.listeners={listeners}\n\
         log.dirs={}/data\n\
         group.initial.rebalance.delay.ms=0\n\
         offsets.topic.num.partitions=2\n\
         offsets.topic.replication.factor=1\n",
        server.dir().display()
    );
    let properties = server.write("server.properties", &properties);
    let mut format = java("kafka");
    format
        .args(["kafka.tools.StorageTool", "format", "--cluster-id", "original", "--config"])
        .arg(&properties);
    run_to_success(format);
    server.run(java("kafka").arg("kafka.Kafka").arg(&properties), address);
    server
}
