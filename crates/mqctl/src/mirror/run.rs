//! One run of the mirror: watches Kafka's topics and groups, and starts and stops the copy of each topic.

use std::{cell::RefCell, collections::BTreeMap, convert::Infallible, pin::pin, time::Duration};

use anyhow::Context;
use futures::{
    StreamExt,
    future::LocalBoxFuture,
    stream::{self, FuturesUnordered},
};
use mq_kafka_wire::Uuid;
use tokio_util::sync::CancellationToken;

use super::{
    acls::copy_acls,
    copier::{Copier, TopicCopy},
    left_behind::{left_by_copies, left_in_kafka},
};
use crate::{cli::mirror::Mirror, json::mirror::Acls, kafka::Topic, session::Session};

/// The pause between two passes.
const FOLLOW_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two readings of the groups.
const GROUPS_PAUSE: Duration = Duration::from_secs(10);

/// What a run has done.
pub(crate) struct Outcome {
    /// In the order of their names.
    pub(crate) topics: Vec<TopicCopy>,
    /// Why Kafka's groups could not be read the last time.
    pub(crate) groups_error: Option<anyhow::Error>,
    /// `None`: ACLs were not requested, or the run was interrupted.
    pub(crate) acls: Option<anyhow::Result<Acls>>,
    pub(crate) not_copied: Vec<String>,
    pub(crate) is_interrupted: bool,
}

/// Copies until every topic is done or has failed, or until Ctrl-C.
pub(crate) async fn run(session: &Session, args: &Mirror) -> anyhow::Result<Outcome> {
    let copier = Copier::connect(session, args).await?;
    copier.kafka.check_topics_exist(&args.topics)?;
    let groups = GroupReader { copier: &copier, error: RefCell::default() };
    let mut copies = Copies {
        copier: &copier,
        current: BTreeMap::new(),
        running: FuturesUnordered::new(),
        ended: BTreeMap::new(),
        deleted: Vec::new(),
    };
    let mut acls = None;

    // Tokio's budget would have all partitions polled again for every 128 that make progress.
    let copying = tokio::task::unconstrained(async {
        if !args.verify {
            let _unknown_lag = copier.progress.new_lag();
            groups.read().await;
        }
        tokio::select! {
            ended = copies.run() => ended?,
            never = groups.follow(), if args.follow => match never {},
        }
        // ACLs come last, because a denial for all users applies to the mirror too.
        if args.acls {
            acls = Some(copy_acls(&session.client, &copier).await);
        }
        anyhow::Ok(())
    });
    let is_interrupted = tokio::select! {
        ended = copying => ended.map(|()| false)?,
        pressed = tokio::signal::ctrl_c() => pressed.map(|()| true)?,
        never = copier.progress.keep_showing(args.verify) => match never {},
    };

    let topics = copies.finish().await;
    let mut not_copied = left_in_kafka(&copier.kafka, args, &copier.passes.borrow());
    not_copied.extend(left_by_copies(&topics));
    if !args.verify {
        say_not_copied(&copier, &not_copied);
    }
    Ok(Outcome { topics, groups_error: groups.error.take(), acls, not_copied, is_interrupted })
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
        let outcome = kafka.groups().await.map(|groups| {
            say_not_copied(self.copier, &left_in_kafka(kafka, args, &groups));
            passes.send_replace(groups);
        });
        self.error.replace(outcome.context("could not read Kafka's groups").err());
    }

    async fn follow(&self) -> Infallible {
        loop {
            if let Some(error) = &*self.error.borrow() {
                self.copier.progress.report_problem("the groups", error, "will retry");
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
        self.adopt(kafka.topics(&args.topics));
        let mut refreshes = pin!(stream::repeat(()).then(|()| async {
            tokio::time::sleep(FOLLOW_PAUSE).await;
            kafka.refresh().await.context("could not list Kafka's topics")
        }));

        while !self.running.is_empty() || (args.follow && self.current.is_empty()) {
            tokio::select! {
                Some(copy) = self.running.next() => self.note_ended(copy),
                Some(refreshed) = refreshes.next(), if args.follow => match refreshed {
                    Ok(()) => {
                        self.adopt(kafka.topics(&args.topics));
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
                copier.progress.say(&format!("{} is gone from Kafka; its copy stays", gone.name));
            }
        }

        for topic in present {
            if self.current.contains_key(&topic) {
                continue;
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
