//! Users, roles, rules and AMQP bindings, until the cluster refuses each.

use super::state::{GROUP, answer, channel, config_change, drain, fill_queue};
use super::watch::restart_when_full;
use crate::chaos::amqp_client::{declare, publish};
use crate::hostile::amqp::open;
use futures::future::join_all;
use futures::{StreamExt, stream};
use mq_amqp_wire::{Method, Properties};
use mq_proto::v1;
use mq_proto::v1::access_service_client::AccessServiceClient;
use mq_proto::v1::queue_service_client::QueueServiceClient;
use mq_tests::cluster::{Cluster, Port};
use mq_tests::secured::{mqctl, stdout};
use mq_tests::segments::replica_files;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use tonic::{Code, Request, Status};

/// `admin:a-long-password`.
const ADMINISTRATOR: &str = "Basic YWRtaW46YS1sb25nLXBhc3N3b3Jk";
const CONCURRENT_CALLS_COUNT: usize = 100;
const RULES_PER_CALL: usize = 500;
const CHANGES_PER_SNAPSHOT_MAX: u64 = 10_000;

fn as_administrator<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", ADMINISTRATOR.parse().expect("a header"));
    request
}

/// A name of the greatest length.
fn name(number: usize) -> String {
    format!("{number:x>249}")
}

/// Makes numbered calls until a limit refuses one. Returns how many have succeeded before that.
async fn until_refused<T>(concurrency: usize, call: impl AsyncFn(usize) -> Result<T, Status>) -> usize {
    let outcomes = stream::iter(0..).map(|number| call(number)).buffered(concurrency);
    let succeeded = outcomes.take_while(|outcome| {
        let refusal = outcome.as_ref().err();
        assert!(
            refusal.is_none_or(|it| it.code() == Code::InvalidArgument && it.message().contains("at most")),
            "{refusal:?}"
        );
        std::future::ready(refusal.is_none())
    });
    succeeded.count().await
}

fn routing_key(connection: usize, number: usize) -> String {
    format!("{connection}.{number}.europe-west.online-shop.orders.payment-confirmed")
}

/// Binds a queue until the topology is full. Returns how many bindings each connection has made.
async fn bind_until_refused(cluster: &Cluster) -> Vec<usize> {
    let bind_all = async |connection| {
        let mut client = open(cluster.hosts[0].address(Port::Amqp)).await;
        client.ok(&declare("bound", false, &[])).await;
        let mut count = 0;
        loop {
            let bind = Method::QueueBind {
                queue: "bound".to_owned(),
                exchange: "amq.topic".to_owned(),
                routing_key: routing_key(connection, count),
                no_wait: false,
                arguments: Default::default(),
            };
            match client.call(&bind).await {
                Method::QueueBindOk => count += 1,
                Method::ChannelClose { code: 406, .. } => return count,
                other => panic!("{other:?}"),
            }
        }
    };
    join_all((0..CONCURRENT_CALLS_COUNT).map(bind_all)).await
}

/// Publishes with the last key of each connection, which also makes the broker build its routing table.
async fn check_routing(cluster: &Cluster, bindings_counts: &[usize]) {
    let mut client = open(cluster.hosts[0].address(Port::Amqp)).await;
    client.ok(&Method::ConfirmSelect { no_wait: false }).await;
    for (connection, count) in bindings_counts.iter().enumerate() {
        let key = routing_key(connection, count - 1);
        client.send_message(&publish("amq.topic", &key, true), &Properties::default(), key.as_bytes());
        client.confirms(connection as u64, connection as u64 + 1).await;
        assert_eq!(client.get("bound", true).await.body, key);
    }
}

/// The snapshot files of the metadata, on each broker.
fn snapshots(cluster: &Cluster) -> Vec<BTreeSet<PathBuf>> {
    let is_of_metadata = |file: &PathBuf| {
        file.parent().and_then(Path::file_name).is_some_and(|dir| dir.to_string_lossy().starts_with("0-"))
    };
    let data_dirs = cluster.live_files("the brokers must survive a snapshot").into_iter();
    data_dirs.map(|dir| replica_files(&dir, "snap").filter(is_of_metadata).collect()).collect()
}

/// Changes the metadata until every broker has written a new snapshot of it.
async fn cause_a_snapshot(cluster: &Cluster) {
    let mut queues = QueueServiceClient::new(channel(cluster).await);
    let earlier = snapshots(cluster);
    for number in 0..CHANGES_PER_SNAPSHOT_MAX {
        let request = config_change("first", GROUP, &[("lock.ms", &(60_000 + number).to_string())]);
        queues.configure_queue(as_administrator(request)).await.expect("a changed config needs no room");
        if snapshots(cluster).iter().zip(&earlier).all(|(now, earlier)| !now.is_subset(earlier)) {
            return;
        }
    }
    panic!("a broker has taken no snapshot in {CHANGES_PER_SNAPSHOT_MAX} changes");
}

pub(super) async fn all_metadata(cluster: &mut Cluster) {
    let password_file = cluster.scratch_path("admin.password");
    fs::write(&password_file, "a-long-password").expect("the password is written");
    let create = "user create admin --role admin --auth-mode observe --new-password-file";
    stdout(&mqctl(&format!("{} {create} {}", cluster.local_option(0), password_file.display())));
    let stored_count = fill_queue(cluster, "first", &[], 8_000).await;
    let bindings_counts = bind_until_refused(cluster).await;
    check_routing(cluster, &bindings_counts).await;

    let access = AccessServiceClient::new(channel(cluster).await);
    let roles_count = until_refused(CONCURRENT_CALLS_COUNT, async |number| {
        let request = v1::CreateRoleRequest { name: name(number), validate_only: false };
        access.clone().create_role(as_administrator(request)).await
    })
    .await;
    let users_count = until_refused(CONCURRENT_CALLS_COUNT, async |number| {
        let roles = Vec::from_iter((0..4).map(|more| name((number + more) % roles_count)));
        let request = v1::CreateUserRequest { name: name(number), roles, ..Default::default() };
        access.clone().create_user(as_administrator(request)).await
    })
    .await;
    let rule = |number| v1::Rule {
        subject: name(number % users_count),
        operation: v1::Operation::Read.into(),
        resource: Some(v1::Resource {
            r#type: v1::ResourceType::Topic.into(),
            name: name(number),
            prefix: true,
        }),
        ..Default::default()
    };
    let calls_count = until_refused(1, async |call| {
        let rules = (call * RULES_PER_CALL..).take(RULES_PER_CALL).map(rule).collect();
        access.clone().add_rules(as_administrator(v1::AddRulesRequest { rules, validate_only: false })).await
    })
    .await;
    cause_a_snapshot(cluster).await;

    let (rules_count, bindings_count) = (calls_count * RULES_PER_CALL, bindings_counts.iter().sum::<usize>());
    let what = format!(
        "{users_count} users, {roles_count} roles, {rules_count} rules and {bindings_count} bindings"
    );
    restart_when_full(cluster, "partitions", &what);
    let mut access = AccessServiceClient::new(channel(cluster).await).max_decoding_message_size(usize::MAX);
    let described =
        answer(async || access.describe_access(as_administrator(v1::DescribeAccessRequest {})).await).await;
    let described = described.expect("a read needs no room");
    assert!(described.users.len() > users_count);
    assert_eq!(described.rules.iter().filter(|rule| !rule.built_in).count(), rules_count);
    check_routing(cluster, &bindings_counts).await;
    drain(cluster, "first", stored_count).await;
}
