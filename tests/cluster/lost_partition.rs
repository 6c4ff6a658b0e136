//! One partition loses its majority while the controller works. What `mqctl cluster health` advises makes it whole.

use mq_proto::v1::{ReadRequest, consumer_service_client::ConsumerServiceClient};
use mq_tests::cluster::Cluster;
use mq_tests::process::scratch;
use mq_tests::secured::{mqctl, stderr, stdout};
use std::fs;
use std::path::Path;
use std::process::Output;

/// Three brokers with the partition t/0 on these, which has the record "kept".
fn with_partition(dir: &Path, brokers: &str) -> Cluster {
    let mut cluster = Cluster::new(dir);
    for broker in 0..3 {
        cluster.hosts[broker].environment = vec![
            ("MQ__BROKER__SHARDS", "1".to_owned()),
            ("MQ__LIMITS__DISK_BALLAST_BYTES", "1MiB".to_owned()),
            ("MQ__LOG__SYNCFS", "false".to_owned()),
        ];
        cluster.start(broker);
    }
    cluster.wait_until_ready();
    stdout(&run(&cluster, "topic create t -p 1 -r 3"));
    wait_until_healthy(&mut cluster);
    stdout(&run(&cluster, &format!("partition move t/0 --to {brokers} --yes")));
    stdout(&run(&cluster, "produce t kept"));
    cluster
}

/// Runs mqctl against broker 1.
fn run(cluster: &Cluster, line: &str) -> Output {
    mqctl(&format!("--brokers {} {line}", cluster.hosts[0].grpc))
}

/// Repeats a command until it says something from which `find` takes a result.
fn wait_for_output<T>(cluster: &mut Cluster, line: &str, find: impl Fn(bool, &str) -> Option<T>) -> T {
    cluster.wait_for(|cluster| {
        let ran = run(cluster, line);
        let said = String::from_utf8_lossy(&ran.stdout).into_owned() + &String::from_utf8_lossy(&ran.stderr);
        find(ran.status.success(), &said).ok_or(said)
    })
}

/// Waits until health advises a command that begins with these words, and returns it without "mqctl".
fn advice(cluster: &mut Cluster, words: &str) -> String {
    wait_for_output(cluster, "cluster health", |_, said| {
        let mut commands = said.split('`').filter_map(|part| part.strip_prefix("mqctl "));
        commands.find(|command| command.starts_with(words)).map(str::to_owned)
    })
}

/// Runs a command, again while the controller has yet to notice that a broker is gone. Returns what it has said.
fn until_done(cluster: &mut Cluster, line: &str) -> String {
    wait_for_output(cluster, line, |is_done, said| is_done.then(|| said.to_owned()))
}

/// Findings about the machine, such as little free space, do not count.
fn wait_until_healthy(cluster: &mut Cluster) {
    wait_for_output(cluster, "cluster health", |is_healthy, said| {
        (is_healthy && !said.contains("REPLICA")).then_some(())
    });
}

/// Starts broker 2 again, and follows the advice on its old replica. Returns the dump of that replica.
fn bring_back(cluster: &mut Cluster, dir: &Path) -> String {
    cluster.start(1);
    let dump = advice(cluster, "log dump");
    let dumped = stdout(&mqctl(&dump));
    fs::rename(dump.split(' ').nth(2).expect("it names a path"), dir.join("looked-at"))
        .expect("it is writable");
    wait_until_healthy(cluster);
    dumped
}

#[test]
fn a_partition_goes_on_from_its_surviving_replica() {
    let dir = scratch();
    let mut cluster = with_partition(dir.path(), "2,3");
    let refused = stderr(&run(&cluster, "partition recover t/0 --yes"));
    assert!(refused.contains("nothing was given up"), "{refused}");
    cluster.kill(1);

    let command = advice(&mut cluster, "partition recover");
    assert_eq!(command, "partition recover t/0");
    let said = until_done(&mut cluster, &format!("{command} --dry-run"));
    for words in
        ["from broker 3", "records from offset 1 on are lost", "\nthe replica on broker 2 is given up"]
    {
        assert!(said.contains(words), "{words:?} is not in: {said}");
    }
    assert!(stderr(&run(&cluster, &command)).contains("add --yes"));
    assert!(stderr(&run(&cluster, &format!("{command} --give-up --yes"))).contains("broker 3 survives"));
    until_done(&mut cluster, &format!("{command} --yes"));
    stdout(&run(&cluster, "produce t new"));

    assert!(bring_back(&mut cluster, dir.path()).contains(r#""value":"kept""#));
    assert_eq!(stdout(&run(&cluster, "consume t -o start:end")), "kept\nnew\n");
}

#[test]
fn a_partition_without_a_replica_begins_again_and_nobody_gets_old_records_or_skips_new_ones() {
    let dir = scratch();
    let mut cluster = with_partition(dir.path(), "2");
    assert_eq!(stdout(&run(&cluster, "consume t -g g -n 1")), "kept\n");
    assert_eq!(stdout(&run(&cluster, "consume t --queue q -n 1")), "kept\n");
    cluster.kill(1);

    let command = advice(&mut cluster, "partition recover");
    assert_eq!(command, "partition recover t/0 --give-up");
    assert!(stderr(&run(&cluster, "partition recover t/0 --yes")).contains("no replica survives"));
    let said = until_done(&mut cluster, &format!("{command} --yes"));
    assert!(said.contains("offsets from 0 on are used again"), "{said}");
    stdout(&run(&cluster, "produce t first second"));

    bring_back(&mut cluster, dir.path());
    assert_eq!(stdout(&run(&cluster, "consume t -g g -n 1")), "first\n");
    assert_eq!(stdout(&run(&cluster, "consume t --queue q -n 1")), "first\n");
}

#[test]
fn a_slow_read_ends_with_an_error_instead_of_skipping_the_records_of_a_partition_that_began_again() {
    let dir = scratch();
    let mut cluster = with_partition(dir.path(), "2");
    let produce = |cluster: &Cluster, line: &str, count: usize| {
        let path = dir.path().join("lines");
        fs::write(&path, format!("{line}\n").repeat(count)).unwrap();
        stdout(&run(cluster, &format!("produce t --file {}", path.display())));
    };
    produce(&cluster, &"old".repeat(100_000), 60);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut read = runtime.block_on(async {
        let address = format!("http://{}", cluster.hosts[0].grpc);
        let mut client = ConsumerServiceClient::connect(address).await.unwrap();
        let request = ReadRequest { topic: "t".to_owned(), ..ReadRequest::default() };
        client.read(request).await.unwrap().into_inner()
    });
    runtime.block_on(read.message()).unwrap();

    cluster.kill(1);
    let command = advice(&mut cluster, "partition recover");
    until_done(&mut cluster, &format!("{command} --yes"));
    produce(&cluster, "new", 100);

    let refusal = loop {
        match runtime.block_on(read.message()) {
            Ok(response) => assert!(response.unwrap().records.iter().all(|it| it.value() != b"new")),
            Err(refusal) => break refusal,
        }
    };
    assert_eq!(refusal.code(), tonic::Code::OutOfRange, "{refusal}");
}
