//! Every call says in its `.proto` file what it needs, and needs exactly that. A new call fails these tests until it
//! has such a line, and a request here.

use crate::jobs::{job, named};
use crate::running::{Connected, at_anchor, at_offset, from, partition_of, start, start_as, to_partition};
use crate::users::{of, rules};
use http_body_util::BodyExt;
use mq_broker::QueueDefaults;
use mq_broker::access::{Change, Operation, ResourceType, Rules};
use mq_proto::{FILE_DESCRIPTOR_SET, v1};
use prost::Message;
use prost::bytes::{BufMut, Bytes};
use prost_reflect::{DescriptorPool, DynamicMessage};
use prost_types::FileDescriptorSet;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use tower::ServiceExt;

const LOGIN: &str = "a login";
const ADMINISTRATOR: &str = "an administrator";
/// What a client may not describe does not exist for it.
const REFUSALS: [&str; 3] = ["FORBIDDEN", "UNKNOWN_TOPIC", "UNKNOWN_SCHEDULE"];

/// Each call as `AdminService/CreateTopic`, with what its comment says after "Needs: ".
fn declared() -> BTreeMap<String, String> {
    let mut declared = BTreeMap::new();
    for file in FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("our own descriptors").file {
        for service in &file.service {
            let path = format!("{}/../../proto/{}", env!("CARGO_MANIFEST_DIR"), file.name());
            let source = std::fs::read_to_string(path).expect("it is in the repository");
            for method in &service.method {
                let (before, _) =
                    source.split_once(&format!("\n  rpc {}(", method.name())).expect("it is declared");
                let audience = before.lines().nth_back(1).and_then(|line| line.strip_prefix("  // For: "));
                let is_marked = matches!(audience, Some("applications." | "libraries." | "operators."));
                assert!(is_marked, "{} does not say whom it is for", method.name());

                let needs =
                    before.lines().last().and_then(|line| line.strip_prefix("  // Needs: ")?.split_once('.'));
                let (needs, _) =
                    needs.unwrap_or_else(|| panic!("{} does not say what it needs", method.name()));
                declared.insert(format!("{}/{}", service.name(), method.name()), needs.to_owned());
            }
        }
    }
    declared
}

/// A message as its bytes, so that one function can make any call.
#[derive(Debug, Default)]
struct Encoded(Vec<u8>);

impl Message for Encoded {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        buffer.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        _: u32,
        _: prost::encoding::WireType,
        buffer: &mut impl prost::bytes::Buf,
        _: prost::encoding::DecodeContext,
    ) -> Result<(), prost::DecodeError> {
        self.0.put(buffer); // all but the first key
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

macro_rules! request {
    ($name:ident { $($field:ident: $value:expr),* }) => {{
        let mut request = v1::$name::default();
        $(request.$field = $value.into();)*
        request.encode_to_vec()
    }};
}

/// A request about the topic `t` and the group `g` that gets as far as the check of its permission, and changes
/// nothing that a later one needs.
fn request(method: &str, topic_id: &Bytes, lock_token: &Bytes) -> Option<Vec<u8>> {
    let t = || Some(partition_of("t", 0));
    let first = || vec![v1::PartitionOffsetSpec { topic_partition: t(), spec: Some(at_offset(0)) }];
    let all = || vec![from("t", 0, at_anchor(v1::Anchor::Earliest))];
    let topics = || vec!["t".to_owned()];
    let start =
        v1::fetch_stream_request::Action::Start(v1::FetchStart { partitions: all(), ..Default::default() });
    let subscribe = v1::Subscribe { group: "g".into(), topics: topics(), ..Default::default() };
    let offset = v1::CommittedOffset { topic_partition: t(), ..Default::default() };
    Some(match method {
        "CreateTopic" => request!(CreateTopicRequest { topic: "t" }),
        "DescribeTopic" => request!(DescribeTopicRequest { topic: "t" }),
        "AddPartitions" => request!(AddPartitionsRequest { topic: "t", partition_count: 1 }),
        "DeleteTopic" => request!(DeleteTopicRequest { topic: "t", validate_only: true }),
        "RestoreTopic" => request!(RestoreTopicRequest { topic_id: topic_id.clone() }),
        "DeleteRecords" => request!(DeleteRecordsRequest { partitions: first() }),
        "DescribeConfigs" => request!(DescribeConfigsRequest { scope: v1::ConfigScope::Topic, name: "t" }),
        "AlterConfigs" => request!(AlterConfigsRequest { scope: v1::ConfigScope::Topic, name: "t" }),
        "CheckHealth" | "InitProducer" | "Rebalance" | "RaiseLevel" => Vec::new(),
        "Explain" => {
            request!(ExplainRequest { subject: t().map(v1::explain_request::Subject::TopicPartition) })
        }
        "MovePartition" => request!(MovePartitionRequest { topic_partition: t(), to_broker_ids: vec![1] }),
        "RecoverPartition" => request!(RecoverPartitionRequest { topic_partition: t(), validate_only: true }),
        "TransferLeader" => request!(TransferLeaderRequest { topic_partition: t(), validate_only: true }),
        "DrainBroker" | "UndrainBroker" | "RemoveBroker" => request!(RemoveBrokerRequest { broker_id: 9 }),
        "CheckStop" => request!(CheckStopRequest { broker_id: 1 }),
        "DescribeBackups" | "DescribeStandby" | "DescribeDisks" | "ListConnections" | "CloseConnections" => {
            Vec::new()
        }
        "DescribeExchange" | "TraceRoute" => request!(DescribeExchangeRequest { exchange: "t" }),
        "Read" | "Search" => request!(ReadRequest { topic: "t" }),
        "Fetch" => request!(FetchRequest { partitions: all() }),
        "FetchStream" => request!(FetchStreamRequest { action: start }),
        "ListOffsets" => request!(ListOffsetsRequest { partitions: first() }),
        "Consume" => request!(ConsumeRequest { action: v1::consume_request::Action::Subscribe(subscribe) }),
        "Receive" => {
            let start = v1::ReceiveStart { group: "g".into(), topics: topics(), ..Default::default() };
            request!(ReceiveRequest { action: v1::receive_request::Action::Start(start) })
        }
        "CommitOffsets" => request!(CommitOffsetsRequest { group: "g", offsets: vec![offset] }),
        "SeekGroup" => request!(SeekGroupRequest { group: "g", partitions: first() }),
        "RemoveMember" => request!(RemoveMemberRequest { group: "g", member_id: "m" }),
        "FetchOffsets" | "DescribeGroup" | "UndoSeek" | "ListGroupHistory" | "DeleteGroup" => {
            request!(DescribeGroupRequest { group: "g" })
        }
        "Produce" => to_partition("t", 0, &["a"]).encode_to_vec(),
        "ProduceOnce" => crate::keyed::once("once", "t", &["a"]).encode_to_vec(),
        "ProduceMany" => {
            request!(ProduceManyRequest { calls: vec![crate::keyed::once("many", "t", &["a"])] })
        }
        "ProduceAtomic" => {
            let mut request = crate::keyed::atomic("atomic", &[("t", "a")]);
            request.commit = Some(crate::keyed::offset_of_g(0));
            request.encode_to_vec()
        }
        "ProduceStream" => request!(ProduceStreamRequest { request: to_partition("t", 0, &["a"]) }),
        _ => return queue_request(method, lock_token),
    })
}

fn queue_request(method: &str, lock_token: &Bytes) -> Option<Vec<u8>> {
    let topics = || vec!["t".to_owned()];
    let start = v1::WorkStart { group: "g".into(), topics: topics(), ..Default::default() };
    let renew = v1::Ack {
        lock_tokens: vec![lock_token.clone()],
        action: v1::AckAction::Renew.into(),
        ..Default::default()
    };
    Some(match method {
        "Pull" => request!(PullRequest { group: "g", topics: topics(), max_wait_ms: 0 }),
        "Acknowledge" => request!(AcknowledgeRequest { group: "g", acks: vec![renew] }),
        "Work" => request!(WorkRequest { action: v1::work_request::Action::Start(start) }),
        "Cancel" => request!(CancelRequest { topic: "t", group: "g", offsets: vec![9] }),
        "Peek" | "CountDeadLetters" | "Redrive" | "ReleaseLocks" | "Purge" | "DescribeQueue"
        | "ExplainQueue" | "ConfigureQueue" | "DeleteQueue" => {
            request!(DescribeQueueRequest { topic: "t", group: "g" })
        }
        "Recall" => request!(RecallRequest { topic_partition: partition_of("t", 0) }),
        "Prepare" => request!(PrepareRequest { topic: "t", record: v1::Record::default() }),
        "Resolve" => {
            request!(ResolveRequest { topic: "t", handle: "0-0-0", resolution: v1::Resolution::Commit })
        }
        "WatchUnresolved" => request!(WatchUnresolvedRequest { topic: "t" }),
        "SetSchedule" => request!(SetScheduleRequest { schedule: crate::schedules::yearly("s") }),
        "PauseSchedule" | "RunSchedule" | "DeleteSchedule" => request!(RunScheduleRequest { name: "s" }),
        "Enqueue" => request!(EnqueueRequest { topic: "t", jobs: vec![job("own")] }),
        "GetJob" | "CancelJob" => request!(CancelJobRequest { job: named("j") }),
        "RescheduleJob" => {
            request!(RescheduleJobRequest { job: named("j"), due_at: prost_types::Timestamp::default() })
        }
        "AwaitJobs" => request!(AwaitJobsRequest {
            waits: vec![v1::JobWait { job: Some(named("j")), ..Default::default() }]
        }),
        "ReportProgress" => request!(ReportProgressRequest { group: "g", lock_token: lock_token.clone() }),
        "ExplainHeldBack" => request!(ExplainHeldBackRequest { topic: "t" }),
        "DescribeTransaction" | "AbortTransaction" => {
            request!(DescribeTransactionRequest { transactional_id: "x" })
        }
        _ => return exchange_request(method),
    })
}

fn exchange_request(method: &str) -> Option<Vec<u8>> {
    Some(match method {
        "DeclareExchange" => request!(DeclareExchangeRequest { exchange: "t", validate_only: true }),
        "DeclareQueue" => request!(DeclareQueueRequest { queue: "t", validate_only: true }),
        "DeleteExchange" => request!(DeleteExchangeRequest { exchange: "t" }),
        "UndeclareQueue" => request!(UndeclareQueueRequest { queue: "t" }),
        "SetBinding" => request!(SetBindingRequest { source: "t", destination: "t" }),
        "Publish" => request!(PublishRequest { exchange: "t" }),
        _ => return None,
    })
}

/// Creates the queue of `g` on `t`, the job `j` and the schedule `s` again, if a call has deleted them.
async fn restore_subjects(running: &Connected) {
    running.set_schedule("admin", crate::schedules::yearly("s")).await.expect("it may");
    running.local().queues().open("t", "g", QueueDefaults::Native).await.expect("it may");
    running.enqueue("admin", vec![job("j")]).await;
}

/// Whether a call fails for want of a permission, as a whole or in an item of its first response.
async fn is_refused(running: &Connected, user: &str, call: &str, request: &[u8]) -> bool {
    match running.ask::<Encoded>(user, call, Encoded(request.to_vec())).await {
        Ok(Encoded(response)) => ["may not", "there is no topic"]
            .iter()
            .any(|said| String::from_utf8_lossy(&response).contains(said)),
        Err(reason) => REFUSALS.contains(&reason.as_str()),
    }
}

/// The same as [`is_refused`], as JSON unless the call is a two-way stream.
async fn is_refused_as_json(running: &Connected, user: &str, call: &str, request: &[u8]) -> bool {
    static DESCRIPTORS: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(FILE_DESCRIPTOR_SET).expect("our own descriptors"));
    let (service, name) = call.split_once('/').expect("a service and a method");
    let service = DESCRIPTORS.get_service_by_name(&format!("mq.v1.{service}")).expect("it is declared");
    let method = service.methods().find(|method| method.name() == name).expect("it is declared");
    if method.is_client_streaming() {
        return is_refused(running, user, call, request).await;
    }
    let json =
        serde_json::to_string(&DynamicMessage::decode(method.input(), request).expect("it is a request"));
    let request = http::Request::post(format!("/mq.v1.{call}")).header("content-type", "application/json");
    let mut request = request.body(tonic::body::Body::new(json.expect("it is valid"))).expect("it is valid");
    request.headers_mut().extend(of(user, ()).into_parts().0.into_headers());
    let mut body = running.channel().oneshot(request).await.expect("it is answered").into_body();
    let first = body.frame().await.and_then(|frame| frame.ok()?.into_data().ok()).expect("there is a body");
    REFUSALS.iter().any(|reason| String::from_utf8_lossy(&first).contains(reason))
}

/// Every permission on `t`, `g`, the transactional id `x` and the cluster that does not include `missing`.
fn all_but(missing: &str, method: &str) -> Vec<String> {
    let resources = [
        (ResourceType::Topic, "topic:t"),
        (ResourceType::Group, "group:g"),
        (ResourceType::Transaction, "transaction:x"),
        (ResourceType::Cluster, "cluster"),
    ];
    let all = resources.into_iter().flat_map(|(kind, name)| {
        kind.operations().iter().map(move |operation| format!("{operation} {name}"))
    });
    let missing = &rules("u", &[missing]).rules[0];
    // The operation on the cluster that does instead, as in Kafka.
    let on_cluster = match missing.operation() {
        Operation::Create => Some(Operation::Create),
        _ => (method == "InitProducer").then_some(Operation::IdempotentWrite),
    };
    let includes = |text: &String| {
        let rule = &rules("u", &[text]).rules[0];
        (rule.resource == missing.resource && rule.covers(missing.operation()))
            || (rule.resource.kind() == ResourceType::Cluster && on_cluster.is_some_and(|it| rule.covers(it)))
    };
    all.filter(|text| !includes(text)).collect()
}

async fn set_rules(running: &Connected, permissions: &[String]) {
    let before = running.local().access().all().expect("it may").rules.iter().cloned().collect::<Vec<_>>();
    if !before.is_empty() {
        running.change_access(Change::RemoveRules(Rules { rules: before })).await;
    }
    running.allow("u", &Vec::from_iter(permissions.iter().map(String::as_str))).await;
}

#[tokio::test]
async fn every_call_works_with_what_it_declares_and_not_with_all_the_rest() {
    try_every_call(start().await, is_refused).await;
}

#[tokio::test]
async fn every_call_needs_the_same_as_json() {
    let grpc = mq_grpc::Grpc { web: Some(Arc::new(mq_http::Http::default())), ..Default::default() };
    try_every_call(start_as(grpc).await, is_refused_as_json).await;
}

async fn try_every_call(running: Connected, is_refused: impl AsyncFn(&Connected, &str, &str, &[u8]) -> bool) {
    let topic_id = running.create("t", 1).await.topic_id;
    running.append("t", 0, &["a"]).await;
    let lock_token = running.pull("t", 1).await.remove(0).lock_token;
    running.enforce().await;
    running.create_user("u", &[]).await;
    running.create_user("almost", &["reader", "writer", "operator"]).await;
    for (call, needs) in declared() {
        if needs == LOGIN || needs == ADMINISTRATOR {
            assert_eq!(is_refused(&running, "almost", &call, &[]).await, needs == ADMINISTRATOR, "{call}");
            assert!(
                !is_refused(&running, if needs == LOGIN { "u" } else { "admin" }, &call, &[]).await,
                "{call}"
            );
            continue;
        }
        let method = call.split_once('/').expect("a service and a method").1;
        let request = request(method, &topic_id, &lock_token)
            .unwrap_or_else(|| panic!("{call} needs a request in this test"));
        let needs = Vec::from_iter(needs.split(", ").map(|need| {
            need.replace("topic", "topic:t")
                .replace("group", "group:g")
                .replace("transaction", "transaction:x")
        }));
        set_rules(&running, &needs).await;
        assert!(!is_refused(&running, "u", &call, &request).await, "{call} is refused with {needs:?}");
        restore_subjects(&running).await;
        for missing in &needs {
            set_rules(&running, &all_but(missing, method)).await;
            assert!(is_refused(&running, "u", &call, &request).await, "{call} works without {missing}");
        }
    }
    running.stop().await;
}

#[tokio::test]
async fn without_a_login_every_call_gets_the_same_refusal() {
    let running = start().await;
    running.enforce().await;
    let others = [
        "/grpc.health.v1.Health/Check",
        "/grpc.health.v1.Health/Watch",
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        "/mq.v1.AdminService/Newer",
        "/",
    ];
    for call in declared().keys().map(String::as_str).chain(others) {
        for user in ["", "nobody"] {
            let garbage = Encoded(vec![0xff; 9]);
            assert_eq!(
                running.ask::<()>(user, call, garbage).await,
                Err("UNAUTHENTICATED".to_owned()),
                "{call}"
            );
        }
    }
    running.stop().await;
}
