//! Who may join a cluster that enforces logins without TLS, and that its members stay together without a secret.

use super::provider::{AUDIENCE, ISSUER, SigningKey};
use super::socket::plain;
use super::{WAIT_LIMIT, assert_has, wait_for};
use mq_peer::wire::{self, Purpose};
use mq_peer::{Frame, HANDSHAKE_BYTES_MAX, HEADER_BYTES, Header, Hello};
use mq_tests::cluster::Cluster;
use mq_tests::process::{other_mqd, program, scratch};
use mq_tests::secured::{generate_certs, mqctl, stderr, stdout};
use mq_types::{BrokerId, Levels};
use mq_wait::{require, wait_at_most};
use serde_json::json;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

const PASSWORD: &str = "MQ__SECURITY__INITIAL_PASSWORD";
const SECRET: &str = "MQ__PEER__SECRET";
/// Both refusals for a missing proof have these words.
const ADVICE: &str = "the same peer.secret";

/// Three seeds, and a fourth broker. None runs yet.
fn four_brokers(dir: &Path) -> Cluster {
    let mut cluster = Cluster::of(dir, 4);
    cluster.seed_count = 3;
    cluster.set("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true");
    cluster
}

fn local(cluster: &Cluster, broker: usize, line: &str) -> std::process::Output {
    mqctl(&format!("{} {line}", cluster.local_option(broker)))
}

/// Repeats a command that is refused until the controller has noticed a change.
#[track_caller]
fn until_done(cluster: &mut Cluster, line: &str) {
    cluster.wait_for(|cluster| {
        let ran = local(cluster, 0, line);
        require(ran.status.success(), String::from_utf8_lossy(&ran.stderr))
    });
}

fn enforce(cluster: &Cluster) {
    stdout(&local(cluster, 0, "user create admin --role admin --generate-password"));
    stdout(&local(cluster, 0, "auth enforce"));
}

/// Waits until the first `count` brokers are ready, and each is connected to all the others.
#[track_caller]
fn wait_until_whole(cluster: &mut Cluster, count: usize) {
    cluster.start_first(count);
    for broker in 0..count {
        cluster.wait_for(|cluster| {
            let listed = local(cluster, broker, "cluster brokers");
            let text = String::from_utf8_lossy(&listed.stdout);
            require(text.lines().filter(|line| line.contains(" up ")).count() == count, &*text)
        });
    }
}

fn restart_with(cluster: &mut Cluster, broker: usize, environment: &[(&'static str, &str)]) {
    if cluster.is_started(broker) {
        cluster.stop(broker);
    }
    cluster.hosts[broker].environment =
        environment.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
    cluster.start(broker);
}

fn wipe(cluster: &mut Cluster, broker: usize) {
    cluster.kill(broker);
    std::fs::remove_dir_all(cluster.data_dir(broker)).unwrap();
}

/// Starts a broker, which must be refused and say why, and stops it.
#[track_caller]
fn assert_stays_out(cluster: &mut Cluster, broker: usize, environment: &[(&'static str, &str)]) {
    let earlier_bytes = cluster.log(broker).len();
    restart_with(cluster, broker, environment);
    cluster.wait_for(|cluster| {
        let log = cluster.log(broker).split_off(earlier_bytes);
        assert!(!log.contains("joining a cluster"), "it was let in:\n{log}");
        require(log.lines().any(|line| line.contains("waiting for a cluster") && line.contains(ADVICE)), &log)
    });
    cluster.kill(broker);
}

/// Greets the first broker as a version without proofs would.
fn greet(cluster: &Cluster, hello: Hello, purpose: Purpose) -> (TcpStream, wire::Answer) {
    let greeting =
        wire::Greeting { hello: Some(hello.encode()), purpose: purpose.into(), to: 1, ..Default::default() };
    let mut socket = plain(cluster.hosts[0].peer);
    socket.write_all(&Frame::new(greeting).encode().concat()).unwrap();

    let mut header = [0; HEADER_BYTES];
    socket.read_exact(&mut header).unwrap();
    let header = Header::decode(&header, HANDSHAKE_BYTES_MAX).unwrap();
    let mut body = vec![0; header.body_bytes()];
    socket.read_exact(&mut body).unwrap();
    (socket, Frame::decode(header, body.into()).unwrap().head)
}

/// A broker that claims to belong to the cluster, with what the cluster tells anybody while it is open.
fn impostor(cluster: &Cluster, broker: u32) -> Hello {
    let own = Hello { broker: BrokerId(broker), levels: Levels::SUPPORTED, ..Hello::default() };
    let first = Hello::decode(greet(cluster, own.clone(), Purpose::Inquiry).1.hello).unwrap();
    Hello { cluster_id: first.cluster_id, endpoint: cluster.hosts[3].peer.to_string(), ..own }
}

/// The released build, if it is recent enough to have an initial password.
fn released_mqd() -> Option<PathBuf> {
    other_mqd("MQ_OLD_BIN_DIR").filter(|mqd| {
        stdout(&Command::new(mqd).arg("--print-config").output().unwrap()).contains("initial_password")
    })
}

#[test]
fn a_cluster_with_an_initial_password_admits_only_brokers_that_have_it() {
    let dir = scratch();
    let mut cluster = four_brokers(dir.path());
    let right = [(PASSWORD, "the right password")];
    (0..3).for_each(|broker| restart_with(&mut cluster, broker, &right));
    wait_until_whole(&mut cluster, 3);

    assert_stays_out(&mut cluster, 3, &[]);
    assert_stays_out(&mut cluster, 3, &[(PASSWORD, "a wrong password")]);
    assert_stays_out(&mut cluster, 3, &[right[0], (SECRET, "a wrong secret")]);
    wait_for(ADVICE, || cluster.log(0));
    restart_with(&mut cluster, 3, &right);
    wait_until_whole(&mut cluster, 4);

    wipe(&mut cluster, 1);
    assert_stays_out(&mut cluster, 1, &[]);
    restart_with(&mut cluster, 1, &right);
    wait_until_whole(&mut cluster, 4);
    assert!((0..4).all(|broker| !cluster.log(broker).contains("right password")));
}

#[test]
fn no_cluster_is_founded_with_a_seed_that_lacks_the_password() {
    let dir = scratch();
    let mut cluster = Cluster::of(dir.path(), 2);
    restart_with(&mut cluster, 0, &[(PASSWORD, "the right password")]);
    assert_stays_out(&mut cluster, 1, &[]);
    assert!(!cluster.log(0).contains("founding a cluster"));
}

#[test]
fn seeds_with_an_oidc_issuer_found_a_cluster_without_a_secret() {
    let dir = scratch();
    let mut cluster = four_brokers(dir.path());
    let keys = cluster.scratch_path("keys.json");
    std::fs::write(&keys, json!({"keys": [SigningKey::new("today").jwk()]}).to_string()).unwrap();
    cluster.set("MQ__OIDC__ISSUER", ISSUER);
    cluster.set("MQ__OIDC__AUDIENCE", AUDIENCE);
    cluster.set("MQ__OIDC__KEYS", keys.to_str().unwrap());
    wait_until_whole(&mut cluster, 3);
}

#[test]
fn an_open_cluster_stays_together_when_it_enforces_logins_and_grows_with_a_secret() {
    let dir = scratch();
    let mut cluster = four_brokers(dir.path());
    wait_until_whole(&mut cluster, 3);

    // The third broker misses the arrival of the fourth, and the beginning of enforcement.
    cluster.stop(2);
    cluster.start(3);
    cluster.wait_for(|cluster| require(cluster.process(3).is_ready(), "broker 4 is not ready"));
    enforce(&cluster);
    for broker in [0, 1, 3] {
        cluster.kill(broker);
    }
    wait_until_whole(&mut cluster, 4);
    cluster.kill_all();
    wait_until_whole(&mut cluster, 4);

    wipe(&mut cluster, 3);
    assert_stays_out(&mut cluster, 3, &[]);
    let file = cluster.scratch_path("secret");
    std::fs::write(&file, "a shared secret\n").unwrap();
    restart_with(&mut cluster, 0, &[("MQ__PEER__SECRET_FILE", file.to_str().unwrap())]);
    restart_with(&mut cluster, 3, &[(SECRET, "a shared secret")]);
    wait_until_whole(&mut cluster, 4);
}

#[test]
fn a_rolling_restart_changes_the_secret_and_the_old_one_admits_nobody() {
    let dir = scratch();
    let mut cluster = four_brokers(dir.path());
    let old = [(PASSWORD, "the old password")];
    let new = [old[0], (SECRET, "the new secret")];
    (0..3).for_each(|broker| restart_with(&mut cluster, broker, &old));
    wait_until_whole(&mut cluster, 3);
    for broker in 0..3 {
        restart_with(&mut cluster, broker, &new);
        wait_until_whole(&mut cluster, 3);
    }

    assert_stays_out(&mut cluster, 3, &old);
    restart_with(&mut cluster, 3, &new);
    wait_until_whole(&mut cluster, 4);

    cluster.stop(3);
    until_done(&mut cluster, "cluster remove 4 --yes");
    restart_with(&mut cluster, 3, &[]);
    assert!(!cluster.wait_for_end(3).success());
    assert_has(&cluster.log(3), "broker 4 was removed from the cluster");
}

#[test]
fn a_stranger_is_cut_off_and_refused_for_every_purpose_even_without_a_majority() {
    for allows_plaintext in [false, true] {
        let dir = scratch();
        let mut cluster = four_brokers(dir.path());
        if allows_plaintext {
            let certs = generate_certs(dir.path(), "certs", "--brokers mq1,mq2,mq3");
            cluster.set("MQ__TLS__ALLOW_PLAINTEXT", "true");
            for (id, host) in (1..=3).zip(&mut cluster.hosts) {
                host.environment.push(("MQ__TLS__DIR", certs.join(format!("mq{id}")).display().to_string()));
            }
        }
        wait_until_whole(&mut cluster, 3);
        let strangers = [impostor(&cluster, 9), impostor(&cluster, 2)];
        let (mut early, answer) = greet(&cluster, strangers[0].clone(), Purpose::Control);
        assert_eq!(answer.refusal, None);

        // Packets without pings keep the connection from timing out, and make the broker check nothing.
        let packet = Frame::new(wire::Packet::default()).encode().concat();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                wait_at_most(WAIT_LIMIT, || require(early.write_all(&packet).is_err(), "it is connected"));
            });
            enforce(&cluster);
        });

        cluster.stop_all();
        let earlier_bytes = cluster.log(0).len();
        cluster.start(0);
        wait_for("cannot reach broker 2", || cluster.log(0).split_off(earlier_bytes));
        for purpose in [Purpose::Probe, Purpose::Control, Purpose::Bulk, Purpose::Forward, Purpose::Inquiry] {
            for stranger in &strangers {
                let (mut socket, answer) = greet(&cluster, stranger.clone(), purpose);
                assert_has(&answer.refusal.expect("the stranger is refused").message, ADVICE);
                let shown = answer.hello.unwrap();
                assert!(shown.endpoint.is_empty() && shown.seeds.is_empty(), "{shown:?}");
                assert_eq!(socket.read(&mut [0]).unwrap(), 0);
            }
        }
    }
}

#[test]
fn recovery_needs_no_secret_and_the_survivor_admits_only_brokers_with_it() {
    let dir = scratch();
    let mut cluster = four_brokers(dir.path());
    let right = [(PASSWORD, "the right password")];
    (0..3).for_each(|broker| restart_with(&mut cluster, broker, &right));
    wait_until_whole(&mut cluster, 3);
    let recover = |cluster: &Cluster| {
        let mut command = Command::new(program("mqd"));
        command.args(["recover", "--yes", "--data-dir"]).arg(cluster.data_dir(0)).output().unwrap()
    };

    cluster.kill(0);
    cluster.kill(2);
    assert_has(&stderr(&recover(&cluster)), "broker 2 runs at");

    // A broker that runs with an empty disk is no reason to refuse.
    wipe(&mut cluster, 1);
    cluster.start(1);
    wait_for("waiting for a cluster", || cluster.log(1));
    stdout(&recover(&cluster));
    wait_until_whole(&mut cluster, 2);

    cluster.start(2);
    assert!(!cluster.wait_for_end(2).success());
    assert_has(&cluster.log(2), "was given up by `mqd recover`");
    std::fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    assert_stays_out(&mut cluster, 2, &[]);
}

#[test]
#[ignore = "needs the released build of mqd: cargo xtask upgrade"]
fn an_enforcing_cluster_of_the_released_build_is_upgraded_without_a_secret() {
    let Some(released) = released_mqd() else { return };
    let dir = scratch();
    let mut cluster = four_brokers(dir.path());
    cluster.set_program(&released);
    wait_until_whole(&mut cluster, 3);
    enforce(&cluster);

    // A rollback drops the keys, so the second upgrade draws new ones.
    for mqd in [program("mqd"), released, program("mqd")] {
        cluster.set_program(&mqd);
        for broker in 0..3 {
            restart_with(&mut cluster, broker, &[]);
            wait_until_whole(&mut cluster, 3);
        }
    }
    until_done(&mut cluster, "cluster raise-level 16 --yes");
    (0..3).for_each(|broker| cluster.kill(broker));
    wait_until_whole(&mut cluster, 3);
    assert_stays_out(&mut cluster, 3, &[]);
}

#[test]
#[ignore = "needs the released build of mqd: cargo xtask upgrade"]
fn a_new_disk_with_the_initial_password_joins_brokers_of_the_released_build() {
    let Some(released) = released_mqd() else { return };
    let dir = scratch();
    let mut cluster = four_brokers(dir.path());
    cluster.set(PASSWORD, "the right password");
    cluster.set_program(&released);
    wait_until_whole(&mut cluster, 3);

    wipe(&mut cluster, 2);
    cluster.hosts[2].program = program("mqd");
    wait_until_whole(&mut cluster, 3);
}
