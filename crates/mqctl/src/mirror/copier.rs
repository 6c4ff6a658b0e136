//! Copies one topic. Each partition makes its own passes, so its failure or its backlog holds up no other.

use std::rc::Rc;

use anyhow::{Context, anyhow, ensure};
use futures::{StreamExt, stream};
use mq_client::ClientError;
use mq_types::Level;
use tokio::sync::{Semaphore, watch};

use super::{
    GROUP, Partition,
    progress::{Lag, Progress},
    source::connect,
    topic::prepare,
};
use crate::{
    cli::mirror::Mirror,
    json::mirror::{GroupOutcome, Topic as Summary},
    kafka::{Groups, Kafka, KafkaError, Topic},
    output::counted,
    session::Session,
};

/// How many partitions may have records in memory at a time.
const READERS_MAX_COUNT: usize = 32;
/// How many topics are created or looked up at a time.
const PREPARATIONS_MAX_COUNT: usize = 16;
/// What it means for applications if records do not keep their offsets.
const RENUMBERING: &str = "Committed offsets of groups are translated, but applications that store offsets themselves \
                           (Kafka Streams, Flink, Spark, Bytewax, Quix Streams) will skip records or lose state";

/// What has become of a topic.
pub(crate) struct TopicCopy {
    pub(crate) source: Topic,
    pub(crate) summary: Summary,
    pub(crate) partitions: Vec<Partition>,
    /// Why the topic could not be prepared.
    pub(crate) error: Option<anyhow::Error>,
}

impl TopicCopy {
    pub(super) fn new(source: Topic) -> TopicCopy {
        let summary = Summary { name: source.name.clone(), ..Summary::default() };
        TopicCopy { source, summary, partitions: Vec::new(), error: None }
    }

    pub(super) fn first_error(&self) -> Option<&anyhow::Error> {
        self.error.as_ref().or_else(|| self.partitions.iter().find_map(|partition| partition.error.as_ref()))
    }

    /// Records an error for whatever the copy lacks, now that Kafka has deleted the topic.
    pub(super) fn note_deleted(&mut self) {
        if self.partitions.is_empty() {
            let name = &self.source.name;
            self.error.get_or_insert_with(|| {
                anyhow!("{name}: the topic was deleted in Kafka before its copy began")
            });
        }
        self.partitions.iter_mut().for_each(Partition::note_deleted);
    }
}

/// What the topics of a run share.
pub(super) struct Copier<'a> {
    session: &'a Session,
    pub(super) args: &'a Mirror,
    pub(super) kafka: Kafka,
    pub(super) progress: Progress<'a>,
    /// Each change begins a pass. The groups are read before the pass finds its end, which a group could otherwise pass.
    pub(super) passes: watch::Sender<Rc<Groups>>,
    accepts_gaps: bool,
    readers: Semaphore,
    preparations: Semaphore,
}

impl<'a> Copier<'a> {
    pub(super) async fn connect(session: &'a Session, args: &'a Mirror) -> anyhow::Result<Copier<'a>> {
        let kafka = connect(session, args).await?;
        // Without a name, all topics would be described.
        let level = session.client.describe_cluster(&[GROUP]).await?.level;
        let accepts_gaps = Level(level.unsigned_abs()) >= Level::FOURTEENTH;

        let progress = Progress::new(session);
        if !accepts_gaps {
            progress.warn_once(&format!(
                "warning: mq is at level {level} and preserves offsets only from level 14 (mqctl cluster raise-level). {RENUMBERING}"
            ));
        }
        Ok(Copier {
            session,
            args,
            kafka,
            progress,
            passes: watch::Sender::default(),
            accepts_gaps,
            readers: Semaphore::new(READERS_MAX_COUNT),
            preparations: Semaphore::new(PREPARATIONS_MAX_COUNT),
        })
    }

    /// Returns when each partition is done or has failed for good. The work may be dropped at any point, as by a kill.
    pub(super) async fn copy_topic(&self, copy: &mut TopicCopy) {
        let name = copy.source.name.clone();
        let unknown_lag = self.progress.new_lag();
        while let Err(error) = Box::pin(self.prepare(copy)).await {
            if !self.is_retried(&name, copy.error.insert(error.context(name.clone()))) {
                return;
            }
            self.next_pass().await;
        }
        copy.error = None;
        drop(unknown_lag);

        stream::iter(&mut copy.partitions).for_each_concurrent(None, |one| self.copy_partition(one)).await;
    }

    async fn prepare(&self, copy: &mut TopicCopy) -> anyhow::Result<()> {
        let _permit = self.preparations.acquire().await?;
        let is_read_only = self.args.dry_run || self.args.verify;
        let (summary, partitions) =
            prepare(self.session, &self.kafka, &copy.source, is_read_only, self.accepts_gaps).await?;
        ensure!(!(self.args.verify && summary.created), "mq has no such topic");

        let name = &summary.name;
        if summary.created {
            let created = if is_read_only { "would create" } else { "created" };
            self.progress
                .say(&format!("{created} {name} with {}", counted(copy.source.partition_count, "partition")));
        }
        for (how, configs) in [("changed", &summary.configs_changed), ("left out", &summary.configs_left_out)]
        {
            if !configs.is_empty() {
                self.progress.say(&format!("{name}: configs {how}: {}", configs.join(", ")));
            }
        }
        (copy.summary, copy.partitions) = (summary, partitions);
        Ok(())
    }

    async fn copy_partition(&self, partition: &mut Partition) {
        let lag = self.progress.new_lag();
        let mut mirrored_groups = Rc::default();
        loop {
            let groups = Rc::clone(&self.passes.borrow());
            let new_groups = (!Rc::ptr_eq(&groups, &mirrored_groups)).then_some(&*groups);
            let outcome = Box::pin(self.pass(partition, new_groups, &lag)).await;
            partition.error = outcome.with_context(|| partition.name()).err();
            self.warn_if_renumbered(partition);

            match &partition.error {
                None if self.args.follow => mirrored_groups = groups,
                Some(error) if self.is_retried(&partition.topic.name, error) => partition.is_resumed = false,
                _ => return,
            }
            self.next_pass().await;
        }
    }

    /// The steps that an idle partition does not reach are boxed, because all partitions make their passes at once.
    async fn pass(
        &self,
        partition: &mut Partition,
        groups: Option<&Groups>,
        lag: &Lag,
    ) -> anyhow::Result<()> {
        if !partition.is_resumed {
            Box::pin(partition.target.resume()).await?;
            partition.is_resumed = true;
        }
        partition.find_end(&self.kafka).await?;

        if self.args.verify {
            lag.set(partition.end_offset);
            let _permit = self.readers.acquire().await?;
            return Box::pin(partition.verify(&self.kafka, |left| lag.set(left))).await;
        }

        lag.set(partition.offsets_left());
        // A killed run may have padded the log up to its end, and not yet have moved its start.
        if partition.offsets_left() > 0 || (partition.end_offset > 0 && !partition.target.has_begun()) {
            self.copy_records(partition, lag).await?;
        }
        if !self.args.dry_run {
            partition.target.save().await?;
        }

        let key = (partition.topic.name.clone(), partition.index);
        let Some(commits) = groups.and_then(|groups| groups.commits.get(&key)) else { return Ok(()) };
        // Translating an offset reads records.
        let _permit =
            if partition.target.keeps_offsets() { None } else { Some(self.readers.acquire().await?) };
        Box::pin(partition.mirror_groups(&self.kafka, commits, self.args.dry_run)).await?;
        for refused in partition.groups.iter().filter(|one| matches!(one.outcome, GroupOutcome::Forbidden)) {
            self.progress.warn_once(&format!(
                "warning: mq does not authorize commits for the group {:?}",
                refused.group
            ));
        }
        Ok(())
    }

    /// Takes a permit for each fetch, so that partitions with large backlogs take turns with the others.
    async fn copy_records(&self, partition: &mut Partition, lag: &Lag) -> anyhow::Result<()> {
        let permit = self.readers.acquire().await?;
        Box::pin(partition.find_start(&self.kafka, self.args.dry_run)).await?;
        drop(permit);

        while !self.args.dry_run && partition.offsets_left() > 0 {
            lag.set(partition.offsets_left());
            self.warn_if_renumbered(partition);
            let _permit = self.readers.acquire().await?;
            let copied_before = partition.copied_count;
            if let Some(loss) = Box::pin(partition.copy_some(&self.kafka, self.args.skip_deleted)).await? {
                self.progress.say(&format!("{}: {loss}", partition.name()));
            }
            self.progress.count_copied(partition.copied_count - copied_before);
        }
        lag.set(0);
        Ok(())
    }

    fn warn_if_renumbered(&self, partition: &mut Partition) {
        if !partition.is_renumbering_reported && !partition.target.keeps_offsets() {
            partition.is_renumbering_reported = true;
            let (name, advice) = (&partition.topic.name, partition.target.how_to_start_over());
            self.progress.warn_once(&format!(
                "warning: {name} has other offsets in mq than in Kafka. {RENUMBERING}; {advice}"
            ));
        }
    }

    /// Whether the run tries again after this error. A run that follows also reports the error, since its end is far off.
    pub(super) fn is_retried(&self, subject: &str, error: &anyhow::Error) -> bool {
        if !self.args.follow {
            return false;
        }
        let is_of_outage = matches!(error.downcast_ref(), Some(KafkaError::Retriable(_)))
            || error.downcast_ref().is_some_and(ClientError::may_pass);
        self.progress.report_problem(subject, error, if is_of_outage { "will retry" } else { "stopped" });
        is_of_outage
    }

    async fn next_pass(&self) {
        self.passes.subscribe().changed().await.expect("the copier owns the sender");
    }
}
