//! The calls for overviews: all topics, groups or queues with their figures, and the history. Each broker is asked for
//! many rows at once, since a call for each row would not scale.

use super::BrokerSession;
use crate::api::{Error, invalid};
use crate::coordination::group_lag::{GroupStatus, Lag, topics_of};
use crate::each_broker::Answers;
use crate::figures::history::{Key, Metric, Resolution, STEP_COUNT};
use crate::queueing::ResolvedQueue;
use mq_auth::Permission;
use mq_model::access::Operation::Describe;
use mq_model::groups::{GroupDescription, GroupPage, List, Request};
use mq_model::image::Topic;
use mq_node::forward::Call;
use mq_node::{Position, Services, Tail, wall_ms};
use mq_peer::wire::call;
use mq_peer::wire::response::{QueueTotals, Resources, TopicTotals};
use mq_types::BrokerId;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// One list measures the lag in so many partitions, over all groups. The lag of further groups is unknown.
const LAG_PARTITIONS_MAX_COUNT: usize = 500_000;
/// The brokers are asked when so many of them have come together.
const LAG_PARTITIONS_PER_SURVEY: usize = 20_000;
/// By this time after the end of a step, all brokers have sampled it.
const SAMPLING_MS: u64 = 1_000;

/// The calls of one session for overviews.
#[derive(Clone, Copy)]
pub struct StatsCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

/// A group in a list.
#[derive(Debug)]
pub struct GroupLags {
    /// The group, without its members and offsets.
    pub group: GroupDescription,
    /// The group's topics by name, each with the lag in it.
    pub topics: Vec<(Arc<Topic>, Lag)>,
}

/// A series as a client names it. Without a topic and a group, it is that of the cluster.
#[derive(Clone, Debug)]
pub struct SeriesName {
    /// What is sampled.
    pub metric: Metric,
    /// The topic, or empty.
    pub topic: String,
    /// The group, or empty.
    pub group: String,
    /// Only this broker's part.
    pub broker: Option<BrokerId>,
}

/// Series over the same steps.
#[derive(Debug)]
pub struct Samples {
    /// When the first step ends, in ms since the Unix epoch.
    pub first_ms: u64,
    /// The length of a step.
    pub step_ms: u64,
    /// The values of each series, with NaN for gaps; none if the client may not see it.
    pub series: Answers<Vec<f32>>,
}

impl StatsCalls<'_> {
    /// The topics that the client may describe and wants, each with the brokers' parts. `None`: not every partition has
    /// exactly one leader among those that have answered.
    pub async fn topics(
        self,
        is_wanted: impl Fn(&Topic) -> bool,
    ) -> Result<Answers<(Arc<Topic>, Option<Vec<TopicTotals>>)>, Error> {
        let call = call::Totals::default();
        let Answers { items, unanswered } =
            self.ask_all(call.clone(), || self.client.parts.totals(call)).await?;
        let mut parts = HashMap::<_, Vec<_>>::new();
        for mut part in items.into_iter().flat_map(|(_, totals)| totals.topics) {
            parts.entry(std::mem::take(&mut part.topic_id)).or_default().push(part);
        }
        let image = self.client.image();
        let listed = image.topics.values().filter(|topic| is_wanted(topic) && !image.is_unlisted(topic));
        let items = listed.map(|topic| {
            let parts = parts.remove(&topic.id.0[..]);
            (Arc::clone(topic), parts.filter(|parts| is_whole(topic, parts.iter().map(|it| it.led_count))))
        });
        Ok(Answers { items: items.collect(), unanswered })
    }

    /// The same as [`StatsCalls::topics`] for queues.
    pub async fn queues(self) -> Result<Answers<(ResolvedQueue, Option<Vec<QueueTotals>>)>, Error> {
        let call = call::Totals { of_queues: true, ..Default::default() };
        let Answers { items, unanswered } =
            self.ask_all(call.clone(), || self.client.parts.totals(call)).await?;
        let mut parts = HashMap::<_, Vec<_>>::new();
        for part in items.into_iter().flat_map(|(_, totals)| totals.queues) {
            parts.entry((part.topic_id.clone(), part.group.clone())).or_default().push(part);
        }
        let image = self.client.node().images.current();
        let listed =
            self.client.queues().list().into_iter().filter(|queue| !image.is_exclusive(&queue.topic));
        let items = listed.map(|queue| {
            let parts = parts.remove(&(queue.topic.id.0.to_vec(), queue.group.clone()));
            let parts = parts.filter(|parts| is_whole(&queue.topic, parts.iter().map(|it| it.led_count)));
            (queue, parts)
        });
        Ok(Answers { items: items.collect(), unanswered })
    }

    /// The resource usage of the brokers that answer.
    ///
    /// # Errors
    /// The client may not describe the cluster.
    pub async fn resources(self) -> Result<BTreeMap<BrokerId, Resources>, Error> {
        self.client.count_if_error(self.client.permissions().authorize(Permission::cluster(Describe)))?;
        self.all_resources().await
    }

    /// The brokers that answer and have raised their memory alarm. Any client of such a broker's partitions learns that.
    pub async fn memory_alarms(self) -> Vec<BrokerId> {
        let resources = self.all_resources().await.unwrap_or_default();
        resources.into_iter().filter(|(_, it)| it.has_memory_alarm).map(|(broker, _)| broker).collect()
    }

    async fn all_resources(self) -> Result<BTreeMap<BrokerId, Resources>, Error> {
        let call = call::Totals { of_resources: true, ..Default::default() };
        let answers = self.ask_all(call.clone(), || self.client.parts.totals(call)).await?;
        Ok(answers
            .items
            .into_iter()
            .filter_map(|(broker, totals)| Some((broker, totals.resources?)))
            .collect())
    }

    /// The groups that the client may describe and wants, in no order. `is_wanted` gets a group's name and topics.
    ///
    /// # Errors
    /// A coordinator has no leader.
    pub async fn groups(
        self,
        is_wanted: impl Fn(&str, &[&Arc<Topic>]) -> bool,
    ) -> Result<Vec<GroupLags>, Error> {
        let (image, mut listed, mut next) = (self.client.image(), Vec::new(), Some(String::new()));
        let (mut unmeasured, mut unmeasured_count, mut left_count) =
            (Vec::new(), 0, LAG_PARTITIONS_MAX_COUNT);
        let mut tails = BTreeMap::new();
        while let Some(after) = next {
            let list = Request::List(List { after, with_details: true, page_size: 0 });
            let page: GroupPage = self.client.groups().call(list).await?.try_into()?;
            next = page.groups.last().filter(|_| page.has_more).map(|group| group.name.clone());
            for group in page.groups {
                let topics = topics_of(&image, &group);
                let count: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
                if !is_wanted(&group.name, &topics) {
                    continue;
                }
                if count > left_count {
                    listed.push(GroupLags::new(
                        group,
                        topics.into_iter().map(|it| (Arc::clone(it), Lag::default())).collect(),
                    ));
                    continue;
                }
                (left_count, unmeasured_count) = (left_count - count, unmeasured_count + count);
                unmeasured.push(GroupStatus::new(&image, group));
                if unmeasured_count >= LAG_PARTITIONS_PER_SURVEY {
                    listed.extend(self.measure(std::mem::take(&mut unmeasured), &mut tails).await);
                    unmeasured_count = 0;
                }
            }
        }
        listed.extend(self.measure(unmeasured, &mut tails).await);
        Ok(listed)
    }

    /// The samples of the last `span`, merged over the brokers.
    ///
    /// # Errors
    /// A metric has no such subject, or there is no such broker.
    pub async fn history(self, names: &[SeriesName], span: Duration) -> Result<Samples, Error> {
        let mut keys = Vec::with_capacity(names.len());
        for name in names {
            keys.push(self.client.count_if_error(self.key(name).await)?);
        }
        let span_ms = span.as_millis() as u64;
        let is_coarse = span_ms > STEP_COUNT * Resolution::Fine.step_ms();
        let step_ms = if is_coarse { Resolution::Coarse } else { Resolution::Fine }.step_ms();
        let step_count = span_ms.div_ceil(step_ms).clamp(1, STEP_COUNT);
        let first_step =
            (wall_ms().unsigned_abs().saturating_sub(SAMPLING_MS) / step_ms).saturating_sub(step_count - 1);
        let series = keys.iter().map(|key| key.as_ref().map(Key::to_wire).unwrap_or_default()).collect();
        let call = call::History { series, is_coarse, first_step, step_count: step_count as u32 };
        let Answers { items, unanswered } =
            self.ask_all(call.clone(), || self.client.parts.history(&call)).await?;
        let gaps = vec![f32::NAN; step_count as usize];
        let mut merged =
            Vec::from_iter(keys.iter().map(|key| if key.is_some() { gaps.clone() } else { Vec::new() }));
        for (broker, reply) in items {
            for ((name, sums), values) in names.iter().zip(&mut merged).zip(reply.values.chunks(gaps.len())) {
                if name.broker.is_none_or(|wanted| wanted == broker) {
                    sums.iter_mut()
                        .zip(values)
                        .for_each(|(sum, value)| *sum = name.metric.merge(*sum, *value));
                }
            }
        }
        // A sum with an unknown part is infinite, and clients get it as a gap.
        merged.iter_mut().flatten().filter(|value| value.is_infinite()).for_each(|value| *value = f32::NAN);
        Ok(Samples { first_ms: first_step * step_ms, step_ms, series: Answers { items: merged, unanswered } })
    }

    /// `None`: the subject does not exist for this client.
    async fn key(
        self,
        SeriesName { metric, topic, group, broker }: &SeriesName,
    ) -> Result<Option<Key>, Error> {
        self.client.parts.surveyor.brokers_to_ask(*broker)?;
        let permissions = self.client.permissions();
        let key = |topic| Key { metric: *metric, topic, group: group.clone() };
        Ok(match (!topic.is_empty(), !group.is_empty()) {
            (false, false) => permissions.allows(Permission::cluster(Describe)).then(|| key(None)),
            named if named != metric.subject() => {
                let problem = "rates require a topic, lag requires a group, and queue counts require both; other metrics \
                               are cluster-wide";
                return Err(invalid("series", problem));
            }
            // A group's samples are sums over its topics, from which a hidden one cannot be taken out.
            (false, true) => self.client.groups().is_wholly_visible(group).await?.then(|| key(None)),
            (true, false) => self.client.topic(topic).ok().map(|topic| key(Some(topic.id))),
            (true, true) => {
                self.client.queues().find(topic, group).ok().map(|queue| key(Some(queue.topic.id)))
            }
        })
    }

    /// Groups that keep up with a topic have the same offsets, so `tails` has most of them after the first survey.
    async fn measure(
        self,
        mut groups: Vec<GroupStatus>,
        tails: &mut BTreeMap<Position, Tail>,
    ) -> impl Iterator<Item = GroupLags> + use<> {
        if tails.len() > LAG_PARTITIONS_PER_SURVEY {
            tails.clear();
        }
        self.client.parts.surveyor.measure_lag_with(self.client.session(), &mut groups, tails).await;
        groups.into_iter().map(|status| {
            let topics =
                status.by_topic().map(|lags| (Arc::clone(&lags[0].partition.topic), Lag::of(lags))).collect();
            GroupLags::new(status.group, topics)
        })
    }

    pub(super) async fn ask_all<C: Call>(
        self,
        call: C,
        own_reply: impl FnOnce() -> C::Reply,
    ) -> Result<Answers<(BrokerId, C::Reply)>, Error> {
        let (surveyor, session) = (&self.client.parts.surveyor, self.client.session());
        self.client.count_if_error(self.client.authority().admit(session))?;
        let calls = BTreeMap::from_iter(
            surveyor.brokers_to_ask(None)?.into_iter().map(|broker| (broker, call.clone())),
        );
        let _permit = surveyor.permits.acquire().await;
        Ok(surveyor.ask_each(session, calls, async { Ok(own_reply()) }).await)
    }
}

impl GroupLags {
    fn new(group: GroupDescription, topics: Vec<(Arc<Topic>, Lag)>) -> GroupLags {
        GroupLags { group: GroupDescription { members: Vec::new(), offsets: Vec::new(), ..group }, topics }
    }
}

pub(super) fn is_whole(topic: &Topic, led_counts: impl Iterator<Item = u64>) -> bool {
    led_counts.sum::<u64>() == topic.partitions.len() as u64
}
