//! An operator's requests, and the leader's upkeep, on a cluster whose brokers do at once what the image says.

use crate::images::{AT_MS, brokers, create, directory, topic_id};
use crate::log::Log;
use mq_controller::{Command, LeaderView, Options, Plan};
use mq_model::api;
use mq_model::controller::{Reply, Request};
use mq_model::image::{BrokerInfo, Image};
use mq_types::{BrokerId, QuorumId};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct Operator {
    pub(crate) log: Log,
    view: LeaderView,
}

pub(crate) fn info(in_directory: u8) -> BrokerInfo {
    BrokerInfo { directory: directory(in_directory), ..BrokerInfo::default() }
}

pub(crate) fn join(broker: u32, info: BrokerInfo) -> Command {
    Command::JoinBroker { broker: BrokerId(broker), info, seed: 0, replaces: None }
}

impl Operator {
    /// This many brokers, and the topic "a" with this placement, unless that is empty.
    pub(crate) fn of(count: u8, placement: &[&[u32]]) -> Operator {
        Operator::with(Options::default(), count, placement)
    }

    pub(crate) fn with(options: Options, count: u8, placement: &[&[u32]]) -> Operator {
        let mut operator = Operator { log: Log::new(options), view: LeaderView::default() };
        (1..=count).for_each(|broker| operator.apply(&join(broker.into(), info(broker))));
        operator.apply(&create(1, "a", placement));
        operator.finish_moves();
        operator
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        Arc::clone(self.log.controller.image())
    }

    pub(crate) fn silence(&mut self, silent: &[u32]) {
        self.view.silent = brokers(silent).into_iter().collect();
    }

    pub(crate) fn apply(&mut self, command: &Command) {
        self.log.apply(command, 1, AT_MS);
    }

    /// Plans and applies a request. The request, the image and the reply must survive their byte formats.
    pub(crate) fn ask(&mut self, request: Request) -> Result<Reply, String> {
        assert_eq!(Request::decode(&request.encode()).as_ref(), Ok(&request));
        let reply =
            match self.log.controller.plan(&self.view, AT_MS, request).map_err(|error| error.to_string())? {
                Plan::Reply(reply) => reply,
                Plan::ProposeWithMoves(..) => panic!("only the tests of balance expect moves with a command"),
                Plan::Propose(command) => {
                    self.log.add_pending(1, 1, 1);
                    let Some((_, Ok(api::Reply::Controller(reply)))) = self.log.apply(&command, 1, AT_MS)
                    else {
                        panic!("{command:?} was planned, and then refused")
                    };
                    reply
                }
            };
        assert_eq!(Image::decode(&self.image().encode()).as_ref(), Ok(&*self.image()));
        assert_eq!(Reply::decode(&reply.encode()).as_ref(), Ok(&reply));
        Ok(reply)
    }

    /// Creates the topic "a" with the default replication factor.
    pub(crate) fn create(&mut self, partitions: u32) {
        let request = Request::CreateTopic {
            name: "a".to_owned(),
            topic_id: topic_id(1),
            partition_count: Some(partitions),
            replication_factor: None,
            configs: BTreeMap::new(),
            validate_only: false,
        };
        self.ask(request).unwrap();
        self.finish_moves();
    }

    pub(crate) fn reassign(&mut self, to: &[u32]) -> Result<Reply, String> {
        let (topic, brokers) = ("a".to_owned(), brokers(to));
        self.ask(Request::ReassignPartition { topic, partition: 0, brokers, validate_only: false })
    }

    pub(crate) fn drain(&mut self, broker: u32, leaders_only: bool) -> Result<Reply, String> {
        self.ask(Request::DrainBroker { broker: BrokerId(broker), leaders_only, validate_only: false })
    }

    pub(crate) fn undrain(&mut self, broker: u32) -> Result<Reply, String> {
        self.ask(Request::UndrainBroker { broker: BrokerId(broker), validate_only: false })
    }

    pub(crate) fn remove(&mut self, broker: u32) -> Result<Reply, String> {
        self.ask(Request::RemoveBroker { broker: BrokerId(broker), validate_only: false })
    }

    /// What the leader would change without a request, if the silent brokers have been so for long.
    pub(crate) fn due(&self) -> Vec<Command> {
        self.log.controller.upkeep(&self.view, &self.view.silent)
    }

    pub(crate) fn upkeep(&mut self) {
        self.due().iter().for_each(|command| self.apply(command));
        self.finish_moves();
    }

    /// Accepts the new replicas of all partitions, and reports the old ones as removed.
    pub(crate) fn finish_moves(&mut self) {
        for (_, partition) in self.image().partitions() {
            for replica in partition.replica_ids() {
                let directory = directory(replica.broker().0 as u8);
                self.apply(&Command::AcceptReplica { quorum: partition.quorum, replica, directory });
            }
            self.report_removed(partition.quorum);
        }
    }

    pub(crate) fn report_removed(&mut self, quorum: QuorumId) {
        let assignment = self.image().assignment(quorum).unwrap().clone();
        let replicas = assignment.removing.iter().map(|info| info.replica).collect();
        self.apply(&Command::MembersRemoved { quorum, replicas, revivals: assignment.revivals });
    }

    /// The brokers of each partition.
    pub(crate) fn placement(&self) -> Vec<Vec<u32>> {
        let numbers = |brokers: Vec<BrokerId>| brokers.iter().map(|broker| broker.0).collect();
        self.image().partitions().map(|(_, partition)| numbers(partition.assignment.brokers())).collect()
    }

    /// For each broker, how many replicas and how many preferred leaders it has.
    pub(crate) fn loads(&self) -> Vec<(usize, usize)> {
        let placement = self.placement();
        let load = |broker: &BrokerId| {
            let held = placement.iter().filter(|brokers| brokers.contains(&broker.0));
            (held.clone().count(), held.filter(|brokers| brokers[0] == broker.0).count())
        };
        self.image().brokers.keys().map(load).collect()
    }
}
