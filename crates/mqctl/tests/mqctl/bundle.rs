//! `mqctl debug bundle` against real brokers.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use base64::prelude::{BASE64_STANDARD, Engine};
use mq_broker::{
    BrokerSession,
    access::{Change, CreateUser, Mode},
};
use mq_client::{
    Client, QueueOptions,
    v1::{Ack, AckAction},
};
use mq_exchanges::{Destination, QueueDeclaration, Value as Argument, VirtualHost};
use mq_testkit::within;
use serde_json::{Value, json};

use crate::{
    broker::{scratch, serve, start},
    program::Mqctl,
};

/// Is in every secret, and in every part of every record.
const PLANTED: &str = "PLANTED";

/// Writes a bundle, which must have nothing planted in it.
async fn bundle(mqctl: &Mqctl, file: &Path, arguments: &str) -> Value {
    mqctl.ok(&format!("debug bundle --file {} --timeout 3m {arguments}", file.display())).await;
    read(file)
}

fn read(file: &Path) -> Value {
    let text = fs::read_to_string(file).expect("it was written");
    let login = BASE64_STANDARD.encode(format!("root:{PLANTED}-password"));
    assert!(!text.contains(PLANTED) && !text.contains(&login), "{text}");
    serde_json::from_str(&text).expect("it is JSON")
}

fn parts_with_problems(bundle: &Value) -> Vec<&str> {
    let problems = bundle["problems"].as_array().expect("a list");
    let mut parts = Vec::from_iter(problems.iter().map(|problem| problem["part"].as_str().expect("a name")));
    parts.dedup();
    parts
}

async fn create_root(administrator: &BrokerSession) {
    let password = administrator.access().password_keys(format!("{PLANTED}-password")).await.ok();
    let (name, roles) = ("root".to_owned(), vec!["admin".to_owned()]);
    let initial_mode = Some(Mode::Observe.into());
    let create = CreateUser { name, password, roles, initial_mode, ..CreateUser::default() };
    administrator.access().change(Change::CreateUser(create.into()), false).await.expect("it is valid");
}

/// Leaves a group with an offset, and a queue with one dead letter and one record that is ready.
async fn plant_records(mqctl: &Mqctl) {
    mqctl.ok("topic create t -p 1 --config retention.ms=86400000").await;
    mqctl
        .ok(&format!("produce t -k {PLANTED}-key -H {PLANTED}=header-{PLANTED} {PLANTED}-1 {PLANTED}-2"))
        .await;
    mqctl.ok("group seek g -t t --to 1").await;
    let client = Client::connect([&mqctl.endpoint], Default::default()).await.expect("it listens");
    let options = QueueOptions { records_max: 1, ..Default::default() };
    let mut worker = client.queue_consumer("q", ["t"], options).await.expect("it starts");
    let lock_tokens = vec![within(worker.next()).await.expect("a record").deliveries.remove(0).lock_token];
    let (action, reason) = (AckAction::Reject.into(), format!("cannot parse {PLANTED}-1"));
    worker.acknowledge(Ack { lock_tokens, action, reason, ..Default::default() });
    within(worker.close()).await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_has_the_whole_cluster_and_no_secret_or_record() {
    let files = scratch();
    let mut broker = start().await.with_exchanges();
    let host = VirtualHost::open(broker.exchanges(), &broker.local(), "/");
    host.declare_queue("inbox", Some(QueueDeclaration::default())).await.expect("it is valid");
    let arguments = [("api-token", Argument::from(PLANTED))].into_iter().collect();
    host.set_binding("amq.match", Destination::Queue("inbox"), "", &arguments, true)
        .await
        .expect("both exist");
    let administrator = broker.local();
    let mqctl = serve(&mut broker).await;
    plant_records(&mqctl).await;
    let file = |name: &str| files.path().join(name);
    let [password, token] = ["password", "token"].map(|name| {
        fs::write(file(name), format!("{PLANTED}-{name}")).expect("the scratch directory is writable");
        file(name).display().to_string()
    });
    assert_eq!(bundle(&mqctl, &file("open"), "").await["problems"], json!([]));
    create_root(&administrator).await;
    let root = format!("--user root --password-file {password}");
    mqctl.ok(&format!("{root} user create ann --new-password-file {password}")).await;
    bundle(&mqctl, &file("with-token"), &format!("--token-file {token}")).await;
    mqctl.ok(&format!("{root} auth enforce")).await;

    let whole = bundle(&mqctl, &file("whole"), &root).await;
    assert_eq!(whole["problems"], json!([]));
    let parts = &whole["parts"];
    for (pointer, expected) in [
        ("/access/users/1/name", json!("root")),
        ("/cluster/brokers/0/broker_id", json!(1)),
        ("/connections/0/protocol", json!("grpc")),
        ("/disks/0/broker_id", json!(1)),
        ("/groups/0/partitions/0/committed_offset", json!(1)),
        ("/health/healthy", json!(true)),
        ("/login/user", json!("root")),
        ("/queues/1/dead_count", json!(1)),
        ("/topics/1/effective_configs/retention.ms", json!("86400000")),
    ] {
        assert_eq!(parts.pointer(pointer), Some(&expected), "{pointer} of {parts:#}");
    }
    assert!(parts["exchanges"].to_string().contains("api-token"), "{parts:#}");
    assert_eq!(fs::metadata(file("whole")).expect("it exists").permissions().mode() & 0o077, 0);
    let again = format!("{root} debug bundle --file {}", file("whole").display());
    assert!(mqctl.fails(1, &again).await.contains("exists"));

    let denied = bundle(&mqctl, &file("denied"), &format!("--user ann --password-file {password}")).await;
    assert_eq!(parts_with_problems(&denied), ["access", "connections", "disks", "health"]);
    assert_eq!(
        (&denied["parts"]["access"], &denied["parts"]["login"]["user"]),
        (&Value::Null, &json!("ann"))
    );
    mqctl.fails(1, &format!("debug bundle --file {} --token-file {token}", file("refused").display())).await;
    assert_eq!(parts_with_problems(&read(&file("refused"))).len(), parts.as_object().expect("parts").len());
    broker.stop_and_drain().await;
}
