//! The APIs, one table in each file.

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod alter_share_group_offsets;
pub mod alter_user_scram_credentials;
pub mod api_versions;
pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod create_acls;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_share_group_offsets;
pub mod delete_topics;
pub mod describe_acls;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_groups;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_share_group_offsets;
pub mod describe_topic_partitions;
pub mod describe_transactions;
pub mod describe_user_scram_credentials;
pub mod elect_leaders;
pub mod end_txn;
pub mod fetch;
pub mod find_coordinator;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
pub mod join_group;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod list_transactions;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod produce;
pub mod sasl_authenticate;
pub mod sasl_handshake;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;
pub mod sync_group;
pub mod txn_offset_commit;
pub mod write_txn_markers;

/// Evaluates an expression once for each API, in the order of their keys, with a name for the API's module.
///
/// ```
/// let mut names = Vec::new();
/// mq_kafka_wire::for_each_api!(api => names.push(api::API.name));
/// assert_eq!(names[..2], ["Produce", "Fetch"]);
/// ```
#[macro_export]
macro_rules! for_each_api {
    ($api:ident => $body:expr) => {
        $crate::for_each_api! { $api => $body;
            produce fetch list_offsets metadata offset_commit offset_fetch find_coordinator join_group
            heartbeat leave_group sync_group describe_groups list_groups sasl_handshake api_versions
            create_topics delete_topics delete_records init_producer_id offset_for_leader_epoch
            add_partitions_to_txn add_offsets_to_txn end_txn write_txn_markers txn_offset_commit describe_acls
            create_acls delete_acls describe_configs alter_configs alter_replica_log_dirs describe_log_dirs
            sasl_authenticate create_partitions delete_groups elect_leaders incremental_alter_configs
            alter_partition_reassignments list_partition_reassignments offset_delete describe_client_quotas
            alter_client_quotas describe_user_scram_credentials alter_user_scram_credentials describe_quorum
            describe_cluster describe_producers describe_transactions list_transactions
            consumer_group_heartbeat consumer_group_describe list_config_resources describe_topic_partitions
            share_group_heartbeat share_group_describe share_fetch share_acknowledge
            describe_share_group_offsets alter_share_group_offsets delete_share_group_offsets
        }
    };
    ($api:ident => $body:expr; $($module:ident)*) => {{
        $({
            use $crate::$module as $api;
            $body;
        })*
    }};
}
