//! What one more topic, queue, binding, group or rule costs when there are few, and when there are a hundred times as many.

use super::groups::commit;
use crate::TOPIC;
use anyhow::Result;
use mq_benches::amqp_client::{Client, table};
use mq_benches::bench::Run;
use mq_benches::client::connect;
use mq_benches::cluster::{Cluster, retry, wait};
use mq_benches::report::{Entry, Row, Target};
use mq_proto::v1;
use mq_proto::v1::group_service_client::GroupServiceClient;
use std::ops::Range;
use std::time::{Duration, Instant};

/// How many are timed at each size.
const TIMED_COUNT: usize = 200;
/// How many clients make those in between, so that they share syncs.
const CLIENTS_COUNT: usize = 32;
const USERS_COUNT: usize = 100;
const PASSWORD: &str = "only for this benchmark";
/// New partitions sleep after this time.
const SETTLING_TIME: Duration = Duration::from_secs(2);

pub(super) fn topics(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let cluster = &*cluster;
    compare(run, entry, || Ok(|number| cluster.create_topic(&format!("topic-{number}"), 1)))
}

pub(super) fn queues(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let address = cluster.brokers[0].restart_with_amqp()?;
    compare(run, entry, || {
        let mut client = Client::connect(address)?;
        Ok(move |number| client.declare_queue(&format!("queue-{number}"), &table([])))
    })
}

pub(super) fn bindings(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let address = cluster.brokers[0].restart_with_amqp()?;
    Client::connect(address)?.declare_queue("bound", &table([]))?;
    compare(run, entry, || {
        let mut client = Client::connect(address)?;
        Ok(move |number| client.bind("bound", "amq.topic", &format!("orders.{number}"), &table([])))
    })
}

pub(super) fn groups(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    cluster.create_topic(TOPIC, 1)?;
    let (runtime, address) = (&cluster.runtime, cluster.brokers[0].grpc);
    compare(run, entry, || {
        let mut client = GroupServiceClient::new(runtime.block_on(connect(address))?);
        Ok(move |number| {
            runtime.block_on(client.commit_offsets(commit(&format!("group-{number}"), 1, 0)))?;
            Ok(())
        })
    })
}

/// The rules are spread over [`USERS_COUNT`] users.
pub(super) fn rules(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let name = |number| format!("user-{}", number % USERS_COUNT);
    let (password_file, broker) = (cluster.dir.path().join("admin.password"), &mut cluster.brokers[0]);
    std::fs::write(&password_file, PASSWORD)?;
    broker.set_variable("MQ__SECURITY__ADMIN_PASSWORD_FILE", &password_file);
    broker.set_variable("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true");
    broker.kill()?;
    broker.start_again()?;
    let (runtime, credentials) =
        (&cluster.runtime, Some(mq_client::Credentials::password("admin", PASSWORD)));
    let options = mq_client::Options { credentials, ..Default::default() };
    let client = retry(|| {
        Ok(runtime.block_on(mq_client::Client::connect([broker.grpc.to_string()], options.clone()))?)
    })?;
    for number in 0..USERS_COUNT {
        let user = v1::CreateUserRequest { name: name(number), ..Default::default() };
        retry(|| Ok(runtime.block_on(client.create_user(user.clone()))?))?;
    }
    let add = |number: usize| {
        let topic =
            v1::Resource { r#type: v1::ResourceType::Topic.into(), name: number.to_string(), prefix: false };
        let (subject, operation) = (name(number), v1::Operation::Read.into());
        let rules = vec![v1::Rule { subject, operation, resource: Some(topic), ..Default::default() }];
        Ok(runtime.block_on(client.add_rules(v1::AddRulesRequest { rules, ..Default::default() }))?)
    };
    compare(run, entry, || Ok(add))
}

/// `connect` returns a client, which makes the one with a given number.
fn compare<Make: FnMut(usize) -> Result<()>>(
    run: &Run,
    entry: &mut Entry,
    connect: impl Fn() -> Result<Make> + Sync,
) -> Result<()> {
    let (few, many) = (200, if run.arguments.quick { 500 } else { 20_000 - TIMED_COUNT });
    let time_after = |untimed: Range<usize>| -> Result<Vec<f64>> {
        let fill = |client| untimed.clone().skip(client).step_by(CLIENTS_COUNT).try_for_each(connect()?);
        std::thread::scope(|scope| {
            let clients = Vec::from_iter((0..CLIENTS_COUNT).map(|client| scope.spawn(move || fill(client))));
            clients.into_iter().try_for_each(|client| client.join().expect("no client panics"))
        })?;
        wait(SETTLING_TIME);
        let mut make = connect()?;
        let timed = |number| {
            let began = Instant::now();
            make(number).map(|()| began.elapsed().as_secs_f64() * 1e6)
        };
        (untimed.end..untimed.end + TIMED_COUNT).map(timed).collect()
    };
    let (few_us, many_us) = (time_after(0..few)?, time_after(few + TIMED_COUNT..many)?);
    let after_few = Row::new(format!("after {few}"), "µs", few_us).with_ratio_to(&many_us);
    entry.rows = vec![
        Row::new(format!("after {many}"), "µs", many_us),
        after_few.with_target(Target::RatioAtMost(1.5)),
    ];
    Ok(())
}
