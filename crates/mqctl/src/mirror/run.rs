//! One run of the mirror: watches Kafka's topics and groups, and starts and stops the copy of each topic.

use std::{cell::RefCell, collections::BTreeMap, convert::Infallible, pin::pin, rc::Rc, time::Duration};

use anyhow::{Context, anyhow};
use futures::{
    StreamExt,
    future::LocalBoxFuture,
    stream::{self, FuturesUnordered},
};
use mq_client::{Client, v1};
use mq_kafka_wire::Uuid;
use tokio_util::sync::CancellationToken;

use super::{
    acls::{copy_acls, follow_acls},
    copier::{Copier, TopicCopy},
    left_behind::{denied_groups, left_by_copies, left_in_kafka},
    omissions::omissions,
};
use crate::{
    cli::mirror::Mirror,
    json::mirror::Acls,
    kafka::{Groups, Topic},
    session::Session,
};

/// The pause between two passes.
const FOLLOW_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two readings of the groups.
const GROUPS_PAUSE: Duration = Duration::from_secs(10);

/// What a run has done.
pub(crate) struct Outcome {
    /// In the order of their names.
    pub(crate) topics: Vec<TopicCopy>,
    /// Why all groups or single ones could not be read the last time.
    pub(crate) group_errors: Vec<anyhow::Error>,
    pub(crate) denied_groups: Vec<String>,
    pub(crate) throttled_total: Duration,
    /// `None`: ACLs were not requested, or the run was interrupted.
    pub(crate) acls: Option<anyhow::Result<Acls>>,
    pub(crate) not_copied: Vec<String>,
    /// The omissions that the operator has not accepted, each with its remedy.
    pub(crate) omissions: Vec<String>,
    pub(crate) is_interrupted: bool,
}

/// Copies until every topic is done or has failed, or until Ctrl-C.
pub(crate) async fn run(session: &Session, args: &Mirror) -> anyhow::Result<Outcome> {
    let copier = Copier::connect(session, args).await?;
    let groups = GroupReader { copier: &copier, error: RefCell::default() };
    let mut copies = Copies {
        copier: &copier,
        current: BTreeMap::new(),
        running: FuturesUnordered::new(),
        ended: missing_topics(&copier).await?,
        deleted: Vec::new(),
    };
    let acls = RefCell::new(None);

    // Tokio's budget would have all partitions polled again for every 128 that make progress.
    let copying = tokio::task::unconstrained(async {
        if !args.verify {
            let _unknown_lag = copier.progress.new_lag();
            groups.read().await;
        }
        tokio::select! {
            ended = copies.run() => ended?,
            never = groups.follow(), if args.follow => match never {},
            never = follow_acls(&session.client, &copier, &acls), if args.follow && args.acls => match never {},
        }
        // ACLs come last, because a denial for all users applies to the mirror too.
        if args.acls {
            acls.replace(Some(copy_acls(&session.client, &copier).await));
        }
        anyhow::Ok(())
    });
    let is_interrupted = tokio::select! {
        ended = copying => ended.map(|()| false)?,
        pressed = tokio::signal::ctrl_c() => pressed.map(|()| true)?,
        never = copier.progress.keep_showing(args.verify, &copier.kafka) => match never {},
    };

    let topics = copies.finish().await;
    let last_read = Rc::clone(&copier.passes.borrow());
    let mut not_copied = left_in_kafka(&copier.kafka, args, &last_read);
    not_copied.extend(left_by_copies(&topics));
    if !args.verify {
        say_not_copied(&copier, &not_copied);
    }

    let mut group_errors = Vec::from_iter(groups.error.take());
    group_errors.extend(last_read.failures.values().cloned().map(anyhow::Error::from));
    if !is_interrupted {
        match outdated_groups(&session.client, &last_read, &topics).await {
            Ok(outdated) => group_errors.extend(outdated),
            Err(error) => group_errors.push(error.context("could not look up the denied groups in mq")),
        }
    }
    Ok(Outcome {
        omissions: omissions(args, &last_read, &topics),
        topics,
        group_errors,
        denied_groups: last_read.denied.iter().cloned().collect(),
        throttled_total: copier.kafka.quotas.throttled_total(),
        acls: acls.take(),
        not_copied,
        is_interrupted,
    })
}

/// A failed copy for each named topic that Kafka does not have. The run fails at once only if Kafka has none of them.
async fn missing_topics(copier: &Copier<'_>) -> anyhow::Result<BTreeMap<String, TopicCopy>> {
    let present = copier.kafka.topics();
    let mut missing = BTreeMap::new();
    for name in &copier.args.topics {
        if present.binary_search_by_key(&name, |topic| &topic.name).is_ok() {
            continue;
        }
        let problem = format!("Kafka shows no topic {name:?}");
        if present.is_empty() {
            let similar = copier.kafka.similar_topic(name).await;
            let hint = similar.map(|similar| format!("; did you mean {similar:?}?")).unwrap_or_default();
            return Err(anyhow!("{problem}{hint}"));
        }

        let mut copy = TopicCopy::new(Topic { name: name.clone(), id: Uuid::ZERO, partition_count: 0 });
        let error = copy.error.insert(anyhow!(problem));
        if copier.args.follow {
            copier.progress.report_problem(name, error, "will retry");
        }
        missing.insert(name.clone(), copy);
    }
    Ok(missing)
}

/// A denied group usually belongs to another team, so the operator may go without it. It is always an error if mq has offsets
/// of the group in the mirrored topics, because its consumers would resume at offsets that are no longer updated.
async fn outdated_groups(
    client: &Client,
    groups: &Groups,
    topics: &[TopicCopy],
) -> anyhow::Result<Vec<anyhow::Error>> {
    let mut outdated = Vec::new();
    if groups.denied.is_empty() {
        return Ok(outdated);
    }
    let in_mq = client.list_groups(v1::ListGroupsRequest::default()).await?;
    for group in in_mq.into_iter().map(|summary| summary.group).filter(|group| groups.denied.contains(group))
    {
        let request = v1::FetchOffsetsRequest { group: group.clone(), ..Default::default() };
        let mut partitions =
            client.fetch_offsets(request).await?.into_iter().filter_map(|one| one.topic_partition);
        if partitions.any(|partition| topics.iter().any(|copy| copy.source.name == partition.topic)) {
            outdated.push(anyhow!(
                "Kafka denies the group {group:?}, so its offsets in mq may be outdated; the Kafka user needs Describe on the group"
            ));
        }
    }
    Ok(outdated)
}

fn say_not_copied(copier: &Copier<'_>, lines: &[String]) {
    for line in lines {
        copier.progress.say_once(&format!("not copied: {line}"));
    }
}

/// Gives the partitions the offsets of Kafka's groups. Records are copied even if those cannot be read.
struct GroupReader<'a> {
    copier: &'a Copier<'a>,
    error: RefCell<Option<anyhow::Error>>,
}

impl GroupReader<'_> {
    async fn read(&self) {
        let Copier { args, kafka, passes, .. } = self.copier;
        let outcome = kafka.groups().await.and_then(|groups| {
            // One of the denied groups may be the operator's own, so `--quiet` does not hide them.
            if let Some(line) = denied_groups(&groups) {
                self.copier.progress.warn_once(&format!("not copied: {line}"));
            }
            say_not_copied(self.copier, &left_in_kafka(kafka, args, &groups));
            let listing_error = groups.listing_error.clone();
            passes.send_replace(groups);
            listing_error.map_or(Ok(()), Err)
        });
        self.error.replace(outcome.context("could not read all of Kafka's groups").err());
    }

    async fn follow(&self) -> Infallible {
        loop {
            if let Some(error) = &*self.error.borrow() {
                self.copier.progress.report_problem("the groups", error, "will retry");
            }
            for (group, error) in &self.copier.passes.borrow().failures {
                self.copier.progress.report_problem(group, &error.clone().into(), "will retry");
            }
            tokio::time::sleep(GROUPS_PAUSE).await;
            self.read().await;
        }
    }
}

struct Copies<'a> {
    copier: &'a Copier<'a>,
    /// The topics that Kafka has now, each with the token that stops its copy.
    current: BTreeMap<Topic, CancellationToken>,
    running: FuturesUnordered<LocalBoxFuture<'a, TopicCopy>>,
    /// By name, so that the copy of a changed topic replaces the earlier one.
    ended: BTreeMap<String, TopicCopy>,
    /// The incomplete copies of topics that Kafka has deleted. A new topic of the same name must not hide the loss.
    deleted: Vec<TopicCopy>,
}

impl Copies<'_> {
    async fn run(&mut self) -> anyhow::Result<()> {
        let Copier { args, kafka, passes, .. } = self.copier;
        self.adopt(kafka.topics());
        let mut refreshes = pin!(stream::repeat(()).then(|()| async {
            tokio::time::sleep(FOLLOW_PAUSE).await;
            kafka.refresh().await.context("could not list Kafka's topics")
        }));

        while !self.running.is_empty() || (args.follow && self.current.is_empty()) {
            tokio::select! {
                Some(copy) = self.running.next() => self.note_ended(copy),
                Some(refreshed) = refreshes.next(), if args.follow => match refreshed {
                    Ok(()) => {
                        self.adopt(kafka.topics());
                        passes.send_modify(|_| {});
                    }
                    Err(error) if self.copier.is_retried("the topics", &error) => {}
                    Err(error) => return Err(error),
                },
            }
        }
        Ok(())
    }

    /// Starts and stops copies to match Kafka's topics, which are sorted. A topic whose id or partitions have changed is new.
    fn adopt(&mut self, present: Vec<Topic>) {
        let copier = self.copier;
        for (gone, stop) in self.current.extract_if(.., |topic, _| present.binary_search(topic).is_err()) {
            stop.cancel();
            if present.binary_search_by_key(&&gone.name, |topic| &topic.name).is_err() {
                copier.progress.say(&format!(
                    "{} is gone from Kafka, or is now hidden from this login; its copy stays",
                    gone.name
                ));
            }
        }

        for topic in present {
            if self.current.contains_key(&topic) {
                continue;
            }
            // The topic was missing or denied at first, and that error no longer applies.
            if self.ended.get(&topic.name).is_some_and(|ended| ended.source.partition_count == 0) {
                self.ended.remove(&topic.name);
            }
            let stop = self.current.entry(topic.clone()).or_default().clone();
            self.running.push(Box::pin(async move {
                let mut copy = TopicCopy::new(topic);
                tokio::select! {
                    biased;
                    () = stop.cancelled() => {}
                    () = copier.copy_topic(&mut copy) => {}
                }
                copy
            }));
        }
    }

    /// A topic that is deleted in Kafka stays in the report if its copy has failed or is behind.
    fn note_ended(&mut self, mut copy: TopicCopy) {
        if self.is_deleted(&copy.source) {
            copy.note_deleted();
            if let Some(error) = copy.first_error() {
                self.copier.progress.report_problem(&copy.source.name, error, "stopped");
                self.deleted.push(copy);
            }
        } else if self.current.contains_key(&copy.source) || copy.first_error().is_some() {
            self.ended.insert(copy.source.name.clone(), copy);
        }
    }

    /// A topic remains the same when it gains partitions, or gets its first id in an upgrade of Kafka.
    fn is_deleted(&self, topic: &Topic) -> bool {
        let lowest = Topic { name: topic.name.clone(), id: Uuid::ZERO, partition_count: 0 };
        let Some((present, _)) = self.current.range(lowest..).next() else { return true };
        present.name != topic.name || (topic.id != Uuid::ZERO && present.id != topic.id)
    }

    async fn finish(mut self) -> Vec<TopicCopy> {
        self.current.values().for_each(CancellationToken::cancel);
        while let Some(copy) = self.running.next().await {
            self.note_ended(copy);
        }

        let mut copies = self.deleted;
        copies.extend(self.ended.into_values());
        copies.sort_by(|one, other| one.source.name.cmp(&other.source.name));
        copies
    }
}
