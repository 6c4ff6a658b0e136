//! The administrator: creates, alters and deletes topics, moves replicas, drains and removes brokers, deletes
//! records, and raises the level.

use super::{ClientIo, Clients, Purpose, history_id};
use crate::broker::broker_id;
use crate::client_api::{ClientRequest, ClientResponse};
use crate::event_queue::Event;
use crate::sometimes;
use mq_checker::history::Fact;
use mq_model::controller::Request;
use mq_model::image::Drain;
use mq_types::{BrokerId, Offset, QuorumId, TopicId};
use std::collections::BTreeMap;

/// How often the clients' metadata are refreshed, in microseconds.
const REFRESH_US: u64 = 150_000;
/// The replication factor of new topics.
const REPLICAS: u32 = 3;
/// The most partitions of the main topic.
const PARTITIONS_MAX: u32 = 6;
/// The topic that exists throughout the run.
pub(crate) const MAIN: &str = "main";

/// The kind of a metadata change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdminAction {
    Create,
    Restore,
    Move,
    Drain,
    Rebalance,
    Other,
}

/// The administrator.
#[derive(Debug, Default)]
pub(super) struct Admin {
    next_us: u64,
    /// Whether a request to create the main topic is under way.
    is_creating: bool,
    topics: u64,
}

impl Admin {
    pub(super) fn answered(&mut self, action: AdminAction, answer: &ClientResponse) {
        let is_done = matches!(answer, ClientResponse::Engine(Ok(_)));
        match action {
            AdminAction::Create => {
                self.is_creating = false;
                if is_done && self.topics > 1 {
                    sometimes!("a topic was created while faults were on");
                }
            }
            AdminAction::Restore if is_done => sometimes!("a deleted topic was restored"),
            AdminAction::Move if is_done => sometimes!("a partition was reassigned"),
            AdminAction::Drain if is_done => sometimes!("a broker was drained"),
            AdminAction::Rebalance if is_done => sometimes!("the cluster was rebalanced"),
            AdminAction::Restore
            | AdminAction::Move
            | AdminAction::Drain
            | AdminAction::Rebalance
            | AdminAction::Other => {}
        }
    }

    pub(super) fn unknown(&mut self, action: AdminAction) {
        self.is_creating &= action != AdminAction::Create;
    }
}

impl Clients {
    /// Sends the next change, if one is due.
    pub(crate) fn administer(&mut self, io: &mut ClientIo<'_>) {
        io.context.schedule_after(REFRESH_US, Event::AdminTurn);
        let now_us = io.context.now_us();
        if !self.metadata.names.contains_key(MAIN) {
            if !self.admin.is_creating && self.metadata.brokers == self.config.brokers {
                self.admin.is_creating = true;
                self.create(MAIN, self.config.partitions, io);
            }
            return;
        }
        let level = self.config.wanted_level(now_us);
        if self.groups.image.level < level {
            let request = Request::RaiseLevel { level: Some(level), validate_only: false };
            self.send_admin(AdminAction::Other, request, io);
        }
        if now_us < self.admin.next_us || self.healed_at_us.is_some() {
            return;
        }
        self.admin.next_us = now_us + self.random.below(2 * self.config.load.admin_us);
        match self.random.below(16) {
            0..8 if self.config.trims => self.delete_records(io),
            8..10 if self.config.trims => self.alter(io),
            0..10 => {}
            10 => {
                let name = format!("side-{}", self.random.below(4));
                self.create(&name, 1, io);
            }
            11..13 => self.delete_topic(io),
            13..15 => self.restore(io),
            _ => self.add_partitions(io),
        }
        if self.config.transfers && self.random.one_in(2) {
            self.transfer_leader(io);
        }
        if self.config.moves && self.random.one_in(3) {
            self.move_replicas(io);
        }
        if self.config.moves && self.random.one_in(6) {
            self.operate(io);
        }
    }

    /// Drains, undrains or removes a broker, or rebalances the cluster. It is the same broker throughout a run, so that
    /// enough others stay.
    fn operate(&mut self, io: &mut ClientIo<'_>) {
        let broker = BrokerId((self.config.seed % self.config.brokers as u64) as u32 + 1);
        let drain = self.metadata.drained.get(&broker).copied();
        // A removal may drop the replicas that were not moved away before.
        let keeps_copies = drain == Some(Drain::Replicas) && self.config.brokers > REPLICAS as usize;
        let validate_only = false;
        let (action, request) = match (drain, self.random.below(3)) {
            (None, 0) => {
                (AdminAction::Rebalance, Request::Rebalance { sizes_bytes: [].into(), validate_only })
            }
            (None, kind) => {
                (AdminAction::Drain, Request::DrainBroker { broker, leaders_only: kind == 1, validate_only })
            }
            (Some(_), 1..) if keeps_copies || self.config.copies_min == 1 => {
                (AdminAction::Other, Request::RemoveBroker { broker, validate_only })
            }
            (Some(_), _) => (AdminAction::Other, Request::UndrainBroker { broker, validate_only }),
        };
        self.send_admin(action, request, io);
    }

    /// Assigns a partition's replicas to other brokers, possibly with another replication factor.
    fn move_replicas(&mut self, io: &mut ClientIo<'_>) {
        let partitions = self.partitions();
        let quorum = *self.random.pick(&partitions);
        let Some(known) = self.metadata.partitions.get(&quorum) else { return };
        self.reassign(known.name.clone(), known.id, io);
    }

    pub(crate) fn reassign(&mut self, topic: String, partition: u32, io: &mut ClientIo<'_>) {
        let mut brokers: Vec<BrokerId> = Vec::new();
        let count = self.random.between(self.config.copies_min..=self.config.brokers.min(4) as u64) as usize;
        while brokers.len() < count {
            let broker = BrokerId(self.random.below(self.config.brokers as u64) as u32 + 1);
            if !brokers.contains(&broker) {
                brokers.push(broker);
            }
        }
        let request = Request::ReassignPartition { topic, partition, brokers, validate_only: false };
        self.send_admin(AdminAction::Move, request, io);
    }

    fn transfer_leader(&mut self, io: &mut ClientIo<'_>) {
        let partitions = self.partitions();
        let quorum = *self.random.pick(&partitions);
        let to = (!self.random.one_in(4)).then(|| broker_id(self.random_broker()));
        let broker = self.leader(quorum);
        self.send_request(broker, ClientRequest::TransferLeader { quorum, to }, Purpose::Transfer, io);
    }

    pub(super) fn send_admin(&mut self, action: AdminAction, request: Request, io: &mut ClientIo<'_>) {
        let broker = self.metadata.controller.unwrap_or_else(|| self.random_broker());
        self.send_request(
            broker,
            ClientRequest::Controller(Box::new(request)),
            Purpose::Controller(action),
            io,
        );
    }

    pub(super) fn create(&mut self, name: &str, partitions: u32, io: &mut ClientIo<'_>) {
        self.admin.topics += 1;
        let mut topic_id = [0; 16];
        topic_id[..8].copy_from_slice(&self.random.draw().to_le_bytes());
        let mut configs = self.config.topic_configs();
        if let Some(bytes) = self.config.retention_bytes {
            configs.insert("retention.bytes".to_owned(), bytes.to_string());
        }
        let request = Request::CreateTopic {
            name: name.to_owned(),
            topic_id: TopicId(topic_id),
            partition_count: Some(partitions),
            replication_factor: Some(REPLICAS),
            configs,
            validate_only: false,
        };
        self.send_admin(AdminAction::Create, request, io);
    }

    fn delete_records(&mut self, io: &mut ClientIo<'_>) {
        let partitions = self.partitions();
        let quorum = *self.random.pick(&partitions);
        let reached = self.slowest_next_offset(quorum).0;
        let before = (!self.random.one_in(8)).then(|| Offset(self.random.below(reached + 1)));
        let broker = self.leader(quorum);
        let send_request = ClientRequest::DeleteRecords { quorum, before };
        let call = self.send_request(broker, send_request, Purpose::Delete { quorum }, io);
        let fact = Fact::DeleteAsked { call: history_id(call), quorum, before };
        io.context.history.fact(io.context.queue.now_us(), fact);
    }

    fn alter(&mut self, io: &mut ClientIo<'_>) {
        let names: Vec<String> = self.metadata.names.keys().cloned().collect();
        let name = self.random.pick(&names).clone();
        let key = "retention.bytes".to_owned();
        let (set, unset) = match self.random.one_in(2) {
            true => (BTreeMap::from([(key, self.random.scaled(8_000..=200_000).to_string())]), Vec::new()),
            false => (BTreeMap::new(), vec![key]),
        };
        if !set.is_empty() {
            let of_topic = self.metadata.partitions.iter().filter(|(_, known)| known.name == name);
            let quorums: Vec<QuorumId> = of_topic.map(|(quorum, _)| *quorum).collect();
            quorums.into_iter().for_each(|quorum| self.metadata.policy(quorum, true, io.context));
        }
        let request = Request::AlterTopicConfigs { name, topic_id: None, set, unset, validate_only: false };
        self.send_admin(AdminAction::Other, request, io);
    }

    pub(super) fn delete_topic(&mut self, io: &mut ClientIo<'_>) {
        let side = self.metadata.names.keys().filter(|name| *name != MAIN);
        let names: Vec<String> = side.cloned().collect();
        if names.is_empty() {
            return;
        }
        let name = self.random.pick(&names).clone();
        let topic_id = self.metadata.names.get(&name).copied();
        self.metadata.deleted(&name, io.context);
        let purge = self.random.one_in(2);
        let request = Request::DeleteTopic { name, topic_id, purge, validate_only: false };
        self.send_admin(AdminAction::Other, request, io);
    }

    fn restore(&mut self, io: &mut ClientIo<'_>) {
        if !self.metadata.trash.is_empty() {
            let topic_id = *self.random.pick(&self.metadata.trash);
            self.send_admin(AdminAction::Restore, Request::RestoreTopic { topic_id }, io);
        }
    }

    fn add_partitions(&mut self, io: &mut ClientIo<'_>) {
        let of_main = self.metadata.partitions.values().filter(|known| known.name == MAIN);
        let partition_count = of_main.count() as u32 + 1;
        if partition_count <= PARTITIONS_MAX {
            let request = Request::AddPartitions {
                name: MAIN.to_owned(),
                topic_id: None,
                partition_count,
                validate_only: false,
            };
            self.send_admin(AdminAction::Other, request, io);
        }
    }
}
