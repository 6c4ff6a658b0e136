//! The APIs that are served, and the function that answers each.

mod acls;
pub mod broker_config_table;
mod broker_configs;
mod classic_group;
mod commits;
pub(crate) mod config_values;
mod configs;
mod consumer_group;
mod fetch;
mod fetch_session;
mod group_configs;
mod groups;
mod membership;
mod metadata;
mod offsets;
pub(crate) mod produce;
mod producers;
mod quorum;
mod quotas;
mod replicas;
mod share_fetch;
mod share_group;
mod share_offsets;
mod share_session;
mod topic_configs;
mod topics;
mod transactions;
mod users;

pub(crate) use fetch_session::FetchSession;
pub(crate) use membership::Membership;
pub(crate) use share_session::ShareSession;

use crate::call::Call;
use crate::frames::PendingReply;
use bytes::Bytes;
use mq_kafka_wire::api_versions::{self, ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use mq_kafka_wire::{self as wire, Api, ErrorCode, Frame, RequestHeader, write_response};

/// The APIs that a connection handles while it reads.
static HANDLED_WHILE_READING: [Api; 4] =
    [wire::produce::API, api_versions::API, wire::sasl_handshake::API, wire::sasl_authenticate::API];

/// The features with their levels. Clients follow KIP-932 and KIP-890 only if they are told of these.
const FEATURES: [(&str, i16); 2] = [("share.version", 1), ("transaction.version", 2)];

/// A function returns its API's response. With fields in brackets it returns a `Result`, and a refusal of the whole
/// request goes into these fields of an empty response.
macro_rules! apis {
    ($($api:ident => $function:path $([$code:ident $(, $message:ident)?])?,)*) => {
        static HANDLED_IN_TURN: &[Api] = &[$(wire::$api::API),*];

        /// The reply to a request of `HANDLED_IN_TURN`. Nothing is done until it is awaited.
        pub(crate) fn answer(call: Call, body: Bytes) -> PendingReply {
            match call.header.key {
                $(wire::$api::KEY => Box::pin(async move {
                    let (request, permit) = call.decode::<wire::$api::Request>(body).await?;
                    *call.request_memory.lock() = permit;
                    let response = $function(&call, request).await;
                    $(let response = response.unwrap_or_else(|refusal| wire::$api::Response {
                        $code: refusal.code,
                        $($message: Some(refusal.message),)?
                        ..Default::default()
                    });)?
                    call.encode::<wire::$api::Request>(response).await.map(Some)
                }),)*
                key => unreachable!("the connection handles request {key} itself"),
            }
        }
    };
}

apis! {
    metadata => metadata::metadata,
    describe_cluster => metadata::describe_cluster [error_code, error_message],
    describe_quorum => quorum::describe_quorum [error_code],
    describe_topic_partitions => metadata::describe_topic_partitions,
    init_producer_id => transactions::init_producer_id,
    add_partitions_to_txn => transactions::add_partitions,
    add_offsets_to_txn => transactions::add_offsets,
    txn_offset_commit => transactions::stage_offsets,
    end_txn => transactions::end,
    describe_producers => producers::describe_producers,
    describe_transactions => producers::describe_transactions,
    list_transactions => producers::list_transactions [error_code],
    write_txn_markers => producers::write_markers,
    fetch => fetch::fetch,
    list_offsets => offsets::list_offsets,
    offset_for_leader_epoch => offsets::offset_for_leader_epoch,
    delete_records => offsets::delete_records,
    find_coordinator => groups::find_coordinator,
    list_groups => groups::list_groups [error_code],
    describe_groups => groups::describe_groups,
    delete_groups => groups::delete_groups,
    join_group => classic_group::join_group,
    sync_group => classic_group::sync_group [error_code],
    heartbeat => classic_group::heartbeat,
    leave_group => classic_group::leave_group,
    consumer_group_heartbeat => consumer_group::heartbeat [error_code, error_message],
    consumer_group_describe => consumer_group::describe,
    share_group_heartbeat => share_group::heartbeat [error_code, error_message],
    share_group_describe => share_group::describe,
    share_fetch => share_fetch::fetch [error_code, error_message],
    share_acknowledge => share_fetch::acknowledge [error_code, error_message],
    describe_share_group_offsets => share_offsets::describe,
    alter_share_group_offsets => share_offsets::alter,
    delete_share_group_offsets => share_offsets::delete,
    offset_commit => commits::offset_commit,
    offset_fetch => commits::offset_fetch,
    offset_delete => commits::offset_delete [error_code],
    create_topics => topics::create_topics,
    create_partitions => topics::create_partitions,
    delete_topics => topics::delete_topics,
    describe_configs => configs::describe_configs,
    alter_configs => configs::alter_configs,
    incremental_alter_configs => configs::incremental_alter_configs,
    list_config_resources => configs::list_config_resources [error_code],
    describe_log_dirs => replicas::describe_log_dirs [error_code],
    alter_replica_log_dirs => replicas::alter_log_dirs,
    elect_leaders => replicas::elect_leaders [error_code],
    alter_partition_reassignments => replicas::alter_reassignments,
    list_partition_reassignments => replicas::list_reassignments [error_code, error_message],
    describe_acls => acls::describe_acls [error_code, error_message],
    create_acls => acls::create_acls,
    delete_acls => acls::delete_acls,
    describe_user_scram_credentials => users::describe_credentials [error_code, error_message],
    alter_user_scram_credentials => users::alter_credentials,
    describe_client_quotas => quotas::describe_quotas [error_code, error_message],
    alter_client_quotas => quotas::alter_quotas,
}

/// The APIs that are served, each with its versions.
pub fn served_apis() -> impl Iterator<Item = &'static Api> {
    HANDLED_WHILE_READING.iter().chain(HANDLED_IN_TURN)
}

/// The API of a request, if it is served in this version.
pub(crate) fn find(key: i16, version: i16) -> Option<&'static Api> {
    served_apis().find(|api| api.key == key && api.versions.contains(&version))
}

/// Answers ApiVersions. A version that is too new gets an error in version 0, which every client can read.
pub(crate) fn versions(header: &RequestHeader) -> Frame {
    let (version, error_code) = match api_versions::API.versions.contains(&header.version) {
        true => (header.version, ErrorCode::NONE),
        false => (0, ErrorCode::UNSUPPORTED_VERSION),
    };
    let mut api_keys = Vec::from_iter(served_apis().map(|api| ApiVersion {
        api_key: api.key,
        min_version: *api.versions.start(),
        max_version: *api.versions.end(),
    }));
    api_keys.sort_by_key(|api| api.api_key);
    let supported = FEATURES.map(|(name, level)| SupportedFeatureKey {
        name: name.to_owned(),
        min_version: 1,
        max_version: level,
    });
    let finalized = FEATURES.map(|(name, level)| FinalizedFeatureKey {
        name: name.to_owned(),
        min_version_level: level,
        max_version_level: level,
    });
    let response = api_versions::Response {
        error_code,
        api_keys,
        supported_features: supported.into(),
        finalized_features: finalized.into(),
        finalized_features_epoch: 1,
        ..Default::default()
    };
    write_response::<api_versions::Request>(version, header.correlation_id, &response)
}
