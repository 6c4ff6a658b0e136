//! A cluster of any size whose moves end at once. Commands change the image in place, because copying it for each
//! replica would take too long.

use crate::images::{AT_MS, directory};
use mq_controller::{ClusterCommand, Command, Controller, LeaderView, Options, Plan, place_replicas};
use mq_model::api::Error;
use mq_model::controller::{Move, Reply, Request};
use mq_model::image::{BrokerInfo, Image};
use mq_types::persist::Snapshot;
use mq_types::{BrokerId, Level, Levels, QuorumId, TopicId};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The brokers of each partition, the preferred leader first.
pub(super) type Placement = Vec<Vec<u32>>;

/// Brokers are numbered from 1, and topics from 0.
#[derive(Default)]
pub(super) struct Cluster {
    pub(super) image: Image,
    /// The rack of each broker that may hold replicas; 0: none is named.
    pub(super) racks: BTreeMap<u32, usize>,
    /// How long the last request took to plan.
    pub(super) planning_time: Duration,
    last_broker: u32,
}

/// How many replicas the moves copy.
pub(super) fn copy_count(moves: &[Move]) -> usize {
    moves.iter().flat_map(|one| one.to.iter().filter(|broker| !one.from.contains(broker))).count()
}

impl Cluster {
    pub(super) fn in_racks(racks: &[usize]) -> Cluster {
        let mut cluster = Cluster::default();
        cluster.image.level = Level::FOURTEENTH;
        racks.iter().for_each(|rack| cluster.join(*rack));
        cluster
    }

    pub(super) fn join(&mut self, rack: usize) {
        self.last_broker += 1;
        self.racks.insert(self.last_broker, rack);
        let info = BrokerInfo {
            directory: directory(self.last_broker.try_into().unwrap()),
            rack: "r".repeat(rack),
            levels: Levels::SUPPORTED,
            ..BrokerInfo::default()
        };
        self.apply(&Command::RegisterBroker { broker: BrokerId(self.last_broker), info });
    }

    fn next_topic(&self) -> (String, TopicId) {
        let number = self.image.topics.len() as u128;
        (number.to_string(), TopicId((1_000 + number).to_be_bytes()))
    }

    pub(super) fn create(&mut self, partition_count: usize, replication_factor: usize) {
        let (name, topic_id) = self.next_topic();
        self.ask(Request::CreateTopic {
            name,
            topic_id,
            partition_count: Some(partition_count as u32),
            replication_factor: Some(replication_factor as u32),
            configs: BTreeMap::new(),
            validate_only: false,
        });
    }

    /// Creates topics with three replicas, without a snapshot for each.
    pub(super) fn create_many(&mut self, topic_count: u32, partition_count: u32) {
        for _ in 0..topic_count {
            let (name, topic_id) = self.next_topic();
            let placement = place_replicas(&self.image, &LeaderView::default(), partition_count, 3).unwrap();
            let configs = BTreeMap::new();
            self.apply(&Command::CreateTopic { topic_id, name, configs, replication_factor: 3, placement });
        }
        self.finish_moves();
    }

    pub(super) fn grow(&mut self, topic: usize, added_count: usize) -> Vec<Move> {
        let partition_count = (self.placement(topic).len() + added_count) as u32;
        let name = topic.to_string();
        self.ask(Request::AddPartitions { name, topic_id: None, partition_count, validate_only: false })
    }

    pub(super) fn drain(&mut self, broker: u32) -> Vec<Move> {
        self.racks.remove(&broker);
        self.ask(Request::DrainBroker { broker: BrokerId(broker), leaders_only: false, validate_only: false })
    }

    pub(super) fn undrain(&mut self, broker: BrokerId) {
        self.racks.insert(broker.0, self.image.brokers[&broker].rack.len());
        self.ask(Request::UndrainBroker { broker, validate_only: false });
    }

    pub(super) fn remove_drained_of_leaders(&mut self, broker: u32) -> Vec<Move> {
        self.racks.remove(&broker);
        self.ask(Request::DrainBroker { broker: BrokerId(broker), leaders_only: true, validate_only: false });
        self.ask(Request::RemoveBroker { broker: BrokerId(broker), validate_only: false })
    }

    pub(super) fn rebalance(&mut self, sizes_bytes: BTreeMap<QuorumId, u64>) -> Vec<Move> {
        self.ask(Request::Rebalance { sizes_bytes, validate_only: false })
    }

    /// The request passes through its byte format, and the image through a snapshot.
    pub(super) fn plan(&mut self, request: Request) -> Result<Plan, Error> {
        assert_eq!(Request::decode(&request.encode()).as_ref(), Ok(&request));
        let snapshot = Snapshot { index: self.image.revision, data: self.image.encode() };
        let controller = Controller::recover(&snapshot, Options::default()).unwrap();

        let begun = Instant::now();
        let plan = controller.plan(&LeaderView::default(), AT_MS, request);
        self.planning_time = begun.elapsed();
        plan
    }

    fn ask(&mut self, request: Request) -> Vec<Move> {
        let reply = match self.plan(request).unwrap() {
            Plan::Reply(reply) => reply,
            Plan::Propose(command) => self.apply(&command),
            Plan::ProposeWithMoves(command, moves) => {
                self.apply(&command);
                self.apply(&Command::Cluster(ClusterCommand::Move { moves, balanced: Vec::new() }))
            }
        };
        self.finish_moves();
        if let Reply::Moves(moves) = reply { moves } else { Vec::new() }
    }

    pub(super) fn apply(&mut self, command: &Command) -> Reply {
        let index = self.image.revision.next();
        mq_controller::apply(&mut self.image, command, index, AT_MS).unwrap()
    }

    pub(super) fn finish_moves(&mut self) {
        for (_, partition) in self.image.clone().partitions() {
            let quorum = partition.quorum;
            let assignment = &partition.assignment;
            for info in assignment.replicas.iter().filter(|info| info.accepted_directory.is_none()) {
                let directory = directory(info.replica.broker().0 as u8);
                self.apply(&Command::AcceptReplica { quorum, replica: info.replica, directory });
            }
            if !assignment.removing.is_empty() {
                let replicas = assignment.removing.iter().map(|info| info.replica).collect();
                self.apply(&Command::MembersRemoved { quorum, replicas, revivals: assignment.revivals });
            }
        }
        self.image.replicas_to_delete.clear();
    }

    pub(super) fn placement(&self, topic: usize) -> Placement {
        let partitions = self.image.topic(&topic.to_string()).unwrap().partitions.iter();
        partitions.map(|partition| partition.assignment.ids().map(|id| id.broker().0).collect()).collect()
    }

    pub(super) fn placements(&self) -> Vec<Placement> {
        (0..self.image.topics.len()).map(|topic| self.placement(topic)).collect()
    }

    /// How many of these replicas each broker has.
    pub(super) fn replicas(&self, placement: &[Vec<u32>]) -> Vec<u64> {
        self.sums(&mut placement.iter().flatten().map(|broker| (*broker, 1)))
    }

    /// How many of these partitions each broker leads.
    pub(super) fn leaders(&self, placement: &[Vec<u32>]) -> Vec<u64> {
        self.sums(&mut placement.iter().map(|brokers| (brokers[0], 1)))
    }

    /// How many bytes each broker holds.
    pub(super) fn bytes(&self, sizes_bytes: &BTreeMap<QuorumId, u64>) -> Vec<u64> {
        self.sums(&mut self.image.partitions().flat_map(|(_, partition)| {
            partition.assignment.ids().map(|id| (id.broker().0, sizes_bytes[&partition.quorum]))
        }))
    }

    fn sums(&self, amounts: &mut dyn Iterator<Item = (u32, u64)>) -> Vec<u64> {
        let mut sums = BTreeMap::from_iter(self.racks.keys().map(|broker| (*broker, 0)));
        for (broker, amount) in amounts {
            *sums.get_mut(&broker).expect("a drained broker holds nothing") += amount;
        }
        sums.into_values().collect()
    }
}
