//! The operator of the groups: watches and sets offsets, makes topics again, and moves coordinators and their leaders.

use super::{CallKind, group_name, positions, record};
use crate::broker::broker_id;
use crate::client_api::ClientRequest;
use crate::clients::admin::AdminAction;
use crate::clients::{ClientIo, Clients, Purpose, history_id};
use mq_checker::history::{GroupFact, GroupId, GroupPartition};
use mq_model::controller;
use mq_model::groups::{Request, Seek};
use mq_model::image::Topic;
use mq_types::Offset;
use std::collections::BTreeMap;

/// How long the members of a group stay away for a seek, in microseconds.
const SEEK_PAUSE_US: u64 = 1_000_000;
/// How far a seek may go beyond what the plain consumers have read, in records.
const SEEK_BEYOND_COUNT_MAX: u64 = 100;
/// The topic that is deleted and created again most often.
const RECREATED: &str = "side-0";

impl Clients {
    pub(super) fn create_coordinators(&mut self, io: &mut ClientIo<'_>) {
        if self.metadata.brokers >= self.config.copies_min as usize {
            self.send_admin(AdminAction::Other, controller::Request::CreateCoordinators, io);
        }
    }

    /// Whether the clients know a topic. If not, they ask for it to be created.
    pub(crate) fn ensure_topic(&mut self, name: &str, io: &mut ClientIo<'_>) -> bool {
        let exists = self.metadata.names.contains_key(name);
        if !exists {
            self.create(name, 1, io);
        }
        exists
    }

    pub(super) fn operate_groups(&mut self, io: &mut ClientIo<'_>) {
        let group = GroupId(self.random.below(self.config.groups.groups.into()) as u32);
        let (quorum, partitions) = (self.groups.coordinator(group), self.groups.partitions(|_| true));
        if partitions.is_empty() {
            return;
        }
        let partition = *self.random.pick(&partitions);
        self.fetch_offsets(group, None, partitions, io);
        if self.healed_at_us.is_some() {
            return;
        }
        match self.random.below(300) {
            0 => {
                for slot in 0..self.groups.members.len() {
                    if self.groups.members[slot].group == group {
                        self.leave(slot, false, io.context.now_us() + SEEK_PAUSE_US, io);
                    }
                }
                self.seek(group, partition, io);
            }
            1..5 => self.seek(group, partition, io),
            5..9 => self.delete_topic(io),
            9..20 => _ = self.ensure_topic(RECREATED, io),
            20..35 => {
                let (leader, to) = (self.coordinator_leader(quorum), Some(broker_id(self.random_broker())));
                self.send_request(
                    leader,
                    ClientRequest::TransferLeader { quorum, to },
                    Purpose::Transfer,
                    io,
                );
            }
            35..39 if self.config.moves => {
                self.reassign(Topic::COORDINATORS_NAME.to_owned(), quorum.0 as u32 - 1, io);
            }
            _ => {}
        }
    }

    fn seek(&mut self, group: GroupId, partition: GroupPartition, io: &mut ClientIo<'_>) {
        let end = self.groups.quorum_of(partition).map_or(0, |quorum| self.slowest_next_offset(quorum).0);
        let offsets =
            BTreeMap::from([(partition, Offset(self.random.between(1..=end + SEEK_BEYOND_COUNT_MAX)))]);
        let request = Seek { group: group_name(group), offsets: positions(&offsets), validate_only: false };
        let call = history_id(self.call_group(group, CallKind::Seek, Request::Seek(request), io));
        record(group, GroupFact::CommitSent { call, by: None, offsets }, io.context);
    }
}
