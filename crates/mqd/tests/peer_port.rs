//! Mistakes and strangers on the peer port, clients on the wrong port, and what the logs of both sides say about them.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

#[allow(dead_code, reason = "shared with other tests")]
mod mqd;

use mqd::{Mqd, command, directory, output};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A loopback address that no other process uses.
fn address(number: u16) -> String {
    let [_, b, c, d] = std::process::id().to_be_bytes();
    format!("127.{}.{c}.{d}:{}", b + 1, 18_000 + number)
}

/// A broker that may never be ready.
struct Started(Child, TempDir);

impl Started {
    fn new(id: u16, seeds: &[u16], flags: &[&str]) -> Started {
        let directory = directory();
        let seeds = Vec::from_iter(seeds.iter().copied().map(address)).join(",");
        let mut command = command(directory.path());
        command.args(["--broker-id", &id.to_string(), "--peer-listen", &address(id), "--seeds", &seeds]);
        let log = std::fs::File::create(directory.path().join("log")).unwrap();
        Started(command.args(flags).stdout(Stdio::null()).stderr(log).spawn().unwrap(), directory)
    }

    fn says(&self, text: &str) {
        wait_for(text, || std::fs::read_to_string(self.1.path().join("log")).unwrap());
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[expect(clippy::disallowed_methods, reason = "nothing announces a new line in a file")]
fn wait_for(text: &str, log: impl Fn() -> String) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !log().contains(text) {
        assert!(Instant::now() < deadline, "{text:?} is not in {}", log());
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn strangers_are_turned_away_and_keep_no_broker_out() {
    let first = Started::new(1, &[1, 2], &[]);
    first.says("waiting for a cluster");
    // A header with a right checksum, which announces 4 GiB.
    let huge = b"\xff\xff\xff\xff\0\0\0\0\0\0\0\0\xff\xff\xff\xff";
    for (bytes, said) in [
        (
            &b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..],
            "the other side speaks gRPC or HTTP; clients use grpc.listen",
        ),
        (&[0x55; 64], "not from a broker: the checksum of a frame's header does not match"),
        (huge, "a frame has 4294967295 bytes; at most 131072 are allowed"),
    ] {
        let mut stream = TcpStream::connect(address(1)).unwrap();
        stream.write_all(bytes).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0, "the connection ends without an answer");
        first.says(said);
    }
    let _silent = [(); 100].map(|()| TcpStream::connect(address(1)).unwrap());
    Started::new(2, &[1, 2], &[]).says("started");
}

#[test]
fn seeds_that_disagree_or_are_missing_are_named_on_both_sides() {
    let differing = [Started::new(10, &[10, 11], &[]), Started::new(11, &[10, 11, 12], &[])];
    let growing = [Started::new(13, &[], &[]), Started::new(14, &[13, 14], &[])];
    differing.iter().for_each(|broker| broker.says("give all brokers the same peer.seeds"));
    differing[1].says(&format!("{}: Connection refused", address(12)));
    growing
        .iter()
        .for_each(|broker| broker.says("broker 13 runs without seeds, and its cluster can grow only after"));
}

#[test]
fn a_broker_of_another_cluster_is_refused() {
    let (ours, directory) = (Started::new(20, &[], &[]), directory());
    drop(Mqd::start(directory.path(), &[]));
    let seeds = format!("{},{}", address(20), address(21));
    let other = Mqd::start(directory.path(), &[("MQ__PEER__SEEDS", &seeds)]);
    ours.says("to the peer port: broker 1 belongs to the cluster");
    wait_for(&format!("refused by the seed {}: broker 1 belongs to the cluster", address(20)), || {
        other.log()
    });
}

#[test]
fn an_advertised_address_that_nobody_reaches_is_named_on_both_sides() {
    let wrong = address(39);
    let (first, second) =
        (Started::new(30, &[30, 31], &[]), Started::new(31, &[30, 31], &["--peer-advertise", &wrong]));
    first.says(&format!("cannot reach broker 31 at {wrong}: Connection refused"));
    second.says(&format!("broker 30 cannot reach this broker at {wrong}: Connection refused"));
}

#[test]
fn recover_refuses_while_another_broker_runs_unless_the_directory_is_a_copy() {
    let (_first, mut second) = (Started::new(40, &[40, 41], &[]), Started::new(41, &[40, 41], &[]));
    second.says("started");
    second.0.kill().unwrap();
    second.0.wait().unwrap();
    let data = second.1.path().join("data");
    let recover = |flags: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_mqd"));
        command.args(["recover", "--data-dir"]).arg(&data).args(flags);
        output(command)
    };
    let meta = || std::fs::read(data.join("broker.meta")).unwrap();
    let before = meta();
    let (code, _, refusal) = recover(&["--yes"]);
    assert!(code == Some(1) && refusal.contains(&address(40)), "{refusal}");
    let (code, account, _) = recover(&["--dry-run"]);
    assert!(code == Some(0) && account.contains("This would be refused"), "{account}");
    assert_eq!(meta(), before);
    assert_eq!(recover(&["--yes", "--copy"]).0, Some(0));
    assert_ne!(meta(), before);
}

#[test]
fn a_client_on_the_wrong_port_is_named_in_the_log() {
    let directory = directory();
    let mqd = Mqd::start(directory.path(), &[]);
    for (port, bytes, said) in [
        (mqd.grpc, &b"AMQP\0\0\x09\x01"[..], "from the gRPC port: it speaks neither gRPC nor HTTP"),
        (mqd.admin, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "from the admin port: it does not speak HTTP/1"),
    ] {
        let mut stream = TcpStream::connect(port).unwrap();
        stream.write_all(bytes).unwrap();
        wait_for(said, || mqd.log());
    }
}
