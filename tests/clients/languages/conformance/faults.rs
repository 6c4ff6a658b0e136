//! Restarts, kills and proxies under load.

use super::let_pass;
use super::load::{Load, Repeats};
use crate::program::Program;
use crate::scene::Scene;
use mq_tests::cluster::BROKERS;
use mq_tests::nginx;
use mq_tests::process::{free_address, scratch};
use mq_wait::{require, wait_for};
use rustix::process::Signal;
use std::net::TcpStream;
use std::time::Duration;

fn restart_each(scene: &mut Scene) {
    for broker in 0..BROKERS {
        scene.cluster.stop(broker);
        scene.cluster.start_all();
        scene.wait_until_in_sync();
    }
}

/// Nothing is processed twice, not even a record that outlasts the grace periods of sessions and members.
pub(crate) fn rolling_restart(scene: &mut Scene) {
    // The Rust consumer reconnects only within the application's calls, so its session must outlast the handler.
    let load = Load::start(scene, if scene.language.name == "Rust" { &[] } else { &["slow"] });
    restart_each(scene);
    load.finish(scene, Repeats::None);
}

pub(crate) fn kills(scene: &mut Scene) {
    let mut load = Load::start(scene, &[]);
    for broker in 0..BROKERS {
        scene.cluster.kill(broker);
        if broker == 1 {
            load.kill(1);
        }
        scene.cluster.start_all();
        scene.wait_until_in_sync();
    }
    load.finish(scene, Repeats::Allowed);
}

/// Everything but the producer dies at once, and the programs come back before the brokers.
pub(crate) fn reboot(scene: &mut Scene) {
    let mut load = Load::start(scene, &[]);
    scene.cluster.kill_all();
    load.kill(2);
    load.start_again(scene);
    let_pass(Duration::from_secs(5));
    scene.cluster.start_all();
    load.finish(scene, Repeats::Allowed);
}

/// The broker that all programs call first hangs until they have finished. So do the programs that start meanwhile.
pub(crate) fn paused_broker(scene: &mut Scene) {
    let mut load = Load::start(scene, &[]);
    scene.cluster.process(0).signal(Signal::STOP);
    load.kill(1);
    load.start_again(scene);
    load.finish(scene, Repeats::Allowed);
    scene.cluster.process(0).signal(Signal::CONT);
    scene.cluster.wait_until_ready();
}

/// The programs know only a proxy, which sends each call to another broker and ends connections and idle streams early.
pub(crate) fn nginx(scene: &mut Scene) {
    let dir = scratch();
    let address = free_address();
    let upstream = nginx::upstream("localhost", &scene.endpoints);
    let directives = format!(
        "keepalive_requests 50; client_max_body_size 0; grpc_read_timeout 8s;
        {upstream}
        server {{ listen {address} http2; location / {{ grpc_pass localhost; }} }}"
    );
    let _proxy = Program::start(nginx::command(dir.path(), &directives));
    wait_for(|| require(TcpStream::connect(address).is_ok(), "nginx does not listen"));

    let brokers = std::mem::replace(&mut scene.endpoints, vec![address.to_string()]);
    let load = Load::start(scene, &[]);
    restart_each(scene);
    load.finish(scene, Repeats::Allowed);
    scene.endpoints = brokers;
}
