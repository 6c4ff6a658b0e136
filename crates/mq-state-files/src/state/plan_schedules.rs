//! Compares the schedules of a state file with those of the cluster.
//!
//! A schedule that matches its entry is not set again, so it keeps the user whose permissions its ticks need. No schedule is
//! pruned, because applications set their own, and nothing would show that their jobs have stopped.

use super::StatePlan;
use super::actions::{ScheduleChange, StateAction};
use super::plan_topics::add_within;
use crate::place::Place;
use mq_broker::image::Image;
use mq_broker::schedules::{ScheduleDefinition, ScheduleHeader, check_definition};
use mq_broker::{BrokerSession, VisibleSchedule};
use mq_notation::state_file::{self as file, quoted};
use mq_notation::units::duration_text;
use std::collections::{BTreeMap, BTreeSet};

const LACKS_RECORD: &str = "the entry lacks the record, so it cannot create or change the schedule; replace record_hidden \
                            with the key, value and headers, or export as a user who may read the topic";

/// The schedules of the cluster, and what the file makes of them.
struct SchedulePlan<'a, 'file> {
    plan: &'a mut StatePlan<'file>,
    image: &'a Image,
    /// The topics that the file declares as compacted.
    compacted_topics: BTreeSet<&'file str>,
    /// How much of the cluster's limit the schedules take after the steps so far.
    counted_bytes: usize,
    counted_bytes_max: usize,
}

/// The topics of the file must have been planned.
pub(super) fn plan(plan: &mut StatePlan<'_>, session: &BrokerSession) {
    let file = plan.file;
    let image = session.image();
    let visible = session.schedules().visible();
    let existing = BTreeMap::from_iter(visible.iter().map(|it| (&it.schedule.definition.name, it)));
    let compacted = file.topics.iter().filter(|topic| is_compacted(topic));
    let mut schedules = SchedulePlan {
        plan,
        image: &image,
        compacted_topics: compacted.map(|topic| topic.name.get_ref().as_str()).collect(),
        counted_bytes: image.schedules.counted_bytes(),
        counted_bytes_max: session.settings().controller.schedules_bytes_max,
    };

    let stated = BTreeSet::from_iter(file.schedules.iter().map(|entry| entry.name.get_ref()));
    for name in existing.keys().filter(|name| !stated.contains(*name)) {
        schedules.plan.report.not_listed(&format_args!("schedule {name}"));
    }
    for entry in &file.schedules {
        schedules.entry(entry, existing.get(entry.name.get_ref()).copied());
    }
}

impl SchedulePlan<'_, '_> {
    fn entry(&mut self, entry: &file::Schedule, existing: Option<&VisibleSchedule>) {
        let name = entry.name.get_ref();
        let Some(place) = self.plan.begin("schedules", name, &entry.name) else { return };
        let Some(stated) = self.plan.check(&place, read_definition(entry)) else { return };

        let mut lines = match existing {
            Some(existing) => differences(existing, &stated, entry.record_hidden),
            None => vec![format!("+ schedule {name}: topic={}, {}", stated.topic, timing_text(&stated))],
        };
        let is_set = !lines.is_empty();
        if is_set && entry.record_hidden {
            return self.plan.report.problem(&place, &LACKS_RECORD);
        }
        if is_set && !self.accepts(&place, &stated, existing.map(|it| &it.schedule.definition)) {
            return;
        }

        let was_paused = existing.is_some_and(|it| it.schedule.is_paused);
        let is_paused = entry.paused.unwrap_or(was_paused);
        if is_paused != was_paused {
            lines.push(format!("~ schedule {name}: paused from {was_paused} to {is_paused}"));
        }
        if lines.is_empty() {
            return;
        }

        let change = ScheduleChange {
            name: name.clone(),
            definition: is_set.then_some(stated),
            is_paused: (is_paused != was_paused).then_some(is_paused),
        };
        self.plan.add(&place, StateAction::Schedule(change), lines);
    }

    /// Reports what the cluster would refuse. The broker checks each schedule only by itself, and by the topics that exist.
    fn accepts(
        &mut self,
        place: &Place,
        stated: &ScheduleDefinition,
        before: Option<&ScheduleDefinition>,
    ) -> bool {
        if let Some(problem) = self.problem(stated, before) {
            self.plan.report.problem(place, &problem);
            return false;
        }

        // The replaced definition may be newer than the image that was counted.
        let replaced_bytes = before.map_or(0, ScheduleDefinition::counted_bytes);
        self.counted_bytes = self.counted_bytes.saturating_sub(replaced_bytes);
        let limit = (self.counted_bytes_max, "bytes of all schedules");
        add_within(self.plan, place, &mut self.counted_bytes, stated.counted_bytes(), limit);
        true
    }

    fn problem(&self, stated: &ScheduleDefinition, before: Option<&ScheduleDefinition>) -> Option<String> {
        let topic = &stated.topic;
        if let Err(error) = check_definition(stated) {
            return Some(error.to_string());
        }
        if let Some(before) = before.filter(|before| before.topic != *topic) {
            return Some(format!(
                "the schedule has the topic {:?}, which cannot change; remove it with `mqctl schedule delete` first",
                before.topic
            ));
        }
        if self.image.topic(topic).is_none() && !self.plan.has("topics", topic) {
            return Some(format!("neither the file nor the cluster has the topic {topic:?}"));
        }
        if stated.key.is_none() && self.compacted_topics.contains(topic.as_str()) {
            return Some(format!("the file makes {topic:?} a compacted topic, so the record needs a key"));
        }
        None
    }
}

fn is_compacted(topic: &file::Topic) -> bool {
    let mut configs = topic.configs.iter().flat_map(|configs| &configs.0);
    configs.any(|(key, value)| key.get_ref() == "cleanup.policy" && value.contains("compact"))
}

fn read_definition(entry: &file::Schedule) -> Result<ScheduleDefinition, String> {
    let record = entry.record()?;
    let headers = record.headers.into_iter();
    Ok(ScheduleDefinition {
        name: entry.name.get_ref().clone(),
        cron: entry.cron.clone(),
        every_ms: entry.every.map_or(0, |every| every.ms),
        zone: entry.zone.clone(),
        topic: entry.topic.clone(),
        key: record.key.map(Vec::from),
        value: record.value.map(Vec::from),
        headers: headers.map(|it| ScheduleHeader { key: it.key, value: it.value.map(Vec::from) }).collect(),
        skips_missed: entry.skip_missed,
        skips_if_unfinished: entry.skip_if_unfinished,
    })
}

/// A line for each part of a definition that differs. No line quotes a record, which may be large or hidden.
fn differences(existing: &VisibleSchedule, stated: &ScheduleDefinition, keeps_record: bool) -> Vec<String> {
    let before = &existing.schedule.definition;
    let mut changes = Vec::new();
    if before.topic != stated.topic {
        changes.push(format!("topic from {} to {}", before.topic, stated.topic));
    }

    let old_timing = timing_text(before);
    let new_timing = timing_text(stated);
    if old_timing != new_timing {
        changes.push(format!("from {old_timing} to {new_timing}"));
    }

    // A hidden record is not compared, or a dry run would confirm a guess of it.
    let is_same_record = !existing.is_record_hidden
        && before.key == stated.key
        && before.value == stated.value
        && before.headers == stated.headers;
    if !keeps_record && !is_same_record {
        changes.push("the record".to_owned());
    }
    changes.iter().map(|change| format!("~ schedule {}: {change}", stated.name)).collect()
}

fn timing_text(definition: &ScheduleDefinition) -> String {
    Vec::from_iter(timing_entries(definition).map(|(key, value)| format!("{key}={value}"))).join(", ")
}

/// The keys of an entry that decide when the schedule fires, with their values in TOML.
pub(super) fn timing_entries(
    definition: &ScheduleDefinition,
) -> impl Iterator<Item = (&'static str, String)> {
    let ScheduleDefinition { cron, zone, every_ms, .. } = definition;
    let entries = [
        (!cron.is_empty()).then(|| ("cron", quoted(cron))),
        (!zone.is_empty()).then(|| ("zone", quoted(zone))),
        (*every_ms > 0).then(|| ("every", quoted(&duration_text(every_ms.cast_signed())))),
        definition.skips_missed.then(|| ("skip_missed", "true".to_owned())),
        definition.skips_if_unfinished.then(|| ("skip_if_unfinished", "true".to_owned())),
    ];
    entries.into_iter().flatten()
}
