//! What a healthy cluster does not send: reports of problems, and calls that the receiver cannot carry out.

use super::*;
use crate::health::finding::{Finding, Severity};
use crate::local::{BrokerReport, ReportRequest};
use mq_engine::{MemberView, PartitionView};
use mq_testkit::unit::{replica_on, view};
use mq_types::QuorumId;
use mq_types::persist::{LostReason, ReplicaHealth};

#[test]
fn a_report_arrives_as_it_was_sent() {
    let member = MemberView {
        replica: replica_on(3),
        voter: true,
        incoming: true,
        in_sync: false,
        lag_entries: 7,
        behind_since_ms: Some(8),
    };
    let view = PartitionView {
        health: ReplicaHealth::Lost(LostReason::MissingSegment),
        log_start: Offset(2),
        high_watermark: Offset(3),
        size_bytes: 4,
        leader_changed_at_ms: 5,
        members: [member].into(),
        log_end: Some(mq_engine::LogEnd {
            last_term: mq_types::Term(9),
            last_index: mq_types::Index(10),
            next_offset: Offset(11),
        }),
        ..view(Some(2), false)
    };
    let [code, subject, message] = ["A", "b", "c"].map(str::to_owned);
    let finding = Finding { code, subject, message, severity: Severity::Warning, since_ms: Some(6) };
    let sent = BrokerReport { views: [(QuorumId(1_024), view)].into(), findings: vec![finding] };
    let reply = ReportRequest::encode_reply(sent.clone(), &mut Attached::default());
    let (reply, attached) =
        decode_response(encode_response(1, Ok((reply, Attached::default())))).unwrap().unwrap();
    assert_eq!(ReportRequest::decode_reply(reply, attached), Some(sent));
}

#[test]
fn a_topic_that_only_the_caller_knows_is_worth_another_try_and_an_unknown_request_is_not() {
    let partition = wire::call::Partition { topic_id: vec![1; 16], partition: 0 };
    let image = Image { revision: mq_types::Index(5), ..Image::default() };
    let reasons = [Some(partition), None].map(|partition| {
        decode_call(wire::Call { partition, ..wire::Call::default() }, &image).unwrap_err().reason()
    });
    assert_eq!(reasons, [ErrorReason::NoLeader, ErrorReason::Unimplemented]);
}
