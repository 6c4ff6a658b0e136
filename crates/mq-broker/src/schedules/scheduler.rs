//! The task that fires the schedules of the partitions which this broker leads. It only carries out their [`Agenda`]s.

use super::{Refusals, obstacle};
use crate::amqp::{check_user_ids, keep_topic};
use crate::api::{self, Error};
use crate::clients::quotas;
use crate::session::judge;
use crate::tenure::{Tenure, tenure_of};
use futures::{StreamExt, stream};
use mq_auth::{Meter, Permission, Session};
use mq_model::access::Operation::Write;
use mq_model::config::TopicConfig;
use mq_model::image::Image;
use mq_model::schedules::{Agenda, DueTick, OfferTick, StoredSchedule};
use mq_node::{Node, wall_ms};
use mq_types::{Index, QuorumId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// How often the task looks for new metadata, new leaderships and jumps of the clock.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest time between two looks at all partitions, so that many rounds that end together cause few.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// How many offers are open at a time. Those of one partition share their syncs.
const OFFERS_MAX_COUNT: usize = 256;

/// The state that the task shares with its rounds. A round offers the due ticks of one partition.
struct Scheduler {
    node: Arc<Node>,
    refusals: Arc<Refusals>,
    /// One permit for each offer that may be open.
    offers: Semaphore,
}

/// A partition with schedules that are not paused.
#[derive(Default)]
struct Partition {
    schedules: Vec<Arc<StoredSchedule>>,
    /// `None`: this broker does not lead the partition, or a round has taken this along.
    led: Option<Led>,
}

/// The agenda of one leadership.
struct Led {
    tenure: Tenure,
    /// The revision of the image whose schedules the agenda has.
    revision: Index,
    agenda: Agenda,
}

/// The state of the task.
#[derive(Default)]
struct Partitions {
    revision: Index,
    by_quorum: BTreeMap<QuorumId, Partition>,
    rounds: JoinSet<(QuorumId, Led)>,
    /// The partitions that have a round.
    busy: BTreeSet<QuorumId>,
}

/// Runs until it is dropped.
pub(crate) async fn fire_schedules(node: Arc<Node>, refusals: Arc<Refusals>) {
    let scheduler = Arc::new(Scheduler { node, refusals, offers: Semaphore::new(OFFERS_MAX_COUNT) });
    let images = &scheduler.node.images;
    let mut partitions = Partitions::default();
    loop {
        partitions.follow(&images.current());
        let mut wake_at = Instant::now() + partitions.start_rounds(&scheduler);
        scheduler.forget_refusals();
        if partitions.by_quorum.is_empty() && partitions.busy.is_empty() {
            images.after(partitions.revision).await;
            continue;
        }

        loop {
            tokio::select! {
                () = sleep_until(wake_at) => break,
                Some(ended) = partitions.rounds.join_next() => {
                    // A round is cancelled only when the broker stops.
                    let Ok((quorum, led)) = ended else { return };
                    partitions.busy.remove(&quorum);
                    partitions.by_quorum.entry(quorum).and_modify(|partition| partition.led = Some(led));
                    wake_at = wake_at.min(Instant::now() + POLL_INTERVAL_MIN);
                }
            }
        }
    }
}

impl Partitions {
    /// Sorts the schedules of new metadata by their partitions. A standby has no live topics, and so gets none.
    fn follow(&mut self, image: &Image) {
        if std::mem::replace(&mut self.revision, image.revision) == image.revision {
            return;
        }

        self.by_quorum.values_mut().for_each(|partition| partition.schedules.clear());
        for schedule in image.schedules.values() {
            let may_fire = !schedule.is_paused && image.catalog.hand_over.is_none();
            if may_fire && let Some((_, partition)) = image.partition_of_schedule(schedule) {
                self.by_quorum.entry(partition.quorum).or_default().schedules.push(Arc::clone(schedule));
            }
        }
        self.by_quorum.retain(|_, partition| !partition.schedules.is_empty());
    }

    /// Starts a round for each partition with due ticks, and returns when to call this again.
    fn start_rounds(&mut self, scheduler: &Arc<Scheduler>) -> Duration {
        let now_ms = wall_ms();
        let mut pause = POLL_INTERVAL;
        for (&quorum, partition) in &mut self.by_quorum {
            if self.busy.contains(&quorum) {
                continue;
            }
            let earlier = partition.led.take();
            let Some(tenure) = tenure_of(&scheduler.node, quorum) else { continue };
            let new = || Led { tenure, revision: Index(0), agenda: Agenda::default() };
            let mut led = earlier.filter(|led| led.tenure == tenure).unwrap_or_else(new);
            if std::mem::replace(&mut led.revision, self.revision) != self.revision {
                led.agenda.follow(&partition.schedules, now_ms);
            }

            let due = led.agenda.due(now_ms);
            if due.is_empty() {
                let until_wake = led.agenda.wake_ms().map(|ms| Duration::from_millis(ms.abs_diff(now_ms)));
                pause = pause.min(until_wake.unwrap_or(pause));
                partition.led = Some(led);
                continue;
            }
            let scheduler = Arc::clone(scheduler);
            self.busy.insert(quorum);
            self.rounds.spawn(async move {
                scheduler.offer_all(quorum, due, &mut led.agenda).await;
                (quorum, led)
            });
        }
        pause.max(POLL_INTERVAL_MIN)
    }
}

/// The result of an offer that has not failed.
struct Offered {
    /// The schedule's last tick.
    last_ms: Option<i64>,
    /// The pause that the quota of the schedule's user demands.
    pause: Duration,
}

impl Scheduler {
    async fn offer_all(&self, quorum: QuorumId, due: Vec<DueTick>, agenda: &mut Agenda) {
        let offers = stream::iter(due).map(|tick| async move {
            let _permit = self.offers.acquire().await;
            let outcome = self.offer(quorum, &tick).await;
            (tick.schedule, outcome)
        });

        let mut outcomes = offers.buffer_unordered(OFFERS_MAX_COUNT);
        while let Some((schedule, outcome)) = outcomes.next().await {
            let name = &schedule.definition.name;
            let now_ms = wall_ms();
            self.refusals.note(name, outcome.as_ref().err());
            match outcome {
                Ok(Some(Offered { last_ms, pause })) => {
                    agenda.hold(name, pause.as_millis() as u64, now_ms);
                    agenda.answered(name, last_ms, now_ms);
                }
                Ok(None) | Err(_) => agenda.failed(name, now_ms),
            }
        }
    }

    /// `None`: the schedule has an [`obstacle`], which the controller's leader reports.
    async fn offer(&self, quorum: QuorumId, tick: &DueTick) -> Result<Option<Offered>, Error> {
        let node = &*self.node;
        let image = node.images.current();
        let schedule = &tick.schedule;
        let found = image.partition_of_schedule(schedule).filter(|(_, partition)| partition.quorum == quorum);
        let Some((topic, _)) = found else { return Ok(None) };
        if obstacle(node, &image, schedule).is_some() {
            return Ok(None);
        }

        let batch = schedule.definition.batch(tick.at_ms, wall_ms());
        let size_bytes = batch.len_bytes();
        let session = schedule.acting_user.as_ref().map(Session::acting_for);
        if let Some(session) = &session {
            // In the mode `observe`, the audit log names a permission that the user lacks.
            let authorize =
                |permission: Permission<'_>| node.security.authority.authorize(session, permission);
            judge(node, session, None, Permission::topic(Write, &topic.name), authorize)?;
            check_user_ids(node, session, topic, &batch)?;
        }
        keep_topic(node, topic).await?;

        let batch = node.validate_and_compress(&batch, &TopicConfig::of(topic), None)?;
        let produce = api::Produce { quorum, batch, acks: api::Acks::Majority, expected_next_offset: None };
        let request = api::Request::OfferTick(Box::new(OfferTick { tick: tick.clone(), produce }));
        match node.submit_batch(quorum, request, size_bytes).await? {
            api::Reply::OtherLastTick(last_ms) => Ok(Some(Offered { last_ms, pause: Duration::ZERO })),
            api::Reply::Ticked => {
                let pause = session.map(|session| quotas::charge(node, &session, Meter::BytesIn, size_bytes));
                Ok(Some(Offered { last_ms: Some(tick.at_ms), pause: pause.unwrap_or_default() }))
            }
            _ => Err(Error::WRONG_REPLY),
        }
    }

    fn forget_refusals(&self) {
        let image = self.node.images.current();
        self.refusals.retain(|name| {
            let schedule = image.schedules.get(name).filter(|schedule| !schedule.is_paused);
            let found = schedule.and_then(|schedule| image.partition_of_schedule(schedule));
            found.is_some_and(|(_, partition)| tenure_of(&self.node, partition.quorum).is_some())
        });
    }
}
