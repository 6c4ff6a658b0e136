//! Connects the publishers to the cluster: creates their topics, sends their requests, and hands them the responses.

use super::{
    CallKind, Host, NO_LEADER, NO_REPLY, PARTITIONS_COUNT, Partition, PublisherCall, SOURCE, TARGETS, TOPICS,
};
use crate::broker::{Broker, broker_index};
use crate::client_api::{ClientRequest, ClientResponse};
use crate::clients::admin::AdminAction;
use crate::clients::{ClientIo, Clients, Purpose, leader_hint};
use crate::event_queue::Event;
use bytes::Bytes;
use mq_model::controller::{self, Configure, QueueAction, QueueChange};
use mq_model::queues::Operation;
use mq_types::{Term, TopicId};

const TOPIC_IDS: [TopicId; 2] = [TopicId([21; 16]), TopicId([22; 16])];
const QUEUE: &str = "work";
const TURN_US: u64 = 60_000;

impl Clients {
    pub(crate) fn run_publishers(&mut self, brokers: &[Broker], io: &mut ClientIo<'_>) -> Result<(), String> {
        let all = self.publishers.as_mut().expect("this run has publishers");
        io.context.schedule_after(all.random.between(TURN_US / 2..=TURN_US * 3 / 2), Event::PublishersTurn);
        if all.partitions.is_empty() {
            if all.random.one_in(5) {
                self.create_topics_of_publishers(io);
            }
            return Ok(());
        }
        for (host, broker) in brokers.iter().enumerate() {
            if all.hosts[host].incarnation != broker.incarnation {
                all.hosts[host] = Host { incarnation: broker.incarnation, ..Host::default() };
            }
            all.run_host(host, brokers, self.is_draining, io.context.now_us());
        }
        for target in TARGETS {
            if all.random.one_in(if self.is_draining { 4 } else { 12 }) {
                all.ask_queue(0, target, CallKind::Purge, Operation::Purge(false));
            }
        }
        for (call, mut request) in std::mem::take(&mut all.outbox) {
            let all = self.publishers.as_mut().expect("this run has publishers");
            let (informant, partition) =
                (all.random.below(brokers.len() as u64) as usize, &mut all.partitions[call.partition]);
            let view =
                brokers[informant].process.as_ref().and_then(|process| process.views.get(&partition.quorum));
            if let Some((leader, view)) = view.and_then(|view| Some((view.leader?, view)))
                && view.term > partition.term
            {
                partition.term = view.term;
                partition.leader = broker_index(leader.broker());
            }
            if let ClientRequest::ProduceInTerm(_, term) = &mut request {
                *term = partition.term;
            }
            let broker = match call.kind {
                CallKind::ProducerId => self.metadata.controller.unwrap_or(informant),
                _ => partition.leader,
            };
            self.send_request(broker, request, Purpose::Publisher(call), io);
        }
        self.publishers.as_mut().and_then(|all| all.judge.violation.take()).map_or(Ok(()), Err)
    }

    /// Handles a response; `None`: there was none in time.
    pub(in crate::clients) fn publisher_answered(
        &mut self,
        call: PublisherCall,
        answer: Option<ClientResponse>,
        now_us: u64,
    ) {
        if call.kind == CallKind::ProducerId {
            self.metadata.controller =
                answer.as_ref().map_or(Some(None), leader_hint).unwrap_or(self.metadata.controller);
        }
        let outcome = match answer {
            Some(ClientResponse::Engine(outcome)) => outcome,
            None if call.kind != CallKind::ProducerId => Err(NO_REPLY),
            _ => Err(NO_LEADER),
        };
        let all = self.publishers.as_mut().expect("this run has publishers");
        all.answered(call, outcome, self.healed_at_us.is_some(), now_us);
    }

    /// Takes the next step towards both topics with their queues.
    fn create_topics_of_publishers(&mut self, io: &mut ClientIo<'_>) {
        let (image, mut partitions) = (std::sync::Arc::clone(&self.groups.image), Vec::new());
        for (number, (name, topic_id)) in TOPICS.into_iter().zip(TOPIC_IDS).enumerate() {
            let request = match image.topic(name).map(|topic| (topic, topic.queues.get(QUEUE))) {
                Some((topic, Some(queue))) => {
                    let partition = |quorum| Partition {
                        quorum,
                        topic: topic_id,
                        queue: queue.id,
                        term: Term(0),
                        leader: 0,
                    };
                    partitions.extend(topic.partitions.iter().map(|info| partition(info.quorum)));
                    continue;
                }
                Some((_, None)) => {
                    let limits: &[_] = match number {
                        SOURCE => &[("length.max", "1"), ("dead.letters", "keep")],
                        _ => &[("length.max", "8"), ("overflow", "refuse")],
                    };
                    let set = limits.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
                    let configure = Configure {
                        topic_id: Bytes::copy_from_slice(&topic_id.0),
                        set,
                        ..Configure::default()
                    };
                    let action = Some(QueueAction::Configure(configure));
                    controller::Request::ChangeQueues(QueueChange {
                        name: QUEUE.to_owned(),
                        host: String::new(),
                        action,
                        needs_created_host: false,
                    })
                }
                None if self.metadata.brokers < self.config.brokers => return,
                None => controller::Request::CreateTopic {
                    name: name.to_owned(),
                    topic_id,
                    partition_count: Some(if number == SOURCE { 1 } else { TARGETS.len() as u32 }),
                    replication_factor: Some(3),
                    configs: [("retention.ms".to_owned(), "-1".to_owned())].into(),
                    validate_only: false,
                },
            };
            self.send_admin(AdminAction::Other, request, io);
        }
        if partitions.len() == PARTITIONS_COUNT {
            self.publishers.as_mut().expect("this run has publishers").partitions = partitions;
        }
    }
}
