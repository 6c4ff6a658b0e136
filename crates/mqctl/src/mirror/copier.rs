//! Copies one topic. Each partition makes its own passes, so its failure or its backlog holds up no other.

use std::{convert::Infallible, rc::Rc, time::Duration};

use anyhow::{Context, anyhow, ensure};
use futures::{StreamExt, stream};
use mq_client::ClientError;
use tokio::sync::{Semaphore, watch};

use super::{
    Partition,
    progress::{Lag, Progress},
    source::connect,
    topic::{ConfigWatch, Prepared, prepare},
};
use crate::{
    cli::mirror::Mirror,
    json::mirror::{GroupOutcome, Topic as Summary},
    kafka::{Groups, Kafka, KafkaError, Selection, Topic},
    output::counted,
    session::Session,
};

/// How many partitions may have records in memory at a time.
const READERS_MAX_COUNT: usize = 32;
/// How many topics are created or looked up at a time.
const PREPARATIONS_MAX_COUNT: usize = 16;
/// The pause between two readings of a topic's configs. It grows with the number of topics, to bound the load on Kafka.
const CONFIGS_PAUSE_MIN: Duration = Duration::from_secs(10);
const CONFIGS_PAUSE_PER_TOPIC: Duration = Duration::from_millis(50);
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
    readers: Semaphore,
    preparations: Semaphore,
    configs_pause: Duration,
}

impl<'a> Copier<'a> {
    pub(super) async fn connect(session: &'a Session, args: &'a Mirror) -> anyhow::Result<Copier<'a>> {
        let names = args.topics.iter().cloned().collect();
        let selection = if args.topics.is_empty() { Selection::All } else { Selection::Named(names) };
        let kafka = connect(session, args, selection).await?;
        let configs_pause = CONFIGS_PAUSE_MIN.max(CONFIGS_PAUSE_PER_TOPIC * kafka.topics().len() as u32);

        let progress = Progress::new(session);
        Ok(Copier {
            session,
            args,
            kafka,
            progress,
            passes: watch::Sender::default(),
            readers: Semaphore::new(READERS_MAX_COUNT),
            preparations: Semaphore::new(PREPARATIONS_MAX_COUNT),
            configs_pause,
        })
    }

    /// Returns when each partition is done or has failed for good. The work may be dropped at any point, as by a kill.
    pub(super) async fn copy_topic(&self, copy: &mut TopicCopy) {
        let name = copy.source.name.clone();
        let unknown_lag = self.progress.new_lag();
        let config_watch = loop {
            let error = match Box::pin(self.prepare(copy)).await {
                Ok(config_watch) => break config_watch,
                Err(error) => error.context(name.clone()),
            };
            if !self.is_retried(&name, copy.error.insert(error)) {
                return;
            }
            self.next_pass().await;
        };
        copy.error = None;
        drop(unknown_lag);

        let TopicCopy { source, summary, partitions, .. } = copy;
        tokio::select! {
            () = stream::iter(partitions).for_each_concurrent(None, |one| self.copy_partition(one)) => {}
            never = self.follow_configs(source, config_watch, summary), if self.args.follow => match never {},
        }
    }

    async fn prepare(&self, copy: &mut TopicCopy) -> anyhow::Result<ConfigWatch> {
        let _permit = self.preparations.acquire().await?;
        let Prepared { summary, partitions, config_watch } =
            prepare(&self.session.client, &self.kafka, &copy.source, self.args).await?;
        ensure!(!(self.args.verify && summary.created), "mq has no such topic");

        if summary.created {
            let created = if self.args.dry_run { "would create" } else { "created" };
            let partitions = counted(copy.source.partition_count, "partition");
            self.progress.say(&format!("{created} {} with {partitions}", summary.name));
        }
        self.report_configs(&summary, &Summary::default());
        copy.summary = summary;
        copy.partitions = partitions;
        Ok(config_watch)
    }

    async fn follow_configs(
        &self,
        topic: &Topic,
        mut watch: ConfigWatch,
        summary: &mut Summary,
    ) -> Infallible {
        loop {
            tokio::time::sleep(self.configs_pause).await;
            // The topics of one pass share a request.
            self.next_pass().await;
            let configs = Box::pin(self.kafka.configs(topic)).await;
            let earlier = summary.clone();
            Box::pin(watch.update(&self.session.client, configs, summary)).await;
            self.report_configs(summary, &earlier);
        }
    }

    /// Prints what has changed since the `earlier` summary. Differences can cost records, so `--quiet` does not hide them.
    fn report_configs(&self, summary: &Summary, earlier: &Summary) {
        let name = &summary.name;
        let updated = if self.args.dry_run { "to update" } else { "updated" };
        for (how, configs, said) in [
            ("changed", &summary.configs_changed, &earlier.configs_changed),
            ("left out", &summary.configs_left_out, &earlier.configs_left_out),
            (updated, &summary.configs_updated, &earlier.configs_updated),
        ] {
            if !configs.is_empty() && configs != said {
                self.progress.say(&format!("{name}: configs {how}: {}", configs.join(", ")));
            }
        }

        if !summary.configs_differing.is_empty() && summary.configs_differing != earlier.configs_differing {
            let differences = summary.configs_differing.join("; ");
            let flag = if self.args.configs && !self.args.verify { "" } else { "mirror with --configs, or " };
            self.progress.warn(&format!(
                "warning: {name}: configs differ: {differences}; to use Kafka's values, {flag}run: mqctl topic alter {name} \
                 --set KEY=VALUE"
            ));
        }
        if let Some(error) = &summary.configs_error {
            self.progress.warn_once(&format!("warning: {name}: {error}"));
        }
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
