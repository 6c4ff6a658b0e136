//! The attempts in which atomic calls share a transaction.

use super::judge::{self, Judge, Serial};
use super::{Callers, Next, PARTITIONS_COUNT, Running};
use crate::sometimes;
use mq_groups::client::attempt::{Attempt, Stored};
use mq_groups::client::shared::{do_members_try_alone, shared_call};
use mq_model::api::Error;
use mq_model::groups::keys::{KeyId, KeyedCall, Plan};
use mq_model::image::Topic;
use std::collections::BTreeMap;

/// How many calls that may share a transaction begin at the same time.
pub(super) const MEMBERS_COUNT_MAX: u64 = 4;

/// A call in a shared transaction.
pub(super) struct Member {
    pub(super) serial: Serial,
    plan: Plan,
}

impl Member {
    /// The member's part of the shared batch for a partition.
    pub(super) fn values_for(&self, partition: u32, judge: &Judge) -> Vec<Vec<u8>> {
        let records = judge.content(self.serial).records_in(&self.plan).into_iter().zip(&self.plan.batches);
        let records = records.filter(|(_, batch)| batch.partition == partition);
        records.map(|(record, _)| judge::value(self.serial, record)).collect()
    }
}

impl Callers {
    /// Begins one attempt for the calls of each coordinator. Some calls go alone, as on an idle lane.
    pub(super) fn begin_sharing(&mut self, serials: Vec<Serial>, topic: &Topic, now_us: u64) {
        let mut lanes = BTreeMap::<_, Vec<Serial>>::new();
        for serial in serials {
            let coordinator = self.cluster.image.coordinator_of(&self.judge.key(serial).name());
            lanes.entry(coordinator).or_default().push(serial);
        }

        for serials in lanes.into_values() {
            if self.random.one_in(4) || (serials.len() == 1 && self.random.one_in(2)) {
                for serial in serials {
                    self.begin_attempt(serial, topic, now_us);
                }
            } else {
                self.begin_shared(&serials, topic, now_us);
            }
        }
    }

    fn begin_shared(&mut self, serials: &[Serial], topic: &Topic, now_us: u64) {
        let partition_count = self.random.between(1..=PARTITIONS_COUNT.into()) as u32;
        let mut members = Vec::new();
        let mut claimed = Vec::new();
        for &serial in serials {
            let plan = self.judge.begin_attempt(serial).content.plan(topic, partition_count);
            let key = self.judge.key(serial);
            claimed.push(KeyedCall {
                key,
                digest: serial as u64,
                plan: plan.clone(),
                ..KeyedCall::default()
            });
            members.push(Member { serial, plan });
        }

        self.attempts_count += 1;
        let unique = KeyId { high: self.attempts_count, low: 0 };
        let (attempt, step) = Attempt::begin(shared_call(&self.cluster.image, claimed, unique));
        let next = Some((now_us, Next::Step(step)));
        let running = Running { serial: serials[0], members, attempt, next, writing: None, walk: None };
        self.running.insert(self.attempts_count, running);
    }

    pub(super) fn respond_to_members(&mut self, number: u64, answer: &Result<Stored, Error>, now_us: u64) {
        let mut members = self.end_attempt(number).members;
        if let Ok(stored) = answer {
            stored.plan.divide_among(members.iter_mut().map(|member| &mut member.plan));
            if members.len() > 1 {
                sometimes!("atomic calls shared a transaction");
            }
        }

        for Member { serial, plan } in members {
            match answer {
                Err(error) if do_members_try_alone(error) => self.repeats.push((now_us, serial)),
                _ => self.follow_answer(serial, answer.as_ref().err(), now_us),
            }
            let places = answer.clone().map(|_| self.judge.content(serial).places_in(&plan));
            self.judge.answered(serial, places);
        }
    }
}
