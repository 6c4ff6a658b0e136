//! A client's calls on recurring schedules.
//!
//! A client that may write to a topic may change its schedules, since it could append their records itself. A schedule whose topic
//! the client may not describe does not exist for it.

use super::BrokerSession;
use crate::amqp::{check_user_ids, hosts::name_in_use, keep_topic};
use crate::api::{Acks, Error, invalid};
use crate::audit::{audit_metadata_change, audited};
use crate::metadata::change_metadata;
use crate::produce::Produce;
use crate::schedules::obstacle;
use futures::future::join_all;
use mq_auth::Permission;
use mq_model::access::Operation::{self, Describe, Read, Write};
use mq_model::config::TopicConfig;
use mq_model::controller::Request;
use mq_model::image::{ActingUser, Image, Topic};
use mq_model::schedules::{
    LastTick, SCHEDULES, ScheduleAction, ScheduleChange, ScheduleDefinition, StoredSchedule, Timing,
    check_definition,
};
use mq_node::forward::calls::LastTicks;
use mq_node::{ResolvedPartition, TopicPartition, WhenFull, wall_ms};
use mq_types::name::check_topic_name;
use mq_types::{Offset, QuorumId};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// How long a list waits for the leaders of partitions. It then shows their schedules without last runs.
const LIST_WAIT: Duration = Duration::from_secs(2);

/// The calls on recurring schedules.
#[derive(Clone, Copy)]
pub struct ScheduleCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

/// What setting a schedule has done.
#[derive(Clone, Copy, Debug)]
pub struct ScheduleSet {
    /// Whether the name was new.
    pub created: bool,
    /// Whether the definition is new or differs.
    pub changed: bool,
    /// The next tick after the present, in ms since the Unix epoch; `None` while the schedule is paused.
    pub next_ms: Option<i64>,
}

/// A schedule that a client may see.
#[derive(Clone, Debug)]
pub struct VisibleSchedule {
    /// The schedule, with its record.
    pub schedule: Arc<StoredSchedule>,
    /// Whether the client must not be shown the key, the value and the headers.
    pub is_record_hidden: bool,
}

/// What a schedule has done, and will do.
#[derive(Clone, Debug)]
pub struct ScheduleState {
    /// `None`: there has been no tick, or `problem` says why it is not known.
    pub last: Option<LastTick>,
    /// The tick that fires next, in ms since the Unix epoch; `None` while the schedule is paused.
    pub next_ms: Option<i64>,
    /// Why the schedule cannot fire.
    pub problem: Option<String>,
}

impl ScheduleCalls<'_> {
    /// Creates or replaces a schedule, which then writes with this client's permissions.
    ///
    /// # Errors
    /// The definition is not valid, the topic would refuse its record, or the name belongs to a schedule of another topic.
    pub async fn set(
        self,
        definition: ScheduleDefinition,
        validate_only: bool,
    ) -> Result<ScheduleSet, Error> {
        self.store(definition, ScheduleAction::Set, validate_only).await
    }

    async fn store(
        self,
        definition: ScheduleDefinition,
        action: fn(ActingUser) -> ScheduleAction,
        validate_only: bool,
    ) -> Result<ScheduleSet, Error> {
        let client = self.client;
        let node = client.node();
        let topic = client.count_if_error(self.check(&definition))?;
        let image = node.images.current();
        let old = image.schedules.get(&definition.name);

        // The replicas of an application have different addresses, which must not count as a change.
        let mut user = client.acting_user();
        if let Some(old) = old
            && let Some(stored) = &old.acting_user
            && stored.name == user.name
            && !stored.is_deleted
            && obstacle(node, &image, old).is_none()
        {
            user = stored.clone();
        }
        self.change(definition.clone(), action(user), validate_only).await?;
        if !validate_only {
            client.count_if_error(keep_topic(node, &topic).await)?;
        }

        let created = old.is_none();
        let changed = old.is_none_or(|old| old.definition != definition);
        let is_paused = old.is_some_and(|old| old.is_paused);
        let next_ms = if is_paused { None } else { self.upcoming_ms(definition) };
        Ok(ScheduleSet { created, changed, next_ms })
    }

    /// Like [`ScheduleCalls::set`], but replaces no schedule.
    ///
    /// # Errors
    /// The name is in use, or as for [`ScheduleCalls::set`].
    pub async fn create(
        self,
        definition: ScheduleDefinition,
        validate_only: bool,
    ) -> Result<ScheduleSet, Error> {
        let client = self.client;
        client.require_topic(Write, &definition.topic)?;
        client.count_if_error(client.catch_up().await)?;

        // The controller accepts an identical schedule, which it cannot tell from a repeated request.
        let name = &definition.name;
        if client.node().images.current().schedules.contains_key(name) {
            return client.count_if_error(Err(name_in_use("schedule", name)));
        }
        self.store(definition, ScheduleAction::Create, validate_only).await
    }

    /// The first future tick of a definition that was just set. If it was only validated, an interval would begin now.
    fn upcoming_ms(self, definition: ScheduleDefinition) -> Option<i64> {
        let now_ms = wall_ms();
        let image = self.client.node().images.current();
        let stored =
            image.schedules.get(&definition.name).filter(|it| it.definition.has_timing_of(&definition));
        let anchor_ms = stored.map_or(now_ms, |stored| stored.anchor_ms);
        let schedule =
            StoredSchedule { definition, anchor_ms, since_ms: now_ms, ..StoredSchedule::default() };
        Timing::of(&schedule).ok()?.next_tick(None, now_ms)
    }

    /// Refuses now what the topic would refuse at each tick.
    fn check(self, definition: &ScheduleDefinition) -> Result<Arc<Topic>, Error> {
        let client = self.client;
        check_definition(definition)?;
        client.permissions().authorize_topic(Write, &definition.topic)?;
        client.node().images.current().require(SCHEDULES)?;

        let topic = client.look_up_topic(&definition.topic)?;
        let config = TopicConfig::of(&topic);
        if config.compaction.is_some() && definition.key.is_none() {
            return Err(invalid("key", "the topic is compacted (cleanup.policy), so the record needs a key"));
        }
        let now_ms = wall_ms();
        let batch = definition.batch(now_ms, now_ms);
        client.node().validate_and_compress(&batch, &config, None)?;
        check_user_ids(client.node(), client.session(), &topic, &batch)?;
        Ok(topic)
    }

    /// Pauses or resumes a schedule.
    ///
    /// # Errors
    /// There is no such schedule.
    pub async fn pause(self, name: &str, is_paused: bool) -> Result<(), Error> {
        let schedule = self.existing(name).await?;
        self.change(identity(&schedule), ScheduleAction::Pause(is_paused), false).await
    }

    /// Deletes a schedule, and returns whether it existed.
    ///
    /// # Errors
    /// The controller has no leader.
    pub async fn delete(self, name: &str) -> Result<bool, Error> {
        let Some(schedule) = self.writable(name).await? else { return Ok(false) };
        self.change(identity(&schedule), ScheduleAction::Delete(()), false).await.map(|()| true)
    }

    /// Appends a schedule's record now, as this client.
    ///
    /// # Errors
    /// There is no such schedule; or as for [`BrokerSession::produce`].
    pub async fn run(self, name: &str) -> Result<(ResolvedPartition, Offset), Error> {
        let client = self.client;
        let schedule = self.existing(name).await?;
        let definition = &schedule.definition;
        let to = TopicPartition {
            topic: definition.topic.clone(),
            partition: schedule.partition.into(),
            topic_id: None,
        };
        let partition = client.resolve(&to)?;

        let now_ms = wall_ms();
        let batch = definition.batch(now_ms, now_ms);
        let timeout = client.node().limits.request_timeout();
        let produce = Produce { to, batch, acks: Acks::Majority, expected_next_offset: None, timeout };
        let produced = client.produce(produce, WhenFull::Refuse).await?.outcome().await?;
        Ok((partition, produced.base_offset.ok_or(Error::WRONG_REPLY)?))
    }

    /// The schedules that the client may see, in the order of their names, beginning at `from`. `visit` returns whether to go on.
    pub fn visit(self, from: Bound<&str>, mut visit: impl FnMut(VisibleSchedule) -> bool) {
        let image = self.client.node().images.current();
        let user = self.client.session().logged_in_user();
        for (_, schedule) in image.schedules.range::<_, str>((from, Bound::Unbounded)) {
            if !self.may(Describe, schedule) {
                continue;
            }
            let is_own = schedule
                .acting_user
                .as_ref()
                .is_some_and(|it| !it.is_deleted && Some(it.name.as_str()) == user);
            let is_record_hidden = !is_own && !self.may(Read, schedule);
            if !visit(VisibleSchedule { schedule: Arc::clone(schedule), is_record_hidden }) {
                break;
            }
        }
    }

    /// All schedules that the client may see, in the order of their names.
    pub fn visible(self) -> Vec<VisibleSchedule> {
        let mut all = Vec::new();
        self.visit(Bound::Unbounded, |found| {
            all.push(found);
            true
        });
        all
    }

    /// The state of each of these schedules, from the leaders of their partitions.
    pub async fn states(self, schedules: &[VisibleSchedule]) -> Vec<ScheduleState> {
        let client = &self.client.waiting_for_leaders(LIST_WAIT);
        let image = client.node().images.current();
        let mut requests = BTreeMap::<QuorumId, LastTicks>::new();
        for VisibleSchedule { schedule, .. } in schedules {
            let Some((topic, info)) = image.partition_of_schedule(schedule) else { continue };
            let partition =
                ResolvedPartition { topic: Arc::clone(topic), partition: info.id.0, quorum: info.quorum };
            let request =
                requests.entry(info.quorum).or_insert(LastTicks { partition, schedules: Vec::new() });
            request.schedules.push(schedule.definition.name.clone());
        }

        let mut lasts = BTreeMap::new();
        let ask = |request: LastTicks| async move {
            (request.schedules.clone(), client.call_leader(request).await)
        };
        for (names, reply) in join_all(requests.into_values().map(ask)).await {
            match reply {
                Ok(ticks) => lasts.extend(ticks.into_iter().map(|tick| (tick.schedule.clone(), Ok(tick)))),
                Err(error) => lasts.extend(names.into_iter().map(|name| (name, Err(error.clone())))),
            }
        }
        let state = |it: &VisibleSchedule| {
            self.state(&image, &it.schedule, lasts.remove(&it.schedule.definition.name).transpose())
        };
        schedules.iter().map(state).collect()
    }

    fn state(
        self,
        image: &Image,
        schedule: &StoredSchedule,
        last: Result<Option<LastTick>, Error>,
    ) -> ScheduleState {
        let now_ms = wall_ms();
        let obstacle = obstacle(self.client.node(), image, schedule);
        let found = Timing::of(schedule).and_then(|timing| Ok((timing, last?)));
        let (timing, last) = match found {
            Ok(found) => found,
            Err(error) => {
                let problem = obstacle.or_else(|| Some(format!("its ticks are not known: {error}")));
                return ScheduleState { last: None, next_ms: None, problem };
            }
        };
        if schedule.is_paused {
            return ScheduleState { last, next_ms: None, problem: obstacle };
        }

        let last_ms = last.as_ref().map(|last| last.at_ms);
        let next_ms = timing.next_tick(last_ms, now_ms);
        let mut problem =
            obstacle.or_else(|| self.client.parts.schedule_refusals.of(&schedule.definition.name));
        if next_ms.is_some_and(|ms| ms <= now_ms) && timing.has_missed(last_ms, now_ms) {
            problem.get_or_insert_with(|| {
                "a tick is more than a minute late; see `mqctl cluster health`".to_owned()
            });
        }
        ScheduleState { last, next_ms, problem }
    }

    fn may(self, operation: Operation, schedule: &StoredSchedule) -> bool {
        self.client.permissions().allows(Permission::topic(operation, &schedule.definition.topic))
    }

    async fn existing(self, name: &str) -> Result<Arc<StoredSchedule>, Error> {
        let found = self.writable(name).await?;
        self.client.count_if_error(found.ok_or_else(|| Error::UnknownSchedule { name: name.to_owned() }))
    }

    /// The schedule with this name, which the client may change; `None`: it sees none.
    async fn writable(self, name: &str) -> Result<Option<Arc<StoredSchedule>>, Error> {
        let client = self.client;
        client.count_if_error(client.authority().admit(client.session()))?;
        client.count_if_error(check_topic_name(name).map_err(|error| invalid("name", error)))?;
        // By older metadata, a deletion would succeed and leave the schedule.
        client.count_if_error(client.catch_up().await)?;

        let found = client.node().images.current().schedules.get(name).cloned();
        let Some(schedule) = found.filter(|schedule| self.may(Describe, schedule)) else { return Ok(None) };
        client.require_topic(Write, &schedule.definition.topic)?;
        Ok(Some(schedule))
    }

    async fn change(
        self,
        definition: ScheduleDefinition,
        action: ScheduleAction,
        validate_only: bool,
    ) -> Result<(), Error> {
        let client = self.client;
        let change = Box::new(ScheduleChange { definition, action: Some(action) });
        let request = Request::ChangeSchedule { change, validate_only };
        let audit = audit_metadata_change(client.node(), client.session(), &request);
        let reply = audited(audit, change_metadata(client.node(), &client.caller, request)).await;
        client.count_if_error(reply).map(drop)
    }
}

/// What a change other than setting needs of a schedule.
fn identity(schedule: &StoredSchedule) -> ScheduleDefinition {
    let ScheduleDefinition { name, topic, .. } = &schedule.definition;
    ScheduleDefinition { name: name.clone(), topic: topic.clone(), ..ScheduleDefinition::default() }
}
