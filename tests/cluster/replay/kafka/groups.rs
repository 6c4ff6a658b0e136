//! The steps of classic groups and their committed offsets.

use super::Session;
use super::answer::{Answer, check, code_name, only};
use crate::replay::recording::{items, number, text};
use mq_kafka_wire::consumer_protocol::Subscription;
use mq_kafka_wire::join_group::{self, JoinGroupRequestProtocol};
use mq_kafka_wire::leave_group::{self, MemberIdentity};
use mq_kafka_wire::offset_commit::{self, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use mq_kafka_wire::offset_delete::{self, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use mq_kafka_wire::offset_fetch::{
    self, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponsePartition,
};
use mq_kafka_wire::{ErrorCode, delete_groups, describe_groups, list_groups, sync_group};
use serde_json::{Value, json};

/// A member sends no heartbeats, so its timeouts must outlast the program.
const MEMBER_TIMEOUT_MS: i32 = 300_000;

#[derive(Default)]
pub(super) struct Member {
    /// Empty until the coordinator has assigned an id.
    id: String,
    generation: i32,
}

impl Session {
    /// Commits offsets. Each of `offsets` is a partition, an offset, and the size of the metadata.
    pub(super) fn commit(
        &mut self,
        version: i16,
        group_id: String,
        as_member: bool,
        topic: &Value,
        offsets: &Value,
    ) -> Answer {
        let partitions = items(offsets).map(|offset| OffsetCommitRequestPartition {
            partition_index: number(&offset[0]),
            committed_offset: number(&offset[1]),
            committed_metadata: Some("m".repeat(number(&offset[2]))),
            ..Default::default()
        });
        let name = self.prefixed(topic);
        let topic = OffsetCommitRequestTopic { name, partitions: partitions.collect(), ..Default::default() };
        let mut request = offset_commit::Request { group_id, topics: vec![topic], ..Default::default() };
        if as_member {
            let member = &self.members[&request.group_id];
            request.member_id = member.id.clone();
            request.generation_id_or_member_epoch = member.generation;
        }
        let response = self.brokers.coordinator(&request.group_id)?.call(version, &request);

        let mut codes = json!({});
        let topic = only(&response.topics);
        for partition in &topic.partitions {
            codes[self.key(&topic.name, partition.partition_index)] = code_name(partition.error_code);
        }
        Ok(codes)
    }

    /// Fetches committed offsets: all of them, if the topic is null.
    pub(super) fn committed(
        &mut self,
        version: i16,
        group_id: String,
        topic: &Value,
        partitions: &Value,
    ) -> Answer {
        // From version 8 on, the request and the response have a list of groups. The codec writes the form that applies.
        let mut group = OffsetFetchRequestGroup { group_id: group_id.clone(), ..Default::default() };
        let mut request = offset_fetch::Request { group_id, ..Default::default() };
        if !topic.is_null() {
            let name = self.prefixed(topic);
            let partition_indexes = items(partitions).map(number).collect();
            let asked = OffsetFetchRequestTopics { name, partition_indexes, ..Default::default() };
            group.topics = Some(vec![asked.clone()]);
            let asked =
                OffsetFetchRequestTopic { name: asked.name, partition_indexes: asked.partition_indexes };
            request.topics = Some(vec![asked]);
        }
        request.groups = vec![group];
        let response = self.brokers.coordinator(&request.group_id)?.call(version, &request);

        let mut offsets = json!({});
        if version >= 8 {
            let group = only(&response.groups);
            check(group.error_code)?;
            for topic in &group.topics {
                self.add_offsets(&mut offsets, &topic.name, &topic.partitions);
            }
        } else {
            check(response.error_code)?;
            for topic in &response.topics {
                self.add_offsets(&mut offsets, &topic.name, &topic.partitions);
            }
        }
        Ok(json!([offsets]))
    }

    fn add_offsets(&self, offsets: &mut Value, topic: &str, partitions: &[OffsetFetchResponsePartition]) {
        for partition in partitions {
            let metadata_bytes = partition.metadata.as_ref().map_or(0, String::len);
            offsets[self.key(topic, partition.partition_index)] = match partition.error_code {
                ErrorCode::NONE => json!([partition.committed_offset, metadata_bytes]),
                code => code_name(code),
            };
        }
    }

    /// Deletes committed offsets.
    pub(super) fn forget(
        &mut self,
        version: i16,
        group_id: String,
        topic: &Value,
        partitions: &Value,
    ) -> Answer {
        let partitions =
            items(partitions).map(|index| OffsetDeleteRequestPartition { partition_index: number(index) });
        let topic = OffsetDeleteRequestTopic { name: self.prefixed(topic), partitions: partitions.collect() };
        let request = offset_delete::Request { group_id, topics: vec![topic] };
        let response = self.brokers.coordinator(&request.group_id)?.call(version, &request);
        check(response.error_code)?;

        let mut codes = json!({});
        let topic = only(&response.topics);
        for partition in &topic.partitions {
            codes[self.key(&topic.name, partition.partition_index)] = code_name(partition.error_code);
        }
        Ok(json!([codes]))
    }

    /// Makes the only member of a group. A retry keeps the member's id: the group would wait for an abandoned one.
    pub(super) fn join(&mut self, version: i16, group_id: String, topics: &Value) -> Answer {
        let topics = items(topics).map(|topic| self.prefixed(topic)).collect();
        let metadata = Subscription { topics, ..Default::default() }.to_bytes_with_owned();
        let mut request = join_group::Request {
            group_id: group_id.clone(),
            session_timeout_ms: MEMBER_TIMEOUT_MS,
            rebalance_timeout_ms: MEMBER_TIMEOUT_MS,
            protocol_type: "consumer".to_owned(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".to_owned(), metadata }],
            ..Default::default()
        };
        let coordinator = self.brokers.coordinator(&group_id)?;
        let member = self.members.entry(group_id.clone()).or_default();
        if member.id.is_empty() {
            let response = coordinator.call(version, &request);
            if response.error_code != ErrorCode::MEMBER_ID_REQUIRED {
                check(response.error_code)?;
            }
            member.id = response.member_id;
        }

        request.member_id = member.id.clone();
        let joined = coordinator.call(version, &request);
        check(joined.error_code)?;
        member.generation = joined.generation_id;

        let sync = sync_group::Request {
            group_id,
            generation_id: member.generation,
            member_id: request.member_id,
            ..Default::default()
        };
        Ok(code_name(coordinator.call(3, &sync).error_code))
    }

    pub(super) fn leave(&mut self, version: i16, group_id: String) -> Answer {
        let member = MemberIdentity { member_id: self.members[&group_id].id.clone(), ..Default::default() };
        let request = leave_group::Request { group_id, members: vec![member], ..Default::default() };
        let response = self.brokers.coordinator(&request.group_id)?.call(version, &request);
        check(response.error_code)?;

        let code = only(&response.members).error_code;
        if code == ErrorCode::NONE {
            self.members.remove(&request.group_id);
        }
        Ok(json!([[code_name(code)]]))
    }

    pub(super) fn describe_group(&mut self, version: i16, group_id: String) -> Answer {
        let coordinator = self.brokers.coordinator(&group_id)?;
        let request = describe_groups::Request { groups: vec![group_id], ..Default::default() };
        let response = coordinator.call(version, &request);

        let group = only(&response.groups);
        check(group.error_code)?;
        Ok(json!([group.group_state, group.protocol_type, group.protocol_data, group.members.len()]))
    }

    /// Lists the program's groups at all brokers, sorted by name.
    pub(super) fn list_groups(&mut self, version: i16, states: &Value) -> Answer {
        let request =
            list_groups::Request { states_filter: items(states).map(text).collect(), ..Default::default() };
        let mut groups = Vec::new();
        for connection in &mut self.brokers.connections {
            let response = connection.call(version, &request);
            check(response.error_code)?;
            for group in &response.groups {
                let Some(name) = group.group_id.strip_prefix(&self.prefix) else { continue };
                let state = (version >= 4).then_some(&group.group_state);
                let kind = (version >= 5).then_some(&group.group_type);
                groups.push(json!([name, group.protocol_type, state, kind]));
            }
        }
        groups.sort_by_key(|group| text(&group[0]));
        Ok(Value::Array(groups))
    }

    pub(super) fn delete_group(&mut self, version: i16, group_id: String) -> Answer {
        let coordinator = self.brokers.coordinator(&group_id)?;
        let response = coordinator.call(version, &delete_groups::Request { groups_names: vec![group_id] });
        Ok(code_name(only(&response.results).error_code))
    }

    /// The key of a partition in an answer, such as `a/0`.
    fn key(&self, topic: &str, partition: i32) -> String {
        format!("{}/{partition}", topic.strip_prefix(&self.prefix).unwrap_or(topic))
    }
}
