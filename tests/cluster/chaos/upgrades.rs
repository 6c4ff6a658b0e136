//! Upgrades and levels, with a released build of `mqd` and with one that supports one more level than the present one.

use super::history::PARTITIONS;
use super::processes::{restart_all, stop};
use super::run::{BURST, Run};
use super::workload::TOPIC;
use mq_client::{Client, ClientError};
use mq_proto::v1;
use mq_proto::v1::cluster_service_client::ClusterServiceClient;
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::{Mqd, command_of, free_address, other_mqd, program, scratch};
use mq_tests::secured::mqctl;
use mq_types::{Level, Levels, QuorumId};
use mq_wait::require;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The newest levels that the present build and the next one support.
const PRESENT: i32 = Levels::SUPPORTED.newest.0 as i32;
const NEXT: i32 = PRESENT + 1;
const PREVIOUS: i32 = Level::OLDEST_SERVED.0 as i32;
/// What the build with the next level logs when it has used its new message, command and format.
const NEXT_LEVEL_USED: &str = "the next level is in use";
const RAISE_COMMAND: &str = "`mqctl cluster raise-level`";

#[test]
#[ignore = "needs the released build of mqd: cargo xtask upgrade"]
fn the_released_build_is_upgraded_rolled_back_and_upgraded_for_good() {
    upgrade_released_build(
        "restarts between the released and the present build",
        scratch().path(),
        restart_all,
    );
}

#[test]
#[ignore = "needs the released build of mqd: cargo xtask upgrade"]
fn the_released_build_and_the_present_one_recover_from_each_others_kills() {
    let dir = scratch();
    upgrade_released_build(
        "kills between the released and the present build",
        dir.path(),
        kill_and_restart_all,
    );
}

#[test]
#[ignore = "needs the released build of mqd: cargo xtask upgrade"]
fn the_released_build_is_upgraded_and_rolled_back_although_its_level_was_never_raised() {
    let Some(released) = other_mqd("MQ_OLD_BIN_DIR") else { return };
    let dir = mq_tests::fixture::unpack("format-2/three.tar.gz");
    let mut cluster = cluster_of(dir.path(), &released);
    // The fixture enforces logins, which neither the load nor the check of readiness has.
    (0..BROKERS).for_each(|broker| cluster.start(broker));
    cluster.wait_for(|cluster| {
        let opened = mqctl(&format!("{} auth open", cluster.local_option(0)));
        require(opened.status.success(), String::from_utf8_lossy(&opened.stderr))
    });
    cluster.wait_until_ready();
    cluster.stop_all();
    drop(cluster);

    upgrade_released_build("restarts of a cluster that began at the first level", dir.path(), restart_all);
}

/// Upgrades, rolls back, upgrades again and raises the level. `restart` restarts all brokers for each of these steps.
fn upgrade_released_build(name: &'static str, dir: &Path, restart: fn(&mut Run)) {
    let Some(released) = other_mqd("MQ_OLD_BIN_DIR") else { return };
    let present = program("mqd");
    let Some(released_level) = level_for_rolling_upgrades(&released) else { return };
    let mut run = Run::start(name, cluster_of(dir, &released));
    run.first_quorum = logged_first_quorum(&run.cluster);
    let level = run.runtime.block_on(level_of(&run.client)).max(PREVIOUS);
    for (mqd, newest) in [(&present, PRESENT), (&released, released_level), (&present, PRESENT)] {
        run.cluster.set_program(mqd);
        restart(&mut run);
        wait_for_levels(&mut run, level, newest);
        wait_for_version_of(&mut run, mqd);
    }
    assert_eq!(raise(&run, 0).expect("all brokers answer"), PRESENT);
    wait_for_levels(&mut run, PRESENT, PRESENT);
    restart(&mut run);
    run.finish();
}

fn logged_first_quorum(cluster: &Cluster) -> QuorumId {
    let log = cluster.log(0);
    let (_, rest) =
        log.split_once(&format!("partition=\"{TOPIC}/0\" quorum=")).expect("the replica is logged");
    QuorumId(rest.split(' ').next().and_then(|number| number.parse().ok()).expect("a quorum is a number"))
}

/// The newest level of a build; `None`: the build is too old to serve together with the present one.
pub(super) fn level_for_rolling_upgrades(mqd: &Path) -> Option<i32> {
    let level = version_of(mqd).split('.').nth(1).and_then(|level| level.parse().ok());
    level.filter(|level| *level >= PREVIOUS)
}

fn version_of(mqd: &Path) -> String {
    let printed = Command::new(mqd).arg("--version").output().expect("mqd starts").stdout;
    let printed = String::from_utf8_lossy(&printed);
    printed.split_whitespace().nth(1).expect("the version follows the name").to_owned()
}

/// Kills one broker after the other. Each leaves a journal for the next process to replay.
fn kill_and_restart_all(run: &mut Run) {
    let workload = run.workload.clone();
    for broker in 0..BROKERS {
        run.wait_for(|cluster| {
            workload.burst(BURST);
            let data_dirs = cluster.live_files("a journal exists only while it is used");
            require(has_journal(&data_dirs[broker]), "the load does not use the journal")
        });
        run.before_fault();
        run.cluster.kill(broker);
        assert!(has_journal(run.cluster.data_dir(broker)));

        run.wait_for_acks(0..PARTITIONS);
        run.cluster.start(broker);
        run.recover();
    }
}

fn has_journal(data_dir: &Path) -> bool {
    let list =
        |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files = list(data_dir.join("state")).flat_map(list);
    files.any(|file| file.extension().is_some_and(|extension| extension == "journal"))
}

#[test]
#[ignore = "needs a build of mqd with the next level: cargo xtask upgrade"]
fn an_upgrade_can_be_rolled_back_until_the_level_is_raised() {
    let Some(next) = other_mqd("MQ_NEXT_BIN_DIR") else { return };
    let (dir, present) = (scratch(), program("mqd"));
    let mut run = Run::start("upgrades and rollbacks", Cluster::new(dir.path()));
    change_to(&mut run, &next);
    wait_for_levels(&mut run, PRESENT, NEXT);
    change_to(&mut run, &present);
    wait_for_levels(&mut run, PRESENT, PRESENT);
    let refusal = raise(&run, NEXT).expect_err("no broker supports the next level").to_string();
    assert!(refusal.contains(&format!("level {NEXT}")), "{refusal}");
    change_to(&mut run, &next);
    wait_for_levels(&mut run, PRESENT, NEXT);
    let users = |cluster: &Cluster| {
        (0..BROKERS).filter(|broker| cluster.log(*broker).contains(NEXT_LEVEL_USED)).count()
    };
    assert_eq!(users(&run.cluster), 0);
    run.runtime.block_on(assert_feature_waits(&run.client));
    assert_eq!(raise(&run, NEXT).expect("all brokers support the next level"), NEXT);
    wait_for_levels(&mut run, NEXT, NEXT);
    run.runtime.block_on(use_feature(&run.client)).expect("the level is raised");
    run.wait_for(|cluster| require(users(cluster) == BROKERS, "a broker does not use the level"));
    run.recover();

    stop(&mut run, 0);
    let logged_bytes = run.cluster.log(0).len();
    run.cluster.hosts[0].program = present;
    run.cluster.start(0);
    assert_eq!(run.cluster.wait_for_end(0).code(), Some(1));
    let refusal = run.cluster.log(0).split_off(logged_bytes);
    assert!(refusal.contains(&format!("level {NEXT}")), "{refusal}");

    // The refused build has damaged nothing, and all brokers can read what they wrote at the new level.
    run.cluster.hosts[0].program = next;
    run.cluster.start(0);
    run.recover();
    restart_all(&mut run);
    wait_for_levels(&mut run, NEXT, NEXT);
    run.finish();
}

#[tokio::test]
#[ignore = "needs a build of mqd with the next level: cargo xtask upgrade"]
async fn a_new_cluster_has_the_newest_level_that_all_its_seeds_support() {
    let Some(next) = other_mqd("MQ_NEXT_BIN_DIR") else { return };
    for (last_mqd, level) in [(next.clone(), NEXT), (program("mqd"), PRESENT)] {
        let dir = scratch();
        let mut cluster = cluster_of(dir.path(), &next);
        cluster.hosts[BROKERS - 1].program = last_mqd;
        cluster.start_all();
        for host in &cluster.hosts {
            assert_eq!(level_of(&connect(host.grpc).await).await, level);
        }
    }
}

#[tokio::test]
#[ignore = "needs a build of mqd with the next level: cargo xtask upgrade"]
async fn a_single_broker_has_the_newest_level_unless_its_data_is_older() {
    let Some(next) = other_mqd("MQ_NEXT_BIN_DIR") else { return };
    let dir = scratch();
    let start = async |mqd: &Path, name: &str| {
        let (data_dir, grpc, admin) = (dir.path().join(name), free_address(), free_address());
        let process = Mqd::start_by(command_of(mqd, &data_dir, grpc, admin), &data_dir, grpc, admin);
        (process, connect(grpc).await)
    };
    let (_new, client) = start(&next, "new").await;
    assert_eq!(level_of(&client).await, NEXT);
    use_feature(&client).await.expect("a new broker has all features");

    for mqd in [&program("mqd"), &next, &program("mqd")] {
        let (_old, client) = start(mqd, "old").await;
        assert_eq!(level_of(&client).await, PRESENT);
    }
    let (_old, client) = start(&next, "old").await;
    assert_feature_waits(&client).await;
    assert_eq!(client.raise_level(v1::RaiseLevelRequest::default()).await.expect("it is supported"), NEXT);
    use_feature(&client).await.expect("the level is raised");
}

async fn connect(address: SocketAddr) -> Client {
    Client::connect([address.to_string()], mq_client::Options::default()).await.expect("the broker serves")
}

async fn level_of(client: &Client) -> i32 {
    client.describe_cluster(&[]).await.expect("the broker answers").level
}

/// Asks for what the next level adds for clients, and changes nothing.
async fn use_feature(client: &Client) -> Result<v1::Topic, ClientError> {
    let topic = "next-level".to_owned();
    client.create_topic(v1::CreateTopicRequest { topic, validate_only: true, ..Default::default() }).await
}

/// Both the refusal and the cluster's health name the command that ends the wait.
async fn assert_feature_waits(client: &Client) {
    let refusal = use_feature(client).await.expect_err("the level is not raised");
    assert_eq!(refusal.failure().and_then(|failure| failure.metadata("field")), Some("level"), "{refusal}");
    let message = refusal.to_string();
    assert!(message.contains(&format!("needs level {NEXT}")) && message.contains(RAISE_COMMAND), "{message}");
    let findings = client.check_health().await.expect("the broker answers").findings;
    let finding = findings.iter().find(|finding| finding.code == "LEVEL_CAN_BE_RAISED");
    assert!(finding.is_some_and(|finding| finding.message.contains(RAISE_COMMAND)), "{findings:?}");
}

fn cluster_of(dir: &Path, mqd: &Path) -> Cluster {
    let mut cluster = Cluster::new(dir);
    cluster.set_program(mqd);
    cluster
}

/// Restarts one broker after the other with this build.
fn change_to(run: &mut Run, mqd: &Path) {
    run.cluster.set_program(mqd);
    restart_all(run);
}

/// Level 0 is the newest that all brokers support.
fn raise(run: &Run, level: i32) -> Result<i32, ClientError> {
    run.runtime.block_on(run.client.raise_level(v1::RaiseLevelRequest { level, ..Default::default() }))
}

/// Waits until each broker says that the cluster has this level, and that all brokers support `newest` at most.
fn wait_for_levels(run: &mut Run, level: i32, newest: i32) {
    let runtime = run.runtime.clone();
    for mut broker in run.workload.channels.clone().map(ClusterServiceClient::new) {
        run.wait_for(|_| {
            let described = runtime.block_on(broker.describe_cluster(v1::DescribeClusterRequest::default()));
            let cluster = described.map_err(|status| status.to_string())?.into_inner();
            let supported: Vec<_> = cluster.brokers.iter().map(|broker| broker.newest_level).collect();
            require(cluster.level == level && supported == [newest; BROKERS], format!("{cluster:?}"))
        });
    }
}

/// Waits until all brokers report the version of this build. Two releases may have the same level.
fn wait_for_version_of(run: &mut Run, mqd: &Path) {
    let version = version_of(mqd);

    let runtime = run.runtime.clone();
    let client = run.client.clone();
    run.wait_for(|_| {
        let cluster = runtime.block_on(client.describe_cluster(&[])).map_err(|error| error.to_string())?;
        let versions = Vec::from_iter(cluster.brokers.iter().map(|broker| broker.version.as_str()));
        require(
            versions == [version.as_str(); BROKERS],
            format!("the versions are {versions:?}, not {version}"),
        )
    });
}
