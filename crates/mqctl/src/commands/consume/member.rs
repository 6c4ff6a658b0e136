//! `mqctl consume -g`: prints records or runs a command for each as a member of a group, and commits them.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    pin::pin,
    time::{Duration, SystemTime},
};

use mq_client::{
    ClientError, Consumer, ConsumerEvent, ConsumerOptions,
    v1::{
        Anchor, ErrorReason, FetchedPartition, ListTopicsRequest, OffsetReset, OffsetSpec, TopicPartition,
        offset_spec::Spec,
    },
};

use super::{
    Handler,
    destination::Destination,
    exec::{Executor, Outcome},
    printer::Printer,
    until_stopped,
};
use crate::{
    cli::{Consume, OutOfRange},
    exit::{Exit, usage},
    offset_range::OffsetBound,
    output::{joined, print_message},
    session::{ErrorWithHint, Session, WAIT_REPORT_DELAY},
};

/// The longest rebalance timeout that brokers of all levels accept.
const REBALANCE_TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
const NOT_CLOSED: &str = "mqctl: ended before the last commit; the group may get the last records again";

struct Member<'a> {
    session: &'a Session,
    group: &'a str,
    consumer: Consumer,
    /// The partitions that the user was last told of, by topic.
    partitions: BTreeMap<String, BTreeSet<i32>>,
}

pub(super) fn options(args: &Consume) -> anyhow::Result<ConsumerOptions> {
    if args.offset.to.is_some() {
        return Err(usage("a member of a group cannot read a range FROM:TO; to stop, use --count or ctrl-C"));
    }
    let start = match args.offset.from {
        OffsetBound::Start => Spec::Anchor(Anchor::Earliest.into()),
        OffsetBound::End => Spec::Anchor(Anchor::Latest.into()),
        other => Spec::Time(other.timestamp(SystemTime::now()).ok_or_else(|| {
            usage("with -g, -o is start, end or @TIME; to move a group to an offset, use `mqctl group seek`")
        })?),
    };
    Ok(ConsumerOptions {
        topic_pattern: args.member.pattern.clone().unwrap_or_default(),
        instance_id: args.member.instance_id.clone().unwrap_or_default(),
        session_timeout: args.member.session_timeout.unwrap_or_default(),
        start: OffsetSpec { spec: Some(start) },
        out_of_range: match args.member.out_of_range {
            None | Some(OutOfRange::Fail) => None,
            Some(OutOfRange::Start) => Some(Anchor::Earliest),
            Some(OutOfRange::End) => Some(Anchor::Latest),
        },
        ..ConsumerOptions::default()
    })
}

/// Handles records until the count is reached, a signal comes, or stdout is closed. Then commits and leaves the group.
pub(super) async fn run(
    session: &Session,
    group: &str,
    args: &Consume,
    mut options: ConsumerOptions,
    printer: &mut Printer,
    handler: Handler,
) -> anyhow::Result<Exit> {
    // A group waits for topics that do not exist. On a command line, such a name is more likely a typing error.
    for topic in &args.topics {
        session.topic(topic).await?;
    }
    if let Some(pattern) = &args.member.pattern {
        let request = ListTopicsRequest { name_pattern: pattern.clone(), ..Default::default() };
        if session.wait_for(session.client.list_topics(request)).await.is_ok_and(|topics| topics.is_empty()) {
            session.say(&format!("no topic's whole name matches the regular expression {pattern} yet"));
        }
    }
    if let Handler::Exec(executor) = &handler {
        options.rebalance_timeout = executor.run_time_max().min(REBALANCE_TIMEOUT_MAX);
    }
    let mut consumer = tokio::select! {
        joined = session.call(session.client.consumer(group, &args.topics, options)) => joined?,
        never = report_instance_in_use(session, group, args.member.instance_id.as_deref()) => match never {},
    };
    if matches!(handler, Handler::Exec(_)) {
        consumer = consumer.with_batches(1, Duration::ZERO);
    }

    let mut member = Member { session, group, consumer, partitions: BTreeMap::new() };
    let read = match handler {
        Handler::Print(destination) => member.print_all(printer, &destination, args.count.is_some()).await,
        Handler::Exec(executor) => member.execute_all(printer, executor).await,
    };
    if let Err(error) = session.wait_for(member.consumer.close()).await {
        print_message(&format!(
            "mqctl: the last commit failed, so the group may receive the last records again: {error}"
        ));
        return read.map(|_| Exit::Error);
    }
    read
}

impl Member<'_> {
    /// Records count as processed once they have arrived at stdout. After an error, none of the last ones does.
    async fn print_all(
        &mut self,
        printer: &mut Printer,
        destination: &Destination,
        has_count: bool,
    ) -> anyhow::Result<Exit> {
        let mut stopped = pin!(until_stopped(self.session, has_count, NOT_CLOSED));
        loop {
            let fetched = tokio::select! {
                biased;
                exit = &mut stopped => return exit,
                fetched = self.next_records() => fetched?,
            };
            let named = fetched.topic_partition.unwrap_or_default();
            let selected = printer.select(&fetched.records, None);
            let flow = printer.print(self.session, &named, selected).await?;
            if !selected.is_empty()
                && let Some(exit) = destination.wait_for_arrival(self.session, &mut stopped).await?
            {
                return Ok(exit);
            }

            if let Some(unprinted) = fetched.records.get(selected.len()) {
                self.consumer.seek(&named.topic, named.partition, unprinted.offset);
            }
            self.consumer.mark_processed();
            if flow.is_break() {
                return Ok(Exit::Ok);
            }
        }
    }

    /// Ends at the first command that fails, because committing a later record would skip the failed one.
    async fn execute_all(&mut self, printer: &Printer, mut executor: Executor) -> anyhow::Result<Exit> {
        executor.handle_signals(NOT_CLOSED)?;
        let session = self.session;
        loop {
            let fetched = tokio::select! {
                biased;
                exit = executor.until_finished(session) => return Ok(exit),
                fetched = self.next_records() => fetched?,
            };
            let named = fetched.topic_partition.unwrap_or_default();
            assert!(fetched.records.len() <= 1, "the consumer returns one record at a time");

            if let Some(record) = fetched.records.first() {
                let outcome = executor.run(session, printer, &named, record, None).await?;
                if !matches!(outcome, Outcome::Done) {
                    session.say("the group resumes at that record; to skip it, use `mqctl group seek`");
                    return Ok(Exit::Error);
                }
            }
            self.consumer.mark_processed();
        }
    }

    /// Waits for records, and reports the other events meanwhile. The future can be dropped at any time.
    async fn next_records(&mut self) -> anyhow::Result<FetchedPartition> {
        loop {
            match self.consumer.next_event().await.map_err(with_hint)? {
                ConsumerEvent::Records(fetched) => return Ok(fetched),
                ConsumerEvent::Assigned(added) => self.report(added, &[]),
                ConsumerEvent::Revoked(gone) => self.report(Vec::new(), &gone),
                ConsumerEvent::Lost(gone) => {
                    self.session.say("lost partitions; the group gets their uncommitted records again");
                    self.report(Vec::new(), &gone);
                }
                ConsumerEvent::Reset(OffsetReset { topic_partition, from_offset, to_offset, .. }) => {
                    let TopicPartition { topic, partition, .. } = topic_partition.unwrap_or_default();
                    self.session.say(&format!(
                        "{topic}/{partition}: offset {from_offset} is out of range; continuing at {to_offset}"
                    ));
                }
                ConsumerEvent::CommitFailed(error) => self.session.say(&format!("a commit failed: {error}")),
            }
        }
    }

    /// Tells the user which partitions the member has after a change.
    fn report(&mut self, added: Vec<TopicPartition>, gone: &[TopicPartition]) {
        for named in added {
            self.partitions.entry(named.topic).or_default().insert(named.partition);
        }
        for named in gone {
            self.partitions.entry(named.topic.clone()).or_default().remove(&named.partition);
        }
        self.partitions.retain(|_, numbers| !numbers.is_empty());
        let topics: Vec<_> = self
            .partitions
            .iter()
            .map(|(topic, numbers)| format!("{topic}/{}", joined(numbers.iter().copied())))
            .collect();
        self.session.say(&match topics.is_empty() {
            true => format!("group {}: waiting for partitions", self.group),
            false => format!("group {}: reading {}", self.group, topics.join(" ")),
        });
    }
}

/// Says which member has the instance id, if joining takes long. The client silently waits for it to go.
async fn report_instance_in_use(session: &Session, group: &str, instance: Option<&str>) -> Infallible {
    tokio::time::sleep(WAIT_REPORT_DELAY).await;
    if let Some(instance) = instance
        && let Ok(described) = session.client.describe_group(group).await
        && let Some(other) = described.members.iter().find(|member| member.instance_id == instance)
    {
        session.say(&format!(
            "still waiting: the client at {} has the instance id {instance:?}; each member needs its own",
            other.address
        ));
    }
    std::future::pending().await
}

fn with_hint(error: ClientError) -> anyhow::Error {
    match error.reason() {
        ErrorReason::OffsetOutOfRange => {
            let hint = "choose where to continue with --out-of-range start|end, or with `mqctl group seek`";
            ErrorWithHint { error, hint: hint.to_owned() }.into()
        }
        _ => error.into(),
    }
}
