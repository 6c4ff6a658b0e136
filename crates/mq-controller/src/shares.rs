//! Each user's share of the limits on metadata: what a command takes, who is charged for it, and what is near its limit.
//!
//! Only the leader judges. Replicas just store the user of a [`Command::Charged`] with what the command has created.

use super::{ClusterCommand, Command, LeaderView, Options};
use mq_model::api::{Error, RETRY_SOON_MS, invalid};
use mq_model::controller::QueueAction;
use mq_model::image::{Host, Image, QUEUES_PER_TOPIC_MAX_COUNT};
use mq_model::schedules::ScheduleAction;
use mq_model::shares::{Warning, is_near, room};
use mq_types::TopicId;
use prost::Message;
use std::collections::BTreeMap;

/// A limit on metadata that all users share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Limit {
    Partitions,
    TopologyBytes,
    GroupConfigs,
    ScheduleBytes,
    QueuesOf(TopicId),
}

/// What a user's command takes of one limit.
#[derive(Clone, Debug)]
pub struct Claim {
    user: String,
    limit: Limit,
    amount: usize,
    /// What is charged to somebody else so far, and to the user afterwards.
    taken_over: usize,
}

impl Limit {
    fn max(self, options: &Options) -> usize {
        match self {
            Limit::Partitions => options.partitions_per_cluster_max as usize,
            Limit::TopologyBytes => options.topology_bytes_max,
            Limit::GroupConfigs => options.configured_groups_max,
            Limit::ScheduleBytes => options.schedules_bytes_max,
            Limit::QueuesOf(_) => QUEUES_PER_TOPIC_MAX_COUNT,
        }
    }

    fn used(self, image: &Image) -> usize {
        match self {
            Limit::Partitions => image.partition_count(),
            Limit::TopologyBytes => image.topology.size_bytes(),
            Limit::GroupConfigs => image.group_configs.len(),
            Limit::ScheduleBytes => image.schedules.counted_bytes(),
            Limit::QueuesOf(id) => image.topics.get(&id).map_or(0, |topic| topic.queues.len()),
        }
    }

    fn by_user(self, image: &Image) -> BTreeMap<&str, usize> {
        match self {
            Limit::Partitions => {
                totals(image.topics.values().map(|topic| (topic.charged_to.as_str(), topic.partitions.len())))
            }
            Limit::TopologyBytes => totals(image.topology.hosts.values().flat_map(Host::charges)),
            Limit::GroupConfigs => totals(image.group_configs.values().map(|it| (it.charged_to.as_str(), 1))),
            Limit::ScheduleBytes => totals(image.schedules.values().map(|it| {
                let user = it.acting_user.as_ref().map_or("", |user| user.name.as_str());
                (user, it.definition.counted_bytes())
            })),
            Limit::QueuesOf(id) => {
                let queues = image.topics.get(&id).into_iter().flat_map(|topic| topic.queues.values());
                totals(queues.map(|queue| (queue.charged_to.as_str(), 1)))
            }
        }
    }

    /// The field of the request that is refused.
    fn field(self) -> &'static str {
        match self {
            Limit::Partitions => "partition_count",
            Limit::TopologyBytes => "arguments",
            Limit::GroupConfigs => "set",
            Limit::ScheduleBytes => "schedule",
            Limit::QueuesOf(_) => "group",
        }
    }

    fn unit(self) -> &'static str {
        match self {
            Limit::Partitions => "partitions",
            Limit::TopologyBytes => "bytes of exchanges, queues and bindings",
            Limit::GroupConfigs => "groups with configs",
            Limit::ScheduleBytes => "bytes of schedules",
            Limit::QueuesOf(_) => "queues of the topic",
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Limit::Partitions => {
                "purge topics, also from the trash, or raise limits.cluster_partitions_max, whose default follows \
                 limits.memory_bytes_max"
            }
            Limit::TopologyBytes => {
                "delete unused queues and exchanges (`mqctl queue list`, `mqctl exchange list`)"
            }
            Limit::GroupConfigs => "delete the configs of unused groups",
            Limit::ScheduleBytes => "delete unused schedules with `mqctl schedule delete`",
            Limit::QueuesOf(_) => "delete unused queues with `mqctl queue delete`",
        }
    }

    fn subject(self, image: &Image) -> String {
        match self {
            Limit::Partitions => "partitions".to_owned(),
            Limit::TopologyBytes => "topology".to_owned(),
            Limit::GroupConfigs => "group configs".to_owned(),
            Limit::ScheduleBytes => "schedules".to_owned(),
            Limit::QueuesOf(id) => format!("queues of {}", image.topics[&id].name),
        }
    }
}

fn totals<'user>(charges: impl Iterator<Item = (&'user str, usize)>) -> BTreeMap<&'user str, usize> {
    let mut totals = BTreeMap::new();
    charges.for_each(|(user, amount)| *totals.entry(user).or_default() += amount);
    totals
}

/// The command as it is proposed for a user: charged to the user, if it takes anything of a shared limit.
///
/// # Errors
/// The user would get more than its share.
pub(crate) fn charge(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    user: &str,
    command: Command,
) -> Result<Command, Error> {
    let claims = claims(image, user, &command);
    for claim in &claims {
        claim.check(image, view, options)?;
    }
    Ok(if claims.is_empty() {
        command
    } else {
        Command::Charged { user: user.to_owned(), command: Box::new(command) }
    })
}

impl Claim {
    fn check(&self, image: &Image, view: &LeaderView, options: &Options) -> Result<(), Error> {
        let Claim { ref user, limit, amount, taken_over } = *self;
        // Requests that arrive together would all pass if only the image counted.
        let proposed = || view.claims.values().flatten().filter(|other| other.limit == limit);
        let proposed_by_all: usize = proposed().map(|other| other.amount).sum();
        let proposed_by_user: usize =
            proposed().filter(|other| other.user == *user).map(|own| own.amount).sum();
        let (used, max) = (limit.used(image), limit.max(options));
        let free = max.saturating_sub(used);
        let has_room = |held| amount <= room(held + proposed_by_user, free.saturating_sub(proposed_by_all));
        if has_room(used) {
            return Ok(());
        }
        let held = limit.by_user(image).get(user.as_str()).copied().unwrap_or(0) + taken_over;
        if has_room(held) {
            return Ok(());
        }
        let (unit, left) = (limit.unit(), room(held, free));
        if amount <= left {
            let problem =
                format!("{proposed_by_all} other {unit} are being created, and only {free} are free");
            return Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
        }
        let problem = format_args!(
            "user {user:?} holds {held} of {max} {unit}, and may add {left}, not {amount}: the rest is reserved for other \
             users; {}",
            limit.advice()
        );
        Err(invalid(limit.field(), problem))
    }
}

/// What a command would take of the shared limits, if it were charged to `user`.
pub fn claims(image: &Image, user: &str, command: &Command) -> Vec<Claim> {
    let claim = |limit, amount| Claim { user: user.to_owned(), limit, amount, taken_over: 0 };
    let change = match command {
        Command::CreateTopic { placement, .. } => return vec![claim(Limit::Partitions, placement.len())],
        Command::AddPartitions { topic_id, placement, .. } => {
            let of_another = image.topics.get(topic_id).filter(|topic| topic.charged_to != user);
            let taken_over = of_another.map_or(0, |topic| topic.partitions.len());
            return vec![Claim { taken_over, ..claim(Limit::Partitions, placement.len()) }];
        }
        Command::Cluster(ClusterCommand::ChangeSchedule(change))
            if matches!(change.action, Some(ScheduleAction::Set(_) | ScheduleAction::Create(_))) =>
        {
            let old = image.schedules.get(&change.definition.name);
            let old_bytes = old.map_or(0, |old| old.definition.counted_bytes());
            let added_bytes = change.definition.counted_bytes().saturating_sub(old_bytes);
            return Vec::from_iter((added_bytes > 0).then(|| claim(Limit::ScheduleBytes, added_bytes)));
        }
        Command::Cluster(ClusterCommand::ChangeQueues(change)) => change,
        _ => return Vec::new(),
    };
    let topology = claim(Limit::TopologyBytes, change.encoded_len() + user.len());
    match &change.action {
        Some(QueueAction::Declare(_)) if !change.placement().is_empty() => {
            vec![topology, claim(Limit::Partitions, 1)]
        }
        Some(QueueAction::Declare(_) | QueueAction::DeclareExchange(_) | QueueAction::Bind(_)) => {
            vec![topology]
        }
        Some(QueueAction::AddCompanion(_)) if !change.placement().is_empty() => {
            vec![claim(Limit::Partitions, 1)]
        }
        Some(QueueAction::ConfigureGroup(configs))
            if !configs.set.is_empty() && !image.group_configs.contains_key(&change.name) =>
        {
            vec![claim(Limit::GroupConfigs, 1)]
        }
        Some(QueueAction::Configure(configure)) => {
            let topic = TopicId::from_slice(&configure.topic_id).and_then(|id| image.topics.get(&id));
            let without_queue = topic.filter(|topic| !topic.queues.contains_key(&change.name));
            Vec::from_iter(without_queue.map(|topic| claim(Limit::QueuesOf(topic.id), 1)))
        }
        _ => Vec::new(),
    }
}

/// The shared limits on metadata that are near.
pub fn near_limits(image: &Image, options: &Options) -> Vec<Warning> {
    let crowded = image.topics.values().filter(|topic| {
        topic.deleted_at_ms.is_none() && is_near(topic.queues.len(), QUEUES_PER_TOPIC_MAX_COUNT)
    });
    let of_topics =
        BTreeMap::from_iter(crowded.map(|topic| (&topic.name, Limit::QueuesOf(topic.id)))).into_values();
    let limits = [Limit::Partitions, Limit::TopologyBytes, Limit::GroupConfigs, Limit::ScheduleBytes]
        .into_iter()
        .chain(of_topics);
    let near = limits.filter(|limit| is_near(limit.used(image), limit.max(options)));
    Vec::from_iter(near.map(|limit| {
        let usage = format!("{} of {} {} are in use", limit.used(image), limit.max(options), limit.unit());
        let largest = (limit == Limit::TopologyBytes).then(|| image.topology.largest()).flatten();
        let largest = largest.map(|largest| format!("; the largest is {largest}")).unwrap_or_default();
        Warning::new(
            limit.subject(image),
            &usage,
            limit.by_user(image),
            &format!("{}{largest}", limit.advice()),
        )
    }))
}
