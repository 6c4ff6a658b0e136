//! The owner of the recurring schedules. It changes them, works on their queue, and trims and moves their partition.
//! [`crate::schedules`] has the rules.

use super::admin::AdminAction;
use super::decisions::{presumed_leader, queue_change};
use super::{ClientIo, Clients, Purpose};
use crate::broker::Broker;
use crate::client_api::{ClientRequest, ClientResponse};
use crate::event_queue::Event;
use crate::random::Random;
use crate::run_config::RunConfig;
use crate::schedules::{CRON, TICKS};
use bytes::Bytes;
use mq_model::api;
use mq_model::controller::{Configure, QueueAction, Request};
use mq_model::image::{ActingUser, Image, Topic};
use mq_model::queues::{Ack, Acknowledge, Operation, Pull, Reply, Token, Verdict};
use mq_model::schedules::{ScheduleAction, ScheduleChange, ScheduleDefinition, StoredSchedule};
use mq_types::{Offset, TopicId};
use std::sync::Arc;

const TOPIC_ID: TopicId = TopicId([25; 16]);
const QUEUE: &str = "runs";
const TURN_US: u64 = 200_000;
const LOCK_MS: u32 = 4_000;

/// What the owner does with a schedule besides setting it again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Treatment {
    Steady,
    Paused,
    /// It is also paused, deleted, and set with other intervals.
    Changed,
}

struct Owned {
    definition: ScheduleDefinition,
    treatment: Treatment,
    /// The schedule as it was first stored.
    first: Option<Arc<StoredSchedule>>,
}

pub(super) struct Owner {
    random: Random,
    schedules: Vec<Owned>,
    /// The records that the worker holds.
    held: Vec<Token>,
}

impl Owner {
    pub(super) fn new(config: &RunConfig) -> Owner {
        let mut random = Random::new(config.seed, "owner of schedules");
        let mut define = |name: &str, every_ms| ScheduleDefinition {
            name: name.to_owned(),
            topic: TICKS.to_owned(),
            every_ms,
            // A power cut tears a write only between its sectors.
            value: Some(vec![0; random.scaled(200..=4_000) as usize]),
            ..ScheduleDefinition::default()
        };
        let mut definitions = vec![
            (define("fast", 1_000), Treatment::Steady),
            (define("slow", 4_700), Treatment::Steady),
            (
                ScheduleDefinition { cron: CRON.to_owned(), skips_missed: true, ..define("cron", 0) },
                Treatment::Paused,
            ),
            (define("changed", 2_000), Treatment::Changed),
        ];
        if config.has_skipping_schedule() {
            let skipping = ScheduleDefinition { skips_if_unfinished: true, ..define("skipping", 2_000) };
            definitions.push((skipping, Treatment::Steady));
        }

        let schedules = definitions.into_iter().map(|(definition, treatment)| Owned {
            definition,
            treatment,
            first: None,
        });
        Owner { random, schedules: schedules.collect(), held: Vec::new() }
    }

    pub(super) fn answered(&mut self, answer: &ClientResponse) {
        if let ClientResponse::Engine(Ok(api::Reply::Queue(Reply::Pulled(pulled)))) = answer {
            self.held.extend(pulled.deliveries.iter().map(|delivery| delivery.token));
        }
    }

    /// The changes to send now. After the faults, they only create the schedules that are missing.
    fn changes(&mut self, image: &Image, has_faults: bool) -> Result<Vec<Request>, String> {
        let mut changes = Vec::new();
        for owned in &mut self.schedules {
            let stored = image.schedules.get(&owned.definition.name);
            let action = match stored {
                None => self.random.one_in(4).then(set),
                Some(stored) => {
                    owned.check_steady(stored)?;
                    if has_faults { owned.draw_action(stored, &mut self.random) } else { None }
                }
            };
            if action.is_some() {
                let change = Box::new(ScheduleChange { definition: owned.definition.clone(), action });
                changes.push(Request::ChangeSchedule { change, validate_only: false });
            }
        }
        Ok(changes)
    }

    /// The worker's next request. It often holds a record for longer than an interval.
    fn work(&mut self, accepted: &mut impl Extend<Offset>) -> Option<Operation> {
        if !self.held.is_empty() && self.random.one_in(6) {
            accepted.extend(self.held.iter().map(|token| Offset(token.offset)));
            let acks = vec![Ack::new(Verdict::Accept, std::mem::take(&mut self.held))];
            return Some(Operation::Acknowledge(Acknowledge { acks }));
        }

        let pull = Pull { records_max: 64, bytes_max: u64::MAX, lock_ms: LOCK_MS, ..Pull::default() };
        self.random.one_in(2).then_some(Operation::Pull(pull))
    }
}

impl Owned {
    fn check_steady(&mut self, stored: &Arc<StoredSchedule>) -> Result<(), String> {
        let first = self.first.get_or_insert_with(|| Arc::clone(stored));
        if self.treatment == Treatment::Steady && first != stored {
            return Err(format!("R2: setting {} again has changed it", self.definition.name));
        }
        Ok(())
    }

    fn draw_action(&mut self, stored: &StoredSchedule, random: &mut Random) -> Option<ScheduleAction> {
        let is_changed = self.treatment == Treatment::Changed;
        match random.below(100) {
            0..3 => Some(set()),
            3..9 if stored.is_paused => Some(ScheduleAction::Pause(false)),
            9 if self.treatment != Treatment::Steady => Some(ScheduleAction::Pause(true)),
            10 if is_changed => Some(ScheduleAction::Delete(())),
            11 if is_changed => {
                self.definition.every_ms = random.between(1_000..=5_000);
                Some(set())
            }
            _ => None,
        }
    }
}

fn set() -> ScheduleAction {
    ScheduleAction::Set(ActingUser::default())
}

/// The next request that the topic and its queue need; `None`: they exist.
fn next_creation(image: &Image, config: &RunConfig) -> Option<Request> {
    let Some(topic) = image.topic(TICKS) else {
        return Some(Request::CreateTopic {
            name: TICKS.to_owned(),
            topic_id: TOPIC_ID,
            partition_count: Some(1),
            replication_factor: Some(3),
            configs: [("retention.ms".to_owned(), "-1".to_owned())].into(),
            validate_only: false,
        });
    };
    if !config.has_skipping_schedule() || topic.queues.contains_key(QUEUE) {
        return None;
    }

    let set =
        [("attempts.max", "-1"), ("backoff.ms", "0")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    let configure =
        Configure { topic_id: Bytes::from_static(&TOPIC_ID.0), set: set.into(), ..Configure::default() };
    Some(queue_change(QUEUE, QueueAction::Configure(configure)))
}

impl Clients {
    /// Lets the owner of the schedules act.
    pub(crate) fn run_schedules(&mut self, brokers: &[Broker], io: &mut ClientIo<'_>) -> Result<(), String> {
        let random = &mut self.owner.random;
        io.context.schedule_after(random.between(TURN_US / 2..=TURN_US * 3 / 2), Event::SchedulesTurn);
        let image = Arc::clone(&io.context.newest_image);
        if let Some(request) = next_creation(&image, &self.config) {
            if self.metadata.brokers >= self.config.brokers && random.one_in(2) {
                self.send_admin(AdminAction::Other, request, io);
            }
            return Ok(());
        }

        for request in self.owner.changes(&image, self.healed_at_us.is_none())? {
            self.send_admin(AdminAction::Other, request, io);
        }
        self.use_partition(image.topic(TICKS).expect("the topic was created"), brokers, io);
        Ok(())
    }

    fn use_partition(&mut self, topic: &Topic, brokers: &[Broker], io: &mut ClientIo<'_>) {
        let quorum = topic.partitions[0].quorum;
        let end = io.context.history.batches().end(quorum);
        let judge = io.context.tick_judge.as_mut().expect("this run has schedules");
        let mut requests = Vec::new();
        if let Some(queue) = topic.queues.get(QUEUE)
            && let Some(operation) = self.owner.work(&mut judge.accepted)
        {
            requests.push(ClientRequest::Queue { quorum, request: operation.on(queue.id) });
        }

        match self.owner.random.below(50) {
            _ if self.healed_at_us.is_some() => {}
            // The judge of a standby knows only the records that were copied.
            0..2 if self.config.trims && !self.config.has_standby => {
                judge.deleted_below = end;
                requests.push(ClientRequest::DeleteRecords { quorum, before: Some(end) });
            }
            2..4 if self.config.transfers => {
                requests.push(ClientRequest::TransferLeader { quorum, to: None });
            }
            4 if self.config.moves => self.reassign(TICKS.to_owned(), 0, io),
            _ => {}
        }

        let broker = presumed_leader(quorum, brokers, &mut self.owner.random);
        for request in requests {
            self.send_request(broker, request, Purpose::Schedules, io);
        }
    }
}
