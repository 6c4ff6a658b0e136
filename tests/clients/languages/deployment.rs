//! Runs the complete applications of `proto/examples` through restarts and kills, without and with authorization.
//!
//! `deployment.py` starts the applications and checks their results, and prints a line to have a broker restarted.

use crate::language::APPLICATIONS;
use crate::program::Program;
use mq_tests::cluster::{Cluster, Port};
use mq_tests::process::{program, scratch};
use mq_tests::secured::{mqctl, stdout};

pub(crate) fn run() {
    if let Some(why) = APPLICATIONS.why_skipped() {
        return println!("applications: {why}");
    }
    APPLICATIONS.build();
    for is_enforced in [false, true] {
        println!("applications: authorization is {}", if is_enforced { "on" } else { "off" });
        deploy(is_enforced);
    }
}

fn deploy(is_enforced: bool) {
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    cluster.set("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true");
    cluster.start_all();
    let local = cluster.local_option(0);
    let admin = |line: &str| stdout(&mqctl(&format!("{local} {line}")));
    admin("topic create events tasks --partitions 6");

    let mut command = APPLICATIONS.driver();
    command.arg(dir.path()).arg(program("mqctl")).args(local.split(' '));
    command.env("MQ_BROKERS", cluster.endpoints(Port::Grpc).join(","));
    if is_enforced {
        admin("user create admin --role admin --generate-password");
        let password = admin("user create shop --generate-password");
        for rule in
            ["read,write topic:events", "read,write topic:tasks", "read group:sink", "read group:runners"]
        {
            admin(&format!("acl allow shop {rule}"));
        }
        command.env("MQ_USER", "shop").env("MQ_PASSWORD", password.trim());
    }

    let mut scenario = Program::start(command);
    loop {
        let line = scenario.next_line();
        println!("applications: {line}");
        if line == "passed" {
            break;
        }
        if let Some(id) = line.strip_prefix("restart broker ") {
            let broker = id.parse::<usize>().expect("it is an id") - 1;
            admin(&format!("cluster can-stop {id} --wait 1m"));
            cluster.stop(broker);
            cluster.start_all();
            scenario.write_line("restarted");
        }
    }
    assert!(scenario.finish().is_empty());
}
