//! Brings about a bad day, does what `mqctl cluster health` advises, and ends healthy.

use mq_tests::cluster::Cluster;
use mq_tests::file_system::FileSystem;
use mq_tests::process::{Mqd, program, scratch};
use mq_tests::secured::{mqctl, stderr, stdout};
use mq_tests::segments::flip_bit;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

const UNHEALTHY: i32 = 10;
const RECORD: &str = "the-first-record";
/// What a client of HTTP/2 begins with: the preface, and a frame without settings.
const HTTP2_START: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Three brokers with the partition t/0 on these brokers, which has [`RECORD`].
fn with_partition(dir: &Path, brokers: &str) -> Cluster {
    let mut cluster = Cluster::new(dir);
    for broker in 0..3 {
        cluster.hosts[broker].environment = vec![
            ("MQ__BROKER__SHARDS", "1".to_owned()),
            ("MQ__LIMITS__DISK_BALLAST_BYTES", "1MiB".to_owned()),
            ("MQ__LOG__SYNCFS", "false".to_owned()),
            ("MQ__SCRUB__INTERVAL", "1s".to_owned()),
        ];
        cluster.start(broker);
    }
    cluster.wait_until_ready();
    stdout(&run(&cluster, "topic create t -p 1 -r 3"));
    wait_until_healthy(&mut cluster);
    stdout(&run(&cluster, &format!("partition move t/0 --to {brokers} --yes")));
    stdout(&run(&cluster, &format!("produce t {RECORD}")));
    wait_until_healthy(&mut cluster);
    cluster
}

/// Runs mqctl against broker 1.
fn run(cluster: &Cluster, line: &str) -> Output {
    mqctl(&format!("--brokers {} {line}", cluster.hosts[0].grpc))
}

fn printed(ran: &Output) -> String {
    String::from_utf8_lossy(&ran.stdout).into_owned() + &String::from_utf8_lossy(&ran.stderr)
}

/// Repeats a command until it exits with this code and says these words. Returns all that it has said.
fn wait_for_words(cluster: &mut Cluster, line: &str, code: i32, words: &str) -> String {
    cluster.wait_for(|_| {
        let ran = mqctl(line);
        let said = printed(&ran);
        if ran.status.code() == Some(code) && said.contains(words) { Ok(said) } else { Err(said) }
    })
}

fn wait_for_health(cluster: &mut Cluster, code: i32, words: &str) -> String {
    let line = format!("--brokers {} cluster health", cluster.hosts[0].grpc);
    wait_for_words(cluster, &line, code, words)
}

/// Findings about the machine, such as little free space, do not count.
fn wait_until_healthy(cluster: &mut Cluster) {
    cluster.wait_for(|cluster| {
        let ran = run(cluster, "cluster health");
        let said = printed(&ran);
        if ran.status.success() && !said.contains("REPLICA") { Ok(()) } else { Err(said) }
    });
}

fn assert_has_record(cluster: &Cluster) {
    assert_eq!(stdout(&run(cluster, "consume t -o start:end")).trim_end(), RECORD);
}

#[test]
fn a_broker_without_a_majority_says_what_it_waits_for_and_holds_its_clients() {
    let dir = scratch();
    let mut cluster = with_partition(dir.path(), "1,2,3");
    cluster.kill_all();
    cluster.start(0);

    let local = cluster.local_option(0);
    let said = wait_for_words(&mut cluster, &format!("{local} cluster health"), UNHEALTHY, "BROKER_STARTING");
    for words in [
        "waits for a majority",
        "broker 2 does not answer",
        "broker 3 does not",
        "start the brokers that are down",
    ] {
        assert!(said.contains(words), "{words:?} is not in: {said}");
    }
    let refused = stderr(&mqctl(&format!("{local} healthcheck --timeout 1m")));
    assert!(refused.contains("broker 1 is starting: it waits for a majority"), "{refused}");
    let bundle = dir.path().join("bundle.json");
    cluster.wait_for(|_| {
        let ran = mqctl(&format!("{local} debug bundle --timeout 3s --file {}", bundle.display()));
        let written = fs::read_to_string(&bundle).expect("it is written whatever fails");
        fs::remove_file(&bundle).expect("the scratch directory is writable");
        if ran.status.success() && written.contains("BROKER_STARTING") { Ok(()) } else { Err(written) }
    });

    let mut client = TcpStream::connect(cluster.hosts[0].grpc).expect("the port is open");
    client.write_all(HTTP2_START).expect("it is connected");
    let said = wait_for_health(&mut cluster, UNHEALTHY, "it waits for a majority of the brokers;");
    assert!(!said.contains("broker 2"), "a stranger learns no more than from /readyz: {said}");
    client.set_nonblocking(true).expect("it is a socket");
    assert_eq!(client.read(&mut [0]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));

    cluster.start(1);
    cluster.start(2);
    client.set_nonblocking(false).expect("it is a socket");
    client.set_read_timeout(Some(Duration::from_secs(60))).expect("it is a socket");
    client.read_exact(&mut [0; 9]).expect("the connection is served after the start");
    wait_until_healthy(&mut cluster);
    wait_for_words(&mut cluster, &format!("{local} cluster health"), 0, "healthy");
    assert_has_record(&cluster);
}

/// Starts the brokers 2 and 3 on empty directories, and waits until the majority is called lost. Returns the advice.
fn replace_two_disks(cluster: &mut Cluster) -> String {
    (1..3).for_each(|broker| cluster.kill(broker));
    for broker in 1..3 {
        let data_dir = cluster.data_dir(broker);
        fs::rename(data_dir, data_dir.with_extension("away")).expect("it is writable");
        cluster.start(broker);
    }
    let why = "nothing can be written: a leader needs 2 of 3 votes, but broker 2 runs on another data directory and \
               broker 3 runs on another data directory; the majority is lost";
    wait_for_health(cluster, UNHEALTHY, why)
}

#[test]
fn a_majority_on_empty_disks_is_called_lost_until_the_old_ones_are_back() {
    let dir = scratch();
    let mut cluster = with_partition(dir.path(), "1,2,3");
    assert!(replace_two_disks(&mut cluster).contains("unless the earlier data directories are restored"));
    let local = format!("{} cluster health", cluster.local_option(1));
    wait_for_words(&mut cluster, &local, UNHEALTHY, "the majority is lost");

    (1..3).for_each(|broker| cluster.kill(broker));
    for broker in 1..3 {
        let data_dir = cluster.data_dir(broker);
        fs::remove_dir_all(data_dir).expect("it is writable");
        fs::rename(data_dir.with_extension("away"), data_dir).expect("it is writable");
        cluster.start(broker);
    }
    wait_until_healthy(&mut cluster);
    assert_has_record(&cluster);
}

#[test]
fn a_majority_that_is_gone_for_good_is_recovered_from() {
    let dir = scratch();
    let mut cluster = with_partition(dir.path(), "1,2,3");
    assert!(replace_two_disks(&mut cluster).contains("stop all brokers and run `mqd recover`"));
    cluster.kill_all();
    let mut recover = Command::new(program("mqd"));
    recover.args(["recover", "--yes", "--data-dir"]).arg(cluster.data_dir(0));
    stdout(&recover.output().expect("mqd starts"));
    cluster.start(0);
    wait_until_healthy(&mut cluster);
    stdout(&run(&cluster, "produce t more"));
}

#[test]
fn a_damaged_replica_heals_without_a_command() {
    let dir = scratch();
    let mut cluster = with_partition(dir.path(), "1,2,3");
    stdout(&run(&cluster, "produce t the-second-record"));
    let data_dir = cluster.live_files("the scrubber must find damage while the broker runs").remove(1);
    cluster.wait_for(|_| flip_bit(&data_dir, RECORD).ok_or_else(|| "broker 2 lacks the record".to_owned()));

    cluster.wait_for(|cluster| {
        let log = cluster.log(1);
        if log.contains("is sound again") { Ok(()) } else { Err(log) }
    });
    wait_until_healthy(&mut cluster);
    cluster.stop(1);
    let verified = mqctl(&format!("log verify {}", cluster.data_dir(1).display()));
    assert!(verified.status.success(), "{}", printed(&verified));
}

#[test]
fn the_only_replica_is_repaired_without_a_recovery_of_the_cluster() {
    let dir = scratch();
    let mut cluster = with_partition(dir.path(), "2");
    stdout(&run(&cluster, "produce t the-last-record"));
    cluster.stop(1);
    flip_bit(cluster.data_dir(1), "the-last-record").expect("it was acknowledged");
    cluster.start(1);

    let said = wait_for_health(&mut cluster, UNHEALTHY, "stop that broker, run `mqctl log repair DATA_DIR`");
    assert!(!said.contains("mqd recover"), "{said}");
    cluster.stop(1);
    stdout(&mqctl(&format!("log repair {} --yes", cluster.data_dir(1).display())));
    cluster.start(1);
    wait_until_healthy(&mut cluster);
    assert_has_record(&cluster);
}

#[test]
#[ignore = "needs strace: cargo xtask ci"]
fn a_broker_is_ready_only_when_its_socket_is_open() {
    let dir = scratch();
    let mut cluster = Cluster::of(dir.path(), 1);
    let slow_binds = "strace -D -f -qq -o /dev/null -e trace=bind -e inject=bind:delay_enter=500ms";
    cluster.hosts[0].launcher = slow_binds.split(' ').map(str::to_owned).collect();

    cluster.start_all();

    stdout(&mqctl(&format!("{} topic list", cluster.local_option(0))));
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn health_warns_of_a_data_directory_in_memory() {
    let dir = scratch();
    let memory = FileSystem::memory(&dir.path().join("memory"), 2 << 30);
    let memory = memory.expect("root can mount");
    for (parent, is_in_memory) in [(memory.path(), true), (dir.path(), false)] {
        let mqd = Mqd::start(&parent.join("data"));
        let ran = mqctl(&format!("--brokers {} cluster health", mqd.grpc));
        let said = String::from_utf8_lossy(&ran.stdout);
        assert_eq!(said.contains("DATA_IN_MEMORY"), is_in_memory, "{ran:?}");
        assert_eq!(mqd.log().contains("is in memory"), is_in_memory);
    }
}
