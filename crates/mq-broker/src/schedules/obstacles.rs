//! Why a schedule cannot fire: what any broker can tell from the metadata, and what only its partition's leader has seen.

use crate::api::Error;
use crate::session::judge;
use crate::tenure::tenure_of;
use mq_auth::{Permission, Session};
use mq_model::access::Operation::Write;
use mq_model::image::Image;
use mq_model::schedules::{StoredSchedule, Timing};
use mq_node::Node;
use mq_node::health::{Finding, Severity};
use mq_types::{FindingCode, QuorumId};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The reason in the metadata why a schedule cannot fire, and what to do. Nothing is audited, since this is asked often.
pub(crate) fn obstacle(node: &Node, image: &Image, schedule: &StoredSchedule) -> Option<String> {
    let topic = &schedule.definition.topic;
    if image.topic(topic).is_none() {
        return Some(format!("topic {topic:?} was deleted; create or restore it, or delete the schedule"));
    }
    if image.partition_of_schedule(schedule).is_none() {
        return Some(format!(
            "topic {topic:?} no longer has partition {}; set the schedule again",
            schedule.partition
        ));
    }

    let user = schedule.acting_user.as_ref()?;
    let session = Session::acting_for(user);
    let allows = |permission: Permission<'_>| node.security.authority.allows(&session, permission);
    if judge(node, &session, None, Permission::topic(Write, topic), allows) {
        return None;
    }
    let why =
        if user.is_deleted { "was deleted".to_owned() } else { format!("may not write to topic {topic:?}") };
    Some(format!(
        "its user {:?} {why}; set the schedule again as a user who may write to the topic",
        user.name
    ))
}

/// The errors with which the last ticks have failed, for the schedules that this broker fires.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<BTreeMap<String, String>>);

impl Refusals {
    /// Notes the outcome of an offer. Errors that pass by themselves have their own findings.
    pub(super) fn note(&self, schedule: &str, error: Option<&Error>) {
        let mut refusals = self.0.lock();
        match error {
            None => drop(refusals.remove(schedule)),
            Some(error) if error.reason().is_transient() => {}
            Some(error) => {
                refusals.insert(schedule.to_owned(), format!("its record is refused: {error}"));
            }
        }
    }

    /// Forgets the schedules that this broker no longer fires.
    pub(super) fn retain(&self, is_fired_here: impl Fn(&str) -> bool) {
        self.0.lock().retain(|schedule, _| is_fired_here(schedule));
    }

    pub(crate) fn of(&self, schedule: &str) -> Option<String> {
        self.0.lock().get(schedule).cloned()
    }
}

/// The findings of this broker. The controller's leader reports the obstacles, because a deleted topic has no leader.
pub(crate) fn findings(node: &Node, image: &Image, refusals: &Refusals) -> Vec<Finding> {
    let mut problems = refusals.0.lock().clone();
    if tenure_of(node, QuorumId::CONTROLLER).is_some() && image.catalog.standby().is_none() {
        for (name, schedule) in image.schedules.iter().filter(|(_, schedule)| !schedule.is_paused) {
            let found =
                obstacle(node, image, schedule).or_else(|| Some(Timing::of(schedule).err()?.to_string()));
            problems.extend(found.map(|problem| (name.clone(), problem)));
        }
    }

    let finding = |(name, problem): (String, String)| {
        let message = format!("the schedule cannot fire: {problem}");
        Finding::new(Severity::Warning, FindingCode::ScheduleBlocked, format!("schedule {name}"), message)
    };
    problems.into_iter().map(finding).collect()
}
