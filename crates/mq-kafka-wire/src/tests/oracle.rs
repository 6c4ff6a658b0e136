//! The tables against an independent implementation, the crate `kafka-protocol`, in every version that it has.
//!
//! It reads our frames, must find the same values under the same names, and must write the same bytes again.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{self, Decodable, Encodable, HeaderVersion};

use super::random::message;
use super::{Random, without_length};
use crate::{Request, for_each_api, write_request, write_response};

const SEEDS: u64 = 20;

/// Fields that only the oracle has. All but the first are of InitProducerId 6, which neither side speaks.
const NOT_COMPARED: [&str; 5] = [
    "unknown_tagged_fields",
    "enable_2_pc",
    "keep_prepared_txn",
    "ongoing_txn_producer_id",
    "ongoing_txn_producer_epoch",
];

/// Fields of versions that only one side has, with the keys of their APIs.
const OF_OTHER_VERSIONS: [(i16, &str); 14] = [
    (18, "cluster_id"),
    (18, "node_id"),
    (24, "transactions"),
    (24, "error_code"),
    (24, "results_by_transaction"),
    (27, "transaction_version"),
    (28, "topic_id"),
    (35, "is_cordoned"),
    (42, "error_message"),
    (55, "error_message"),
    (55, "nodes"),
    (55, "replica_directory_id"),
    (66, "transactional_id_pattern"),
    (78, "partition_max_bytes"),
];

#[test]
fn the_oracle_agrees_on_every_api() {
    let compared = [
        compare::<crate::produce::Request, ProduceRequest>(),
        compare::<crate::fetch::Request, FetchRequest>(),
        compare::<crate::list_offsets::Request, ListOffsetsRequest>(),
        compare::<crate::metadata::Request, MetadataRequest>(),
        compare::<crate::offset_commit::Request, OffsetCommitRequest>(),
        compare::<crate::offset_fetch::Request, OffsetFetchRequest>(),
        compare::<crate::find_coordinator::Request, FindCoordinatorRequest>(),
        compare::<crate::join_group::Request, JoinGroupRequest>(),
        compare::<crate::heartbeat::Request, HeartbeatRequest>(),
        compare::<crate::leave_group::Request, LeaveGroupRequest>(),
        compare::<crate::sync_group::Request, SyncGroupRequest>(),
        compare::<crate::describe_groups::Request, DescribeGroupsRequest>(),
        compare::<crate::list_groups::Request, ListGroupsRequest>(),
        compare::<crate::sasl_handshake::Request, SaslHandshakeRequest>(),
        compare::<crate::api_versions::Request, ApiVersionsRequest>(),
        compare::<crate::create_topics::Request, CreateTopicsRequest>(),
        compare::<crate::delete_topics::Request, DeleteTopicsRequest>(),
        compare::<crate::delete_records::Request, DeleteRecordsRequest>(),
        compare::<crate::init_producer_id::Request, InitProducerIdRequest>(),
        compare::<crate::offset_for_leader_epoch::Request, OffsetForLeaderEpochRequest>(),
        compare::<crate::add_partitions_to_txn::Request, AddPartitionsToTxnRequest>(),
        compare::<crate::add_offsets_to_txn::Request, AddOffsetsToTxnRequest>(),
        compare::<crate::end_txn::Request, EndTxnRequest>(),
        compare::<crate::write_txn_markers::Request, WriteTxnMarkersRequest>(),
        compare::<crate::txn_offset_commit::Request, TxnOffsetCommitRequest>(),
        compare::<crate::describe_acls::Request, DescribeAclsRequest>(),
        compare::<crate::create_acls::Request, CreateAclsRequest>(),
        compare::<crate::delete_acls::Request, DeleteAclsRequest>(),
        compare::<crate::describe_configs::Request, DescribeConfigsRequest>(),
        compare::<crate::alter_configs::Request, AlterConfigsRequest>(),
        compare::<crate::alter_replica_log_dirs::Request, AlterReplicaLogDirsRequest>(),
        compare::<crate::describe_log_dirs::Request, DescribeLogDirsRequest>(),
        compare::<crate::sasl_authenticate::Request, SaslAuthenticateRequest>(),
        compare::<crate::create_partitions::Request, CreatePartitionsRequest>(),
        compare::<crate::delete_groups::Request, DeleteGroupsRequest>(),
        compare::<crate::elect_leaders::Request, ElectLeadersRequest>(),
        compare::<crate::incremental_alter_configs::Request, IncrementalAlterConfigsRequest>(),
        compare::<crate::alter_partition_reassignments::Request, AlterPartitionReassignmentsRequest>(),
        compare::<crate::list_partition_reassignments::Request, ListPartitionReassignmentsRequest>(),
        compare::<crate::offset_delete::Request, OffsetDeleteRequest>(),
        compare::<crate::describe_client_quotas::Request, DescribeClientQuotasRequest>(),
        compare::<crate::alter_client_quotas::Request, AlterClientQuotasRequest>(),
        compare::<crate::describe_user_scram_credentials::Request, DescribeUserScramCredentialsRequest>(),
        compare::<crate::alter_user_scram_credentials::Request, AlterUserScramCredentialsRequest>(),
        compare::<crate::describe_quorum::Request, DescribeQuorumRequest>(),
        compare::<crate::describe_cluster::Request, DescribeClusterRequest>(),
        compare::<crate::describe_producers::Request, DescribeProducersRequest>(),
        compare::<crate::describe_transactions::Request, DescribeTransactionsRequest>(),
        compare::<crate::list_transactions::Request, ListTransactionsRequest>(),
        compare::<crate::consumer_group_heartbeat::Request, ConsumerGroupHeartbeatRequest>(),
        compare::<crate::consumer_group_describe::Request, ConsumerGroupDescribeRequest>(),
        compare::<crate::list_config_resources::Request, ListConfigResourcesRequest>(),
        compare::<crate::describe_topic_partitions::Request, DescribeTopicPartitionsRequest>(),
        compare::<crate::share_group_heartbeat::Request, ShareGroupHeartbeatRequest>(),
        compare::<crate::share_group_describe::Request, ShareGroupDescribeRequest>(),
        compare::<crate::share_fetch::Request, ShareFetchRequest>(),
        compare::<crate::share_acknowledge::Request, ShareAcknowledgeRequest>(),
        compare::<crate::describe_share_group_offsets::Request, DescribeShareGroupOffsetsRequest>(),
        compare::<crate::alter_share_group_offsets::Request, AlterShareGroupOffsetsRequest>(),
        compare::<crate::delete_share_group_offsets::Request, DeleteShareGroupOffsetsRequest>(),
    ];
    let mut all = Vec::new();
    for_each_api!(api => all.push(api::KEY));
    assert_eq!(all, compared);
}

/// Compares one API, and returns its key.
fn compare<Ours, Theirs>() -> i16
where
    Ours: Request<Response: Random> + Random,
    Theirs: protocol::Request<Response: Debug> + Debug,
{
    let fields = |message: &dyn Debug| {
        let mut all = fields(message);
        all.retain(|(name, _)| !OF_OTHER_VERSIONS.contains(&(Theirs::KEY, name.as_str())));
        all
    };
    let known = Theirs::VERSIONS.min..=Theirs::VERSIONS.max;
    for version in Ours::API.versions.filter(|version| known.contains(version)) {
        for seed in 0..SEEDS {
            let case = format!("{} {version}, seed {seed}", Ours::API.name);

            let request: Ours = message(version, seed);
            let frame = without_length(write_request(version, 7, "test", &request));
            let (header, theirs) = reencode::<RequestHeader, Theirs>(&frame, version, &case);
            assert_eq!(
                (header.request_api_key, header.request_api_version),
                (Theirs::KEY, version),
                "{case}"
            );
            assert_eq!((header.correlation_id, header.client_id.as_deref()), (7, Some("test")), "{case}");
            assert_eq!(fields(&request), fields(&theirs), "{case}");

            let response = message(version, seed);
            // Like Kafka's clients, the oracle rejects this null, which only compatible servers send.
            if format!("{response:?}").contains("auth_bytes: None") {
                continue;
            }
            let frame = without_length(write_response::<Ours>(version, 7, &response));
            let (header, theirs) = reencode::<ResponseHeader, Theirs::Response>(&frame, version, &case);
            assert_eq!(header.correlation_id, 7, "{case}");
            assert_eq!(fields(&response), fields(&theirs), "{case}");
        }
    }
    Theirs::KEY
}

/// What the oracle reads from `frame`. Written again, it must give the same bytes.
fn reencode<Header, Body>(frame: &Bytes, version: i16, case: &str) -> (Header, Body)
where
    Header: Decodable + Encodable,
    Body: Decodable + Encodable + HeaderVersion,
{
    let mut rest = frame.clone();
    let header = Header::decode(&mut rest, Body::header_version(version)).expect(case);
    let body = Body::decode(&mut rest, version).expect(case);
    let mut again = BytesMut::new();
    header.encode(&mut again, Body::header_version(version)).expect(case);
    body.encode(&mut again, version).expect(case);
    assert_eq!(again, frame, "{case}");
    (header, body)
}

/// The name of each field in the `Debug` output of a message, with the plain values that follow it.
///
/// Names of types are dropped, and so are `None` and empty values: for a field that a version lacks, the oracle has an
/// empty value where we have `None`.
fn fields(message: &dyn Debug) -> Vec<(String, Vec<String>)> {
    let text = format!("{message:?}").replace("error code ", "").replace("NONE", "0");
    let mut fields: Vec<(String, Vec<String>)> = Vec::new();
    for word in text.split([' ', ',', '{', '}', '[', ']', '(', ')']) {
        match word {
            "" | "\"\"" | "b\"\"" => {}
            _ if word.starts_with(char::is_uppercase) => {}
            "_type:" => fields.push(("kind".to_owned(), Vec::new())),
            // Only the oracle's TxnOffsetCommit has the new name, so both names count as one.
            "generation_id_or_member_epoch:" => fields.push(("generation_id".to_owned(), Vec::new())),
            "_match:" => fields.push(("match".to_owned(), Vec::new())),
            _ => match word.strip_suffix(':') {
                Some(name) => fields.push((name.to_owned(), Vec::new())),
                None => fields.last_mut().unwrap().1.push(without_hyphens_of_uuid(word)),
            },
        }
    }
    fields.retain(|(name, _)| !NOT_COMPARED.contains(&name.as_str()));
    fields
}

fn without_hyphens_of_uuid(word: &str) -> String {
    if word.matches('-').count() == 4 { word.replace('-', "") } else { word.to_owned() }
}
