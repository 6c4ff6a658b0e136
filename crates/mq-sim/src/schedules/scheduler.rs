//! The counterpart of the broker's task that fires schedules. It carries out an [`Agenda`] for each tenure of the partition, by
//! its own process's wall clock and image. An offer may reach the engine late: after it has timed out, or after the tenure.

use super::TickJudge;
use super::judge::{Offer, Readings};
use crate::broker::Broker;
use crate::context::SimContext;
use crate::event_queue::CallId;
use crate::fault_kind::FaultKind;
use crate::fetch::ReplyTo;
use crate::random::Random;
use crate::{payload, sometimes};
use mq_engine::PartitionView;
use mq_model::Now;
use mq_model::api::{Acks, Outcome, Produce, Reply, Request};
use mq_model::image::Image;
use mq_model::schedules::{Agenda, DueTick, OfferTick, ScheduleDefinition};
use mq_queues::client::tenure::Tenure;
use mq_types::{Index, QuorumId};
use std::collections::BTreeMap;
use std::sync::Arc;

const DELAY_MS_MAX: u64 = 3_000;

/// The scheduler of one process.
pub(crate) struct Scheduler {
    random: Random,
    timeout_ms: u64,
    led: Option<Led>,
    /// The offers without an outcome, each with its deadline by the monotonic clock. No others are made until all have ended.
    round: BTreeMap<CallId, (u64, DueTick)>,
    /// The offers on their way to the engine, each with its arrival by the monotonic clock.
    delayed: Vec<(u64, CallId, OfferTick)>,
}

/// The agenda of one tenure.
struct Led {
    tenure: Tenure,
    /// The revision of the image whose schedules the agenda has.
    revision: Index,
    agenda: Agenda,
    /// What the wall clock has shown since the last reply for each schedule.
    readings: BTreeMap<String, Readings>,
}

impl Scheduler {
    pub(crate) fn new(seed: u64) -> Scheduler {
        let mut random = Random::new(seed, "scheduler");
        let timeout_ms = random.scaled(200..=10_000);
        Scheduler { random, timeout_ms, led: None, round: BTreeMap::new(), delayed: Vec::new() }
    }

    /// Ends an offer, unless it has timed out before. `None`: it times out now.
    pub(crate) fn end_offer(&mut self, call: CallId, outcome: Option<Outcome>, now_ms: i64) {
        let Some((_, tick)) = self.round.remove(&call) else { return };
        let led = self.led.as_mut().expect("the agenda lasts until its round has ended");
        let name = &tick.schedule.definition.name;
        let last_ms = match outcome {
            Some(Ok(Reply::Ticked)) => Some(tick.at_ms),
            Some(Ok(Reply::OtherLastTick(last_ms))) => {
                sometimes!("schedules: a partition corrected an agenda");
                last_ms
            }
            Some(Ok(other)) => panic!("this is no reply to the offer of a tick: {other:?}"),
            Some(Err(_)) | None => return led.agenda.failed(name, now_ms),
        };

        led.agenda.hold(name, 0, now_ms);
        led.agenda.answered(name, last_ms, now_ms);
        led.readings.insert(name.clone(), Readings::of(now_ms));
    }

    fn time_out(&mut self, now: Now) {
        let overdue = self.round.iter().filter(|(_, (deadline_ms, _))| *deadline_ms <= now.monotonic_ms);
        for call in Vec::from_iter(overdue.map(|(call, _)| *call)) {
            sometimes!("schedules: an offer timed out");
            self.end_offer(call, None, now.wall_ms);
        }
    }

    fn start_round(
        &mut self,
        image: &Image,
        views: &BTreeMap<QuorumId, PartitionView>,
        now: Now,
        judge: &mut TickJudge,
    ) {
        let earlier = self.led.take();
        let running =
            image.schedules.values().filter(|it| !it.is_paused && image.catalog.hand_over.is_none());
        let schedules = Vec::from_iter(running.map(Arc::clone));
        let Some((_, partition)) = schedules.first().and_then(|it| image.partition_of_schedule(it)) else {
            return;
        };
        let quorum = partition.quorum;
        let Some(tenure) = views.get(&quorum).and_then(|view| Tenure::of(view.term, view.serving)) else {
            return;
        };

        let new = || Led { tenure, revision: Index(0), agenda: Agenda::default(), readings: BTreeMap::new() };
        let mut led = earlier.filter(|led| led.tenure == tenure).unwrap_or_else(new);
        if std::mem::replace(&mut led.revision, image.revision) != image.revision {
            led.agenda.follow(&schedules, now.wall_ms);
        }
        for schedule in &schedules {
            let readings = led.readings.entry(schedule.definition.name.clone());
            readings.or_insert(Readings::of(now.wall_ms)).add(now.wall_ms);
        }

        for tick in led.agenda.due(now.wall_ms) {
            let call = CallId(self.random.draw());
            let readings = led.readings[&tick.schedule.definition.name];
            judge.offered(call, Offer { schedule: Arc::clone(&tick.schedule), readings });
            self.offer(call, quorum, tick, now);
        }
        self.led = Some(led);
    }

    fn offer(&mut self, call: CallId, quorum: QuorumId, tick: DueTick, now: Now) {
        // The key tells the judge which offer has become the record.
        let key = Some(call.0.to_be_bytes().to_vec());
        let definition = ScheduleDefinition { key, ..tick.schedule.definition.clone() };
        let batch = payload::validated(&definition.batch(tick.at_ms, now.wall_ms));
        let produce = Produce { quorum, batch, acks: Acks::Majority, expected_next_offset: None };

        let delay_ms = if self.random.one_in(12) { self.random.scaled(100..=DELAY_MS_MAX) } else { 0 };
        self.round.insert(call, (now.monotonic_ms + self.timeout_ms, tick.clone()));
        self.delayed.push((now.monotonic_ms + delay_ms, call, OfferTick { tick, produce }));
    }
}

impl Broker {
    /// Offers the ticks that are due, if the run has schedules.
    pub(crate) fn run_scheduler(&mut self, context: &mut SimContext) {
        let now = self.clock.read(context.now_us());
        let Some(process) = &mut self.process else { return };
        let Some((scheduler, judge)) = process.scheduler.as_mut().zip(context.tick_judge.as_mut()) else {
            return;
        };
        scheduler.time_out(now);
        if scheduler.round.is_empty() {
            scheduler.start_round(&process.image, &process.views, now, judge);
        }

        let arrived =
            Vec::from_iter(scheduler.delayed.extract_if(.., |(at_ms, ..)| *at_ms <= now.monotonic_ms));
        // A stop at a random time seldom falls between the two entries of a tick. A standby's faults end at no fixed time.
        let may_stop = self.config.faults.contains_key(&FaultKind::StopAtOperation)
            && context.now_us() < self.config.safety_us
            && !self.config.has_standby;
        if may_stop && !arrived.is_empty() && scheduler.random.one_in(12) {
            self.disk.plan_stop(scheduler.random.below(6));
        }

        for (_, call, offer) in arrived {
            let quorum = offer.produce.quorum;
            self.request_engine(
                quorum,
                Request::OfferTick(Box::new(offer)),
                (call, ReplyTo::Scheduler),
                context,
            );
        }
    }
}
