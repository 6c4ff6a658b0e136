//! ScheduleService: sets, lists, pauses, runs and deletes recurring schedules.

use super::admin::page_size;
use super::convert::{from_ms, to_topic_partition};
use crate::call::Call;
use crate::status::{Answer, bad_page_token, counted};
use mq_broker::api::{Error, invalid};
use mq_broker::schedules::{ScheduleDefinition, ScheduleHeader};
use mq_broker::{ScheduleSet, ScheduleState, VisibleSchedule};
use mq_proto::v1;
use mq_proto::v1::schedule_service_server::ScheduleService;
use mq_types::name::check_topic_name;
use std::ops::Bound;

/// A page ends with the schedule that reaches this size.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// Serves ScheduleService.
pub(crate) struct Schedules;

service! {
    impl ScheduleService for Schedules;
    set_schedule(v1::SetScheduleRequest) -> v1::SetScheduleResponse;
    list_schedules(v1::ListSchedulesRequest) -> v1::ListSchedulesResponse;
    pause_schedule(v1::PauseScheduleRequest) -> v1::PauseScheduleResponse;
    run_schedule(v1::RunScheduleRequest) -> v1::RunScheduleResponse;
    delete_schedule(v1::DeleteScheduleRequest) -> v1::DeleteScheduleResponse;
}

async fn set_schedule(call: &Call, request: v1::SetScheduleRequest) -> Answer<v1::SetScheduleResponse> {
    let definition = definition(request.schedule.unwrap_or_default())?;
    let schedules = call.broker.schedules();
    let set = if request.create_only {
        schedules.create(definition, request.validate_only).await
    } else {
        schedules.set(definition, request.validate_only).await
    };
    let ScheduleSet { created, changed, next_ms } = set.map_err(counted)?;
    Ok(v1::SetScheduleResponse { created, changed, next_time: next_ms.map(from_ms) })
}

async fn list_schedules(call: &Call, request: v1::ListSchedulesRequest) -> Answer<v1::ListSchedulesResponse> {
    let v1::ListSchedulesRequest { page_token, topic, name, .. } = &request;
    let page_size = page_size(request.page_size)?;
    if !page_token.is_empty() && check_topic_name(page_token).is_err() {
        return Err(bad_page_token().into());
    }

    let from =
        if name > page_token { Bound::Included(name.as_str()) } else { Bound::Excluded(page_token.as_str()) };
    let mut page = Vec::<VisibleSchedule>::new();
    let mut size_bytes = 0;
    let mut next_page_token = String::new();
    call.broker.schedules().visit(from, |found| {
        let definition = &found.schedule.definition;
        if !name.is_empty() && definition.name != *name {
            return false;
        }
        if !topic.is_empty() && definition.topic != *topic {
            return true;
        }
        if page.len() == page_size || size_bytes >= PAGE_BYTES_MAX {
            next_page_token.extend(page.last().map(|last| last.schedule.definition.name.as_str()));
            return false;
        }
        size_bytes += definition.counted_bytes();
        page.push(found);
        true
    });

    let states = call.broker.schedules().states(&page).await;
    Ok(v1::ListSchedulesResponse { schedules: page.iter().zip(states).map(info).collect(), next_page_token })
}

async fn pause_schedule(call: &Call, request: v1::PauseScheduleRequest) -> Answer<v1::PauseScheduleResponse> {
    call.broker.schedules().pause(&request.name, request.paused).await.map_err(counted)?;
    Ok(v1::PauseScheduleResponse {})
}

async fn run_schedule(call: &Call, request: v1::RunScheduleRequest) -> Answer<v1::RunScheduleResponse> {
    let (partition, offset) = call.broker.schedules().run(&request.name).await.map_err(counted)?;
    Ok(v1::RunScheduleResponse {
        topic_partition: Some(to_topic_partition(&partition)),
        offset: offset.as_i64(),
    })
}

async fn delete_schedule(
    call: &Call,
    request: v1::DeleteScheduleRequest,
) -> Answer<v1::DeleteScheduleResponse> {
    let existed = call.broker.schedules().delete(&request.name).await.map_err(counted)?;
    Ok(v1::DeleteScheduleResponse { existed })
}

fn definition(schedule: v1::Schedule) -> Result<ScheduleDefinition, Error> {
    let header = |header: v1::Header| ScheduleHeader { key: header.key, value: header.value.map(Vec::from) };
    Ok(ScheduleDefinition {
        name: schedule.name,
        cron: schedule.cron,
        every_ms: schedule.every_ms.try_into().map_err(|_| invalid("every_ms", "it must not be negative"))?,
        zone: schedule.zone,
        topic: schedule.topic,
        key: schedule.key.map(Vec::from),
        value: schedule.value.map(Vec::from),
        headers: schedule.headers.into_iter().map(header).collect(),
        skips_missed: schedule.skip_missed,
        skips_if_unfinished: schedule.skip_if_unfinished,
    })
}

fn message(definition: ScheduleDefinition) -> v1::Schedule {
    let header = |header: ScheduleHeader| v1::Header { key: header.key, value: header.value.map(Into::into) };
    v1::Schedule {
        name: definition.name,
        cron: definition.cron,
        every_ms: definition.every_ms.cast_signed(),
        zone: definition.zone,
        topic: definition.topic,
        key: definition.key.map(Into::into),
        value: definition.value.map(Into::into),
        headers: definition.headers.into_iter().map(header).collect(),
        skip_missed: definition.skips_missed,
        skip_if_unfinished: definition.skips_if_unfinished,
    }
}

fn info((visible, state): (&VisibleSchedule, ScheduleState)) -> v1::ScheduleInfo {
    let stored = &visible.schedule;
    let mut schedule = message(stored.definition.clone());
    if visible.is_record_hidden {
        schedule = v1::Schedule { key: None, value: None, headers: Vec::new(), ..schedule };
    }

    let run = state.last.as_ref().and_then(|last| last.run);
    let skipped = state.last.filter(|last| run.is_none_or(|run| run.at_ms != last.at_ms));
    v1::ScheduleInfo {
        schedule: Some(schedule),
        record_hidden: visible.is_record_hidden,
        partition: stored.partition.cast_signed(),
        paused: stored.is_paused,
        user: stored.acting_user.as_ref().map(|user| user.name.clone()).unwrap_or_default(),
        last_run: run
            .map(|run| v1::ScheduleRun { time: Some(from_ms(run.at_ms)), offset: run.offset.cast_signed() }),
        last_skip_time: skipped.map(|last| from_ms(last.at_ms)),
        next_time: state.next_ms.map(from_ms),
        problem: state.problem.unwrap_or_default(),
    }
}
