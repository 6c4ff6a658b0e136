//! Runs every command of mqctl that prints JSON, in states in which its lists have items and its fields have values.

use std::net::SocketAddr;
use std::path::Path;

use mq_amqp_wire::{Method, Table};
use mq_client::v1::{Ack, AckAction};
use mq_client::{Client, ConsumerOptions, Options, QueueOptions};
use mq_tests::cluster::Cluster;
use mq_tests::process::{Mqd, free_address, scratch};

use super::Runs;
use crate::fixtures::clients::Amqp;

/// The value of the last record in a log, which is damaged in the end.
const LAST_VALUE: &str = "a-value-that-is-stored-once";

pub(super) fn run_all(runs: &mut Runs) {
    let dir = scratch();
    runs.config_home = dir.path().to_owned();
    let [kafka, amqp] = std::array::from_fn(|_| free_address());
    let mut mqd =
        Mqd::fresh(&[("MQ__KAFKA__LISTEN", &kafka.to_string()), ("MQ__AMQP__LISTEN", &amqp.to_string())]);
    mqd.wait_until_ready();
    let grpc = mqd.grpc;

    let runtime = tokio::runtime::Runtime::new().expect("the system gives threads");
    let client =
        runtime.block_on(Client::connect([grpc.to_string()], Options::default())).expect("it listens");
    runs.target = format!("--brokers {grpc}");
    topics_and_records(runs, dir.path());
    groups(runs, &runtime, &client);
    queues(runs, &runtime, &client);
    stats(runs);
    decisions(runs);
    schedules(runs);
    jobs(runs, &runtime, &client);
    transactions(runs, kafka);
    exchanges(runs, amqp);
    benches(runs);
    cluster(runs, dir.path(), &kafka.to_string());
    standby(runs, &dir.path().join("store"));

    runs.target = mqd.local_option();
    runs.ok(&["topic create last -p 1", &format!("produce last {LAST_VALUE}")]);
    backups(runs, mqd.live_files("damages the archive under a restore and a backup"));
    access(runs);
    mirrored_acls(runs, dir.path(), kafka);
    drop(runtime);
    assert!(mqd.terminate().success(), "{}", mqd.log());
    runs.target = String::new();
    runs.exits(10, &format!("healthcheck --brokers {grpc}"));
    logs(runs, mqd.data_dir());
    profiles(runs, dir.path());
}

fn topics_and_records(runs: &mut Runs, dir: &Path) {
    let (bytes, large) = (dir.join("bytes"), dir.join("large"));
    std::fs::write(&bytes, b"\xff,h=\xff;\xff\n").expect("the scratch directory is writable");
    std::fs::write(&large, format!("k,{}\nno key", "v".repeat(2_000)))
        .expect("the scratch directory is writable");
    runs.ok(&[
        "version",
        "healthcheck --timeout 1m",
        "cluster can-stop 1",
        "topic create t -p 1 --config retention.ms=-1",
        "topic alter t --set max.message.bytes=1024",
        "topic defaults --set retention.ms=30d --dry-run",
        "produce t -k key -H h=1 a b c",
        &format!("produce t --file {} -f %k,%h;%v\\n", bytes.display()),
        "consume t -o start:end",
        "search t offset>=0",
        "topic list",
        "topic describe t",
        "topic trim t --to 1 --yes",
        "topic create old -p 1 --config retention.ms=-1",
        "topic delete old --yes",
        "topic trash list",
        "topic trash restore old",
        "topic delete old --yes",
        "topic trash purge old --yes",
    ]);
    runs.exits(1, &format!("produce t --file {} -f %k,%v\\n", large.display()));
    runs.exits(1, "topic describe nothing");
}

fn groups(runs: &mut Runs, runtime: &tokio::runtime::Runtime, client: &Client) {
    runs.ok(&["group seek g -t t --to 1", "group seek g -t t --to 2", "group undo g"]);
    // The member subscribes to a topic that does not exist, so that there is a finding.
    let options = ConsumerOptions {
        instance_id: "first".to_owned(),
        topic_pattern: "t".to_owned(),
        ..ConsumerOptions::default()
    };
    let mut member = runtime.block_on(client.consumer("g", ["t", "nothing"], options)).expect("it joins");
    runtime.block_on(member.next()).expect("there are records");
    runtime.block_on(member.commit()).expect("it holds the partition");
    let described = runs.until("group describe g", &["/partitions/0/member_id", "/partitions/0/lag_ms"]);
    runs.until("explain group g", &["/findings/0", "/members/0"]);
    let id = described["members"][0]["member_id"].as_str().expect("a member has an id");
    runs.ok(&["group list", "group history g", &format!("group remove-member g {id} --dry-run")]);
    runtime.block_on(member.close()).expect("it leaves");
    runs.ok(&["group seek idle -t t --to 1", "group delete idle --dry-run"]);
}

fn decisions(runs: &mut Runs) {
    runs.ok(&["topic create later -p 1", "produce later soon --delay 1h", "queue recall later --offset 0"]);
    for decision in ["commit", "rollback"] {
        let prepared = runs.until("half prepare later paid -k key -H h=1", &["/handle"]);
        runs.ok(&[
            "half list later",
            &format!("half {decision} later {}", prepared["handle"].as_str().expect("it is text")),
        ]);
    }
}

/// The first job is never finished, so that later ticks are skipped.
fn schedules(runs: &mut Runs) {
    runs.ok(&[
        "topic create ticks -p 1",
        "queue alter ticks idle --set lock.ms=600000",
        "schedule set often ticks tick --every 1s -k key -H h=1 --skip-if-unfinished",
        "schedule set daily ticks --cron @daily --zone Europe/Berlin",
        "schedule run daily",
        "schedule pause daily",
        "schedule resume daily",
        "schedule describe daily",
    ]);
    runs.until("schedule describe often", &["/last_run_at_ms", "/last_skip_at_ms"]);
    runs.ok(&["schedule list", "schedule delete often --yes", "topic delete ticks --purge --yes"]);
    runs.until("schedule describe daily", &["/problem"]);
    runs.ok(&["schedule list", "schedule delete daily --yes"]);
}

fn jobs(runs: &mut Runs, runtime: &tokio::runtime::Runtime, client: &Client) {
    runs.ok(&["topic create calls -p 1", "queue alter calls q --set lock.ms=600000"]);
    let mut worker =
        runtime.block_on(client.queue_consumer("q", ["calls"], QueueOptions::default())).expect("it starts");
    let accept = |result: &'static [u8]| Ack {
        action: AckAction::Accept.into(),
        result: Some(result.into()),
        ..Ack::default()
    };
    let reject = Ack { action: AckAction::Reject.into(), reason: "bad".to_owned(), ..Ack::default() };
    for (ack, code) in [(accept(b"text"), 0), (accept(b"\xff"), 0), (reject, 1)] {
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let delivery = runtime.block_on(worker.next()).expect("there is a job").deliveries.remove(0);
                worker.acknowledge(Ack { lock_tokens: vec![delivery.lock_token], ..ack });
                runtime.block_on(worker.flush()).expect("the lock is held");
            });
            runs.exits(code, "job enqueue calls value --id call --wait 1m");
        });
        runs.ok(&["job status calls call"]);
    }

    runs.ok(&["job enqueue calls value --id held"]);
    runtime.block_on(worker.next()).expect("there is a job");
    runs.exits(1, "job enqueue calls value --id held --wait 0");
    runs.exits(1, "job enqueue calls value --id later --delay 1h --wait 0");
    runs.ok(&[
        "job status calls held",
        "job status calls later",
        "job reschedule calls later --delay 2h",
        "job cancel calls later",
    ]);
    runtime.block_on(worker.close()).expect("it stops");
    runs.ok(&["topic delete calls --purge --yes"]);
}

fn stats(runs: &mut Runs) {
    runs.until("stats topics", &["/total/size_bytes", "/total/lag_ms"]);
    runs.until("stats groups", &["/rows/0/topics/0", "/total/lag_ms"]);
    runs.ok(&["queue alter jobs counted --set lock.ms=600000"]);
    runs.until("stats queues", &["/rows/0", "/total/ready_count"]);
    runs.until("stats history bytes-in --last 5s", &["/samples/0/value"]);
}

fn transactions(runs: &mut Runs, kafka: std::net::SocketAddr) {
    runs.ok(&["topic create ledger -p 1"]);
    crate::fixtures::leave_transaction_open(kafka, "job", "ledger");
    runs.ok(&["transaction list", "transaction describe job", "transaction abort job"]);
}

/// Leaves one record dead, one parked and one locked.
fn queues(runs: &mut Runs, runtime: &tokio::runtime::Runtime, client: &Client) {
    runs.ok(&[
        "topic create jobs -p 1",
        "produce jobs -k key -H h=1 dead parked locked",
        "queue alter jobs q --set lock.ms=600000",
    ]);
    let worker = runtime.block_on(async {
        let mut worker =
            client.queue_consumer("q", ["jobs"], QueueOptions::default()).await.expect("it starts");
        let mut tokens = Vec::new();
        while tokens.len() < 3 {
            let locked = worker.next().await.expect("there are records");
            tokens.extend(locked.deliveries.into_iter().map(|delivery| delivery.lock_token));
        }
        let ack = |at: usize, action: AckAction| Ack {
            lock_tokens: vec![tokens[at].clone()],
            action: action.into(),
            ..Ack::default()
        };
        worker.acknowledge(Ack { reason: "bad".to_owned(), ..ack(0, AckAction::Reject) });
        worker.acknowledge(Ack { delay_ms: Some(600_000), ..ack(1, AckAction::Release) });
        worker.flush().await.expect("the locks are held");
        worker
    });
    runs.until(
        "explain queue jobs q",
        &["/findings/0", "/partitions/0/consumers/0", "/partitions/0/oldest_appended_at_ms"],
    );
    runs.until("queue describe jobs q", &["/partitions/0/consumers/0", "/oldest_appended_at_ms"]);
    runs.until("queue list", &["/0/oldest_appended_at_ms"]);
    runs.ok(&["queue peek jobs q", "queue cancel jobs q --offset 1", "queue release jobs q --yes"]);
    runtime.block_on(worker.close()).expect("it stops");
    runs.ok(&[
        "queue reasons jobs q",
        "queue redrive jobs q",
        "queue purge jobs q --yes",
        "queue alter jobs q --set dead.letter.topic=t",
        "queue describe jobs q",
        "queue take-over jobs q",
        "queue pause jobs q",
        "queue resume jobs q",
        "queue delete jobs q --yes",
    ]);
}

fn exchanges(runs: &mut Runs, address: SocketAddr) {
    let mut amqp = Amqp::connect(address, ("guest", "guest"));
    amqp.ok(&Method::QueueDeclare {
        queue: "inbox".to_owned(),
        passive: false,
        durable: true,
        exclusive: false,
        auto_delete: false,
        no_wait: false,
        arguments: Table::default(),
    });
    amqp.ok(&Method::QueueBind {
        queue: "inbox".to_owned(),
        exchange: "amq.topic".to_owned(),
        routing_key: "a.*".to_owned(),
        no_wait: false,
        arguments: Table::default(),
    });
    runs.ok(&["exchange list", "exchange describe amq.topic --route a.b"]);
    virtual_hosts(runs);
    runs.ok(&["connection list", "connection close --of-user anonymous --protocol amqp --dry-run"]);
}

fn virtual_hosts(runs: &mut Runs) {
    let dir = mq_tests::process::scratch();
    let file = dir.path().join("definitions.json");
    let definitions =
        r#"{"queues": [{"vhost": "shop", "name": "q"}], "global_parameters": [{"name": "cluster_name"}]}"#;
    std::fs::write(&file, definitions).expect("the scratch directory is writable");
    let state_file = dir.path().join("state.toml");
    std::fs::write(&state_file, "[[topics]]\nname = 'declared'").expect("the scratch directory is writable");
    runs.ok(&[
        &format!("apply {} --dry-run", state_file.display()),
        "vhost create shop --tag eu",
        "vhost list",
        &format!("definitions import {}", file.display()),
        r#"policy set short ^q {"max-length":1} --vhost shop"#,
        "policy list",
        "policy delete short --vhost shop",
        "exchange create events --vhost shop",
        "queue declare orders --vhost shop",
        "exchange bind events orders --vhost shop",
        "exchange publish events x --vhost shop",
        "exchange unbind events orders --vhost shop",
        "exchange delete events --yes --vhost shop",
        "queue undeclare orders --yes --vhost shop",
        "vhost delete shop --yes",
    ]);
}

fn benches(runs: &mut Runs) {
    runs.ok(&[
        "bench produce load --create -p 1 -n 10 --rate 1000",
        "bench consume load -n 10",
        "bench e2e load -n 10",
        "bench queue work --create -p 1 -n 10 --rate 1000",
    ]);
    runs.exits(1, "bench produce t -n 1 --record-size 2KiB");
}

fn cluster(runs: &mut Runs, dir: &Path, kafka: &str) {
    let mut cluster = Cluster::new(dir);
    cluster.start_all();
    runs.target = format!("--brokers {}", cluster.hosts[0].grpc);
    runs.ok(&[
        &format!("mirror --from kafka://{kafka} t"),
        &format!("mirror --from kafka://{kafka} t --verify"),
        &format!(
            "mirror --from kafka://{kafka} --rollback {} --rollback-from kafka://127.0.0.1:1",
            dir.join("rollback").display()
        ),
        "topic create one -p 3 -r 1",
        "cluster raise-level --dry-run",
    ]);
    runs.ok(&["produce t -p 0 foreign"]);
    runs.exits(1, &format!("mirror --from kafka://{kafka} t"));
    runs.until("partition list one", &["/0/leader_id", "/0/high_watermark", "/0/replicas/0/lag_entries"]);
    runs.until("partition transfer t/0 --dry-run", &["/leader_id"]);
    for partition in 0..3 {
        runs.until(&format!("partition move one/{partition} --to 1 --yes"), &["/complete"]);
    }
    runs.until("cluster rebalance --dry-run", &["/moves/0"]);
    runs.until("cluster drain 3 --leaders-only --no-wait", &["/complete"]);
    runs.until("cluster info", &["/controller_leader_id", "/brokers/2/drain"]);
    runs.until("cluster brokers", &["/2/drain"]);
    runs.until("cluster undrain 3", &["/complete"]);
    runs.ok(&["topic create gone -p 1 -r 1"]);
    runs.until("partition move gone/0 --to 3 --yes", &["/complete"]);

    cluster.kill(2);
    runs.until("partition recover gone/0 --give-up --yes", &["/given_up/0"]);
    runs.until("cluster can-stop 1", &["/blocking/0"]);
    runs.until("cluster disks", &["/disks/0/partitions/0", "/unanswered/0"]);
    runs.until("connection list", &["/unanswered/0"]);
    runs.exits(1, "connection close --of-user nobody");
    runs.ok(&[&format!("debug bundle --file {} --timeout 9s", dir.join("bundle.json").display())]);
    runs.until("cluster health", &["/findings/0/since_ms"]);
    runs.until("explain partition t/0", &["/findings/0/since_ms"]);
    runs.until("cluster remove 3 --dry-run", &["/moves/0"]);
}

/// Objects that are corrupt keep a restore under way, and then a store that takes no manifest keeps a backup so.
fn backups(runs: &mut Runs, data_dir: &Path) {
    runs.ok(&["backup create --name one", "backup list", "store claim --yes"]);
    let status = runs.until("backup status", &["/last_backup_at_ms"]);
    let archive = data_dir.join("archive").join(status["archive_id"].as_str().expect("it is text"));
    for path in crate::archive::files(&archive, "/logs/") {
        crate::archive::change(&path, |bytes| bytes[0] ^= 1);
    }
    runs.exits(1, "backup verify --deep");
    runs.ok(&[
        "backup restore one --topic t --as copy --no-wait",
        "backup status",
        "backup restore --cancel",
    ]);
    runs.ok(&["backup restore one --topic t --as rest --skip-damaged", "backup gaps"]);
    std::fs::remove_file(archive.join("identity")).expect("the directory is writable");
    runs.ok(&["store replace --yes"]);
    std::fs::remove_dir_all(archive.join("backups"))
        .and_then(|()| std::fs::write(archive.join("backups"), ""))
        .expect("the directory is writable");
    runs.ok(&["backup create --name two --no-wait", "backup status", "backup delete two --yes"]);
}

/// The broker mirrors itself, and skips the ACL for a role.
fn mirrored_acls(runs: &mut Runs, dir: &Path, kafka: SocketAddr) {
    let password = dir.join("password").display().to_string();
    std::fs::write(&password, "a long password").expect("the scratch directory is writable");
    let login = format!("--from-user root --from-password-file {password}");
    runs.ok(&[
        &format!("user alter root --new-password-file {password}"),
        "acl allow role:reader write topic:t",
        "topic create unused -p 1",
        &format!("mirror --from kafka://{kafka} {login} unused --acls --dry-run"),
    ]);
}

/// The second backup has a corrupt object, so that the standby stays within a step.
fn standby(runs: &mut Runs, store: &Path) {
    let [primary, mut standby] = [(); 2].map(|()| {
        let mut mqd = Mqd::fresh(&[("MQ__STORE__URL", &store.to_string_lossy())]);
        mqd.wait_until_ready();
        mqd
    });
    runs.target = primary.local_option();
    runs.ok(&["topic create t -p 1", "backup create", "backup enable", "backup disable"]);
    runs.target = standby.local_option();
    runs.ok(&["topic create old -p 1", "standby start --replace --yes", "standby stop --dry-run"]);
    assert!(standby.terminate().success());

    runs.target = primary.local_option();
    runs.ok(&["produce t unreadable", "standby hand-over --yes"]);
    crate::archive::corrupt_record(store, "unreadable");
    standby.restart();
    runs.target = standby.local_option();
    runs.until("standby status", &["/applying/number"]);
    runs.ok(&["standby promote --accept-incomplete", "standby status"]);
}

fn access(runs: &mut Runs) {
    runs.ok(&[
        "user create root --role admin --generate-password --auth-mode observe",
        "role create readers",
        "user create ann --role readers --generate-password",
        "user alter ann --generate-password",
        "user list",
        "key create ann --id first",
        "key list",
        "key delete first --yes",
        "role list",
        "acl allow role:readers read topic:t --host 127.0.0.0/8",
        "acl deny ann write topic:t",
        "acl list",
        "acl explain ann read topic:t --host 127.0.0.1",
        "acl remove deny ann write topic:t",
        "quota set ann --bytes-in 1MB --bytes-out 1MB --requests 10 --connections 10",
        "quota list",
        "quota remove ann",
        "auth observe",
        "auth enforce",
        "auth status",
        "auth open",
        "user delete ann --yes",
        "role delete readers --yes",
    ]);
}

/// Reads the logs of a stopped broker, before and after a record is damaged.
fn logs(runs: &mut Runs, data_dir: &Path) {
    let dir = data_dir.display();
    runs.ok(&[
        &format!("log dump {dir}"),
        &format!("log verify {dir}"),
        &format!("log repair {dir} --dry-run"),
    ]);
    let quorums = std::fs::read_dir(data_dir.join("quorums")).expect("the broker has logs");
    let files = quorums.flat_map(|quorum| std::fs::read_dir(quorum.expect("it is listed").path())).flatten();
    let mut damaged_count = 0;
    for path in files.map(|file| file.expect("it is listed").path()) {
        let mut bytes = std::fs::read(&path).expect("the file can be read");
        if let Some(at) = bytes.windows(LAST_VALUE.len()).position(|window| window == LAST_VALUE.as_bytes()) {
            bytes[at] ^= 1;
            std::fs::write(&path, bytes).expect("the file can be written");
            damaged_count += 1;
        }
    }
    assert_eq!(damaged_count, 1, "one segment has the record");
    for line in
        [format!("log dump {dir}"), format!("log verify {dir}"), format!("log repair {dir} --dry-run")]
    {
        runs.exits(10, &line);
    }
}

fn profiles(runs: &mut Runs, dir: &Path) {
    std::fs::create_dir(dir.join("mqctl")).expect("the scratch directory is writable");
    let profile = "current = 'one'\n[profiles.one]\nbrokers = ['mq1:9650']\nca = 'ca.crt'\ncert_dir = 'certs'\n\
                   user = 'ann'\npassword_file = 'password'\ntoken_file = 'token'\n";
    std::fs::write(dir.join("mqctl/profiles.toml"), profile).expect("the scratch directory is writable");
    runs.ok(&["profile list"]);
}
