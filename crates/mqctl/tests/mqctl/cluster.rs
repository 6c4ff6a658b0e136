//! `mqctl cluster`, `partition` and `healthcheck` against a fake cluster, which has the troubles that a single broker
//! cannot have.

use std::{collections::VecDeque, sync::Mutex};

use mq_proto::v1::{
    self,
    cluster_service_server::{ClusterService, ClusterServiceServer},
    queue_service_server::{QueueService, QueueServiceServer},
};
use serde_json::json;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

use crate::program::{Mqctl, json_of, outcome, rows, text};

/// Two brokers, of which the second is down, and a topic with a good, a lagging and a leaderless partition.
#[derive(Default)]
pub(crate) struct Cluster {
    /// The answers to health checks, in turn. Further checks fail.
    health: Mutex<VecDeque<v1::CheckHealthResponse>>,
    /// DescribeCluster is never answered.
    hangs: bool,
    /// The broker is not ready.
    catches_up: bool,
    /// The answers to CheckStop, in turn. Further checks say no.
    can_stop: Mutex<VecDeque<bool>>,
    /// Answers to CheckStop that come before those.
    stop_checks: Mutex<VecDeque<Result<v1::CheckStopResponse, Status>>>,
}

impl Cluster {
    /// A cluster whose health checks have one finding of each of these severities, or none.
    pub(crate) fn finding(severities: &[Option<v1::Severity>]) -> Cluster {
        let finding = |&severity: &v1::Severity| v1::HealthFinding {
            code: "LEADERLESS".to_owned(),
            subject: "t/2".to_owned(),
            message: "no leader".to_owned(),
            severity: severity.into(),
            since: None,
        };
        let health = severities.iter().map(|severity| v1::CheckHealthResponse {
            healthy: severity.is_none(),
            findings: severity.iter().map(finding).collect(),
        });
        Cluster { health: Mutex::new(health.collect()), ..Cluster::default() }
    }

    pub(crate) async fn start(self) -> Mqctl {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("loopback is there");
        let endpoint = listener.local_addr().expect("it is bound").to_string();
        let server = tonic::transport::Server::builder()
            .add_service(ClusterServiceServer::new(self))
            .add_service(QueueServiceServer::new(Queues));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        Mqctl { endpoint }
    }
}

fn description(ready: bool) -> v1::DescribeClusterResponse {
    let broker = |broker_id, state: v1::BrokerState| v1::Broker {
        broker_id,
        grpc_endpoint: format!("b{broker_id}:9650"),
        rack: "east".to_owned(),
        version: "1.2.3".to_owned(),
        state: state.into(),
        replica_count: 3,
        controller_voter: broker_id == 1,
        oldest_level: 1,
        newest_level: 2,
        ..Default::default()
    };
    let brokers = vec![broker(1, v1::BrokerState::Up), broker(2, v1::BrokerState::Down)];
    v1::DescribeClusterResponse {
        cluster_id: "c".to_owned(),
        metadata_revision: 7,
        controller_leader_id: 1,
        level: 1,
        ready,
        brokers,
        ..Default::default()
    }
}

fn partition(id: i32, leader_id: i32, second_is_in_sync: bool) -> v1::PartitionStatus {
    let replica = |broker_id, in_sync| v1::Replica {
        broker_id,
        voter: true,
        in_sync,
        keeps_up: in_sync,
        ..Default::default()
    };
    let replicas = vec![replica(1, true), replica(2, second_is_in_sync)];
    let [log_start_offset, high_watermark, size_bytes] = if leader_id > 0 { [2, 9, 100] } else { [-1; 3] };
    v1::PartitionStatus {
        topic_partition: Some(v1::TopicPartition {
            topic: "t".to_owned(),
            partition: id,
            ..Default::default()
        }),
        partition: Some(v1::Partition { id, leader_id, leader_epoch: 4, replicas }),
        log_start_offset,
        high_watermark,
        size_bytes,
        moving: (!second_is_in_sync).then(endless_move),
        under_replicated: !second_is_in_sync,
    }
}

fn endless_move() -> v1::PartitionMove {
    v1::PartitionMove {
        topic_partition: Some(v1::TopicPartition {
            topic: "t".to_owned(),
            partition: 1,
            ..Default::default()
        }),
        from_broker_ids: vec![1],
        to_broker_ids: vec![1, 2],
        bytes_total: 100,
        bytes_done: 25,
    }
}

fn stop_check(can_stop: bool) -> v1::CheckStopResponse {
    let quorum =
        |subject: &str| vec![v1::AffectedQuorum { subject: subject.to_owned(), reason: "why".to_owned() }];
    v1::CheckStopResponse {
        can_stop,
        blocking: if can_stop { Vec::new() } else { quorum("t/1") },
        blocking_count: if can_stop { 0 } else { 3 },
        leaderless_count: 0,
        without_redundancy: quorum("one/0"),
        without_redundancy_count: 1,
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl ClusterService for Cluster {
    async fn describe_cluster(
        &self,
        _: Request<v1::DescribeClusterRequest>,
    ) -> Answer<v1::DescribeClusterResponse> {
        if self.hangs {
            std::future::pending().await
        } else {
            Ok(Response::new(description(!self.catches_up)))
        }
    }

    async fn check_health(&self, _: Request<v1::CheckHealthRequest>) -> Answer<v1::CheckHealthResponse> {
        let next = self.health.lock().expect("no panic while it is held").pop_front();
        next.map(Response::new).ok_or_else(|| Status::internal("gone"))
    }

    async fn list_partitions(
        &self,
        _: Request<v1::ListPartitionsRequest>,
    ) -> Answer<v1::ListPartitionsResponse> {
        let partitions = vec![partition(0, 1, true), partition(1, 1, false), partition(2, 0, true)];
        Ok(Response::new(v1::ListPartitionsResponse { partitions, ..Default::default() }))
    }

    async fn check_stop(&self, _: Request<v1::CheckStopRequest>) -> Answer<v1::CheckStopResponse> {
        if let Some(answer) = self.stop_checks.lock().expect("no panic while it is held").pop_front() {
            return answer.map(Response::new);
        }
        let next = self.can_stop.lock().expect("no panic while it is held").pop_front();
        Ok(Response::new(stop_check(next.unwrap_or(false))))
    }

    async fn rebalance(&self, _: Request<v1::RebalanceRequest>) -> Answer<v1::RebalanceResponse> {
        Ok(Response::new(v1::RebalanceResponse { moves: vec![endless_move()] }))
    }

    async fn raise_level(&self, _: Request<v1::RaiseLevelRequest>) -> Answer<v1::RaiseLevelResponse> {
        Ok(Response::new(v1::RaiseLevelResponse { level: 2 }))
    }
}

/// Describes any queue, and fails to explain it.
struct Queues;

#[tonic::async_trait]
impl QueueService for Queues {
    async fn describe_queue(
        &self,
        _: Request<v1::DescribeQueueRequest>,
    ) -> Answer<v1::DescribeQueueResponse> {
        let queue = v1::Queue { topic: "t".to_owned(), group: "g".to_owned(), ..Default::default() };
        Ok(Response::new(v1::DescribeQueueResponse { queue: Some(queue), ..Default::default() }))
    }

    async fn explain_queue(&self, _: Request<v1::ExplainQueueRequest>) -> Answer<v1::ExplainQueueResponse> {
        Err(Status::internal("gone"))
    }
}

#[tokio::test]
async fn a_queue_that_cannot_be_explained_is_not_reported_as_healthy() {
    let mqctl = Cluster::default().start().await;
    let explained = mqctl.run("explain queue t g").await;
    assert!(!explained.status.success() && text(&explained.stderr).contains("gone"), "{explained:?}");
}

const FINDINGS: &str = "not healthy\nSEVERITY  SUBJECT  CODE        FOR  MESSAGE\nerror     t/2      LEADERLESS  -    no leader\n";

#[tokio::test]
async fn the_cluster_is_printed_with_its_brokers() {
    let mqctl = Cluster::default().start().await;
    assert_eq!(
        rows(&mqctl.ok("cluster info").await),
        [
            "cluster c",
            "controller broker 1",
            "level 1",
            "revision 7",
            "features none",
            "",
            "BROKER STATE ENDPOINT LEADS REPLICAS",
            "1 up b1:9650 2 3",
            "2 down b2:9650 0 3"
        ]
    );
    assert_eq!(
        rows(&mqctl.ok("cluster brokers -o wide").await),
        [
            "BROKER STATE ENDPOINT LEADS REPLICAS CONTROLLER LEVELS VERSION RACK",
            "1 up b1:9650 2 3 voter 1-2 1.2.3 east",
            "2 down b2:9650 0 3 learner 1-2 1.2.3 east"
        ]
    );
    assert_eq!(mqctl.json("cluster info").await["cluster_id"], "c");
}

#[tokio::test]
async fn partitions_are_chosen_by_what_is_wrong_with_them() {
    let mqctl = Cluster::default().start().await;
    let (good, lagging) = ("t 0 1 1,2 1,2 2 9 7 100 4 0,0", "t 1 1 1,2 1 2 9 7 100 4 0,0 1,2 25%");
    let leaderless = "t 2 none 1,2 1,2 - - - - 4 0,0";
    for (options, expected) in [
        ("", vec![good, lagging, leaderless]),
        ("--leaderless", vec![leaderless]),
        ("--moving", vec![lagging]),
        ("--under-replicated", vec![lagging]),
        ("--leaderless --under-replicated", vec![lagging, leaderless]),
    ] {
        assert_eq!(
            rows(&mqctl.ok(&format!("partition list -o wide {options}")).await)[1..],
            expected,
            "{options}"
        );
    }
}

#[tokio::test]
async fn an_unhealthy_cluster_has_its_findings_printed_and_exit_code_10() {
    let mqctl = Cluster::finding(&[None, Some(v1::Severity::Error)]).start().await;
    assert_eq!(outcome(&mqctl.run("cluster health").await), (0, "healthy\n", ""));
    assert_eq!(outcome(&mqctl.run("cluster health").await), (10, FINDINGS, ""));
}

#[tokio::test]
async fn a_watch_prints_changes_only_and_outlives_the_broker() {
    let mut watch = Cluster::finding(&[None, None]).start().await.start("cluster health -w");
    let printed = watch.printed_until("NO_ANSWER").await;
    assert_eq!(
        rows(&printed),
        ["healthy", "not healthy", "SEVERITY SUBJECT CODE FOR MESSAGE", "error cluster NO_ANSWER"]
    );
    watch.interrupt();
    assert_eq!(watch.finish().await.status.code(), Some(10));
}

#[tokio::test]
async fn a_command_that_waits_says_what_is_wrong_with_the_cluster() {
    let cluster = Cluster { hangs: true, ..Cluster::finding(&[Some(v1::Severity::Error); 3]) };
    cluster
        .start()
        .await
        .start("cluster info")
        .said_until("still waiting: health reports t/2: no leader\n")
        .await;
}

#[tokio::test]
async fn a_healthcheck_passes_although_another_broker_is_down() {
    let mqctl = Cluster::default().start().await;
    assert_eq!(mqctl.says("healthcheck --timeout 1m").await, format!("{} is ready", mqctl.endpoint));
    let ran = mqctl.run("healthcheck --timeout 1m -q -o json").await;
    assert_eq!(json_of(&ran), json!({ "ready": true, "answers": true, "endpoint": null, "error": null }));
    assert_eq!(text(&ran.stderr), "");
}

#[tokio::test]
async fn a_broker_that_hangs_is_given_up_after_the_time_asked_for() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("loopback is there");
    let mqctl = Mqctl { endpoint: silent.local_addr().expect("it is bound").to_string() };
    let said = mqctl.fails(10, "healthcheck --timeout 50ms").await;
    assert_eq!(said, format!("mqctl: no answer from {} within 0.05 s", mqctl.endpoint));
    let ran = mqctl.run("cluster info -X connect.timeout.ms=60000 -X request.timeout.ms=50 -o json").await;
    assert_eq!(json_of(&ran)["reason"], "TIMED_OUT", "{ran:?}");
    assert!(text(&ran.stderr).contains("within 0.05 s"), "{ran:?}");
}

#[tokio::test]
async fn a_healthcheck_fails_while_the_broker_catches_up() {
    let mqctl = Cluster { catches_up: true, ..Cluster::default() }.start().await;
    let expected = format!(
        "mqctl: {} answers, but is catching up, stopping, cut off, hung or unable to authenticate clients",
        mqctl.endpoint
    );
    assert_eq!(mqctl.fails(10, "healthcheck --timeout 1m").await, expected);
}

#[tokio::test]
async fn a_change_shows_its_progress_and_is_left_running_after_the_timeout() {
    let mqctl = Cluster::default().start().await;
    mqctl.start("cluster rebalance").said_until("1 of 1 partition left, 75 B to copy\n").await;
    let said = mqctl.fails(1, "cluster rebalance --timeout 50ms -q").await;
    assert!(
        said.starts_with("mqctl: not done after 50ms: ") && said.contains("the change continues"),
        "{said}"
    );
    let planned = json!({
        "topic": "t", "partition": 1, "from_broker_ids": [1], "to_broker_ids": [1, 2],
        "bytes_total": 100, "bytes_done": 25,
    });
    let expected = json!({ "dry_run": false, "complete": false, "moves": [planned] });
    assert_eq!(mqctl.json("cluster rebalance --no-wait").await, expected);
}

#[tokio::test]
async fn the_level_is_raised_only_after_a_confirmation() {
    let mqctl = Cluster::default().start().await;
    assert_eq!(mqctl.says("cluster raise-level --dry-run").await, "would raise the level from 1 to 2");
    assert!(mqctl.fails(2, "cluster raise-level").await.contains("add --yes"));
    let expected = json!({ "dry_run": false, "previous_level": 1, "level": 2 });
    assert_eq!(mqctl.json("cluster raise-level --yes").await, expected);
}

#[tokio::test]
async fn can_stop_answers_by_its_exit_code_and_waits_for_a_yes() {
    let can_stop = Mutex::new([false, false, true].into());
    let mqctl = Cluster { can_stop, ..Cluster::default() }.start().await;
    let no = "broker 1 cannot stop: 3 quorums may have no majority in sync without it\n\
              QUORUM  REASON\nt/1     why\nand 2 more\n";
    assert_eq!(outcome(&mqctl.run("-q cluster can-stop 1").await), (10, no, ""));

    let waited = mqctl.run("cluster can-stop 1 --wait 1h").await;
    let (code, printed, said) = outcome(&waited);
    let yes =
        "broker 1 can stop, but 1 quorum without redundancy will stop with it\nQUORUM  REASON\none/0   why\n";
    assert_eq!((code, printed), (0, yes));
    assert!(said.contains("waiting for 3 quorums; t/1: why"), "{said}");

    assert_eq!(outcome(&mqctl.run("-q cluster can-stop 1 --wait 10ms").await), (10, no, ""));

    let began = std::time::Instant::now();
    assert_eq!(outcome(&mqctl.run("-q cluster can-stop 1 --delay 500ms").await), (10, no, ""));
    assert!(began.elapsed().as_millis() >= 500);
}

#[tokio::test]
async fn can_stop_holds_only_for_a_working_quorum_and_a_name_that_resolves() {
    let blocked = |leaderless_count| v1::CheckStopResponse { leaderless_count, ..stop_check(false) };
    // Three quorums block the stop. A name with an empty label fails without a query.
    for (host, answer, code) in [
        ("localhost", blocked(0), 0),
        ("gone..invalid", blocked(0), 10),
        ("localhost", blocked(2), 0),
        ("localhost", blocked(3), 10),
    ] {
        let answers = [answer.clone(), answer.clone(), answer.clone(), stop_check(true)];
        let mqctl = Cluster { stop_checks: Mutex::new(answers.map(Ok).into()), ..Cluster::default() };
        let line = format!("cluster can-stop 1 --wait 10ms --hold-while-resolves {host}");
        assert_eq!(outcome(&mqctl.start().await.run(&line).await).0, code, "{host}: {answer:?}");
    }

    for (flag, code) in [("", 1), (" --hold-while-resolves localhost", 0)] {
        let stop_checks = Mutex::new([Err(Status::internal("failed")), Ok(stop_check(true))].into());
        let mqctl = Cluster { stop_checks, ..Cluster::default() }.start().await;
        assert_eq!(outcome(&mqctl.run(&format!("cluster can-stop 1 --wait 1h{flag}")).await).0, code);
    }
}
