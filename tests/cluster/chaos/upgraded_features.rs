//! What level 16 adds for clients is refused in every state of a rolling upgrade, and works once the level is raised.

use super::upgrades::level_for_rolling_upgrades;
use mq_proto::v1;
use mq_proto::v1::queue_service_client::QueueServiceClient;
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::{other_mqd, program, scratch};
use mq_tests::secured::{mqctl, stderr};
use mq_types::Level;
use mq_wait::require;
use std::process::Output;
use tokio::runtime::Runtime;

/// The commands of `mqctl` that need level 16. Each may be repeated.
const NEW_COMMANDS: [&str; 8] = [
    "job enqueue work payload --id first",
    "schedule set each-second ticks tick --every 1s",
    "queue alter work workers --set paused=true",
    "queue alter work workers --set rate.max=100/s",
    "queue alter work workers --set key.rate.max=100/s",
    "queue alter work workers --set keep.unsettled=false --yes",
    "queue alter work workers --set outcome.ttl.ms=3600000",
    "topic alter work --set idempotency.window.ms=600000",
];

fn run_at(cluster: &Cluster, broker: usize, line: &str) -> Output {
    mqctl(&format!("{} {line}", cluster.local_option(broker)))
}

/// Repeats a command while leaders change, and returns its output.
#[track_caller]
fn succeed_at(cluster: &mut Cluster, broker: usize, line: &str) -> String {
    cluster.wait_for(|cluster| {
        let ran = run_at(cluster, broker, line);
        require(ran.status.success(), format!("{line}: {}", String::from_utf8_lossy(&ran.stderr)))?;
        Ok(String::from_utf8_lossy(&ran.stdout).into_owned())
    })
}

/// Each broker must refuse each command. The released build cannot name the level, neither as the broker that is called nor
/// as the controller's leader, so that reason is required only when all brokers are upgraded.
fn assert_all_refuse(cluster: &mut Cluster, are_all_upgraded: bool) {
    // A cluster that cannot change its metadata yet would refuse the commands for that reason.
    succeed_at(cluster, 0, "queue alter work workers --set attempts.max=7");

    for broker in 0..BROKERS {
        for line in NEW_COMMANDS {
            cluster.wait_for(|cluster| {
                let ran = run_at(cluster, broker, line);
                assert!(!ran.status.success(), "broker {} has accepted `{line}`", broker + 1);
                let refusal = stderr(&ran);
                require(!are_all_upgraded || refusal.contains("needs level 16"), format!("{line}: {refusal}"))
            });
        }
    }
}

fn restart(cluster: &mut Cluster, broker: usize) {
    cluster.stop(broker);
    cluster.start_all();
}

/// Asks the queue for records, and returns how many it has locked.
fn pulled_count(cluster: &mut Cluster) -> usize {
    let runtime = Runtime::new().expect("a runtime starts");
    let connecting = QueueServiceClient::connect(format!("http://{}", cluster.hosts[0].grpc));
    let mut queues = runtime.block_on(connecting).expect("the broker is ready");
    let request = v1::PullRequest {
        group: "workers".to_owned(),
        topics: vec!["work".to_owned()],
        ..Default::default()
    };

    let pulled =
        cluster.wait_for(|_| runtime.block_on(queues.pull(request.clone())).map_err(|it| it.to_string()));
    pulled.into_inner().locked.iter().map(|locked| locked.deliveries.len()).sum()
}

/// Expects that [`NEW_COMMANDS`] have been accepted.
fn assert_features_work(cluster: &mut Cluster) {
    assert_eq!(succeed_at(cluster, 0, "consume work -o start:end"), "payload\n");
    assert!(succeed_at(cluster, 1, "job status work first").contains("waiting"));
    assert_eq!(pulled_count(cluster), 0, "the queue is paused");

    succeed_at(cluster, 0, "queue resume work workers");
    mq_wait::wait_for(|| require(pulled_count(cluster) == 1, "the job is not delivered"));
    assert!(succeed_at(cluster, 2, "job status work first").contains("running"));

    let ticks = |cluster: &Cluster| run_at(cluster, 0, "consume ticks -o start:end").stdout.len();
    let earlier_bytes =
        cluster.wait_for(|cluster| Some(ticks(cluster)).filter(|it| *it > 0).ok_or("no tick".into()));
    cluster.wait_for(|cluster| require(ticks(cluster) > earlier_bytes, "the schedule does not continue"));
}

#[test]
#[ignore = "needs the released build of mqd: cargo xtask upgrade"]
fn jobs_schedules_and_flow_control_wait_until_the_released_build_is_upgraded_for_good() {
    let Some(released) = other_mqd("MQ_OLD_BIN_DIR") else { return };
    let Some(level) = level_for_rolling_upgrades(&released) else { return };
    if level >= Level::SIXTEENTH.0.cast_signed() {
        return; // `MQ_OLD_BIN_DIR` names a build that has these features
    }
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    cluster.set_program(&released);
    cluster.start_all();

    cluster.set_program(&program("mqd"));
    restart(&mut cluster, 0);
    for topic in ["work", "ticks"] {
        succeed_at(&mut cluster, 0, &format!("topic create {topic} -p 1 --if-not-exists"));
    }
    assert_all_refuse(&mut cluster, false);
    for broker in 1..BROKERS {
        restart(&mut cluster, broker);
        assert_all_refuse(&mut cluster, broker == BROKERS - 1);
    }

    // The refusals have stored nothing that would prevent a rollback.
    for mqd in [released, program("mqd")] {
        cluster.set_program(&mqd);
        restart(&mut cluster, 0);
        assert_eq!(succeed_at(&mut cluster, 1, "consume work -o start:end"), "");
    }

    succeed_at(&mut cluster, 0, "cluster raise-level --yes");
    for broker in 0..BROKERS {
        for line in NEW_COMMANDS {
            succeed_at(&mut cluster, broker, line);
        }
    }
    cluster.kill_all();
    cluster.start_all();
    assert_features_work(&mut cluster);
}
