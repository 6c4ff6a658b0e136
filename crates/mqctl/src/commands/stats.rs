//! `mqctl stats`: topics, groups and queues with their figures, and the history of a metric.

use anyhow::Context;
use mq_client::v1;
use serde::Serialize;

use super::{change::size, cluster::age_text, group::time_text};
use crate::{
    cli::stats::{History, OfTopic, Page, Stats},
    json::{
        Unanswered, converted,
        stats::{GroupStats, List, QueueStats, Sample, Samples, TopicStats},
    },
    output::print_message,
    record_format::timestamp_ms,
    session::Session,
    table::{Table, or_dash},
};

pub(super) async fn run(session: &Session, command: Stats) -> anyhow::Result<()> {
    match command {
        Stats::Topics(args) => topics(session, args).await,
        Stats::Groups(args) => groups(session, args).await,
        Stats::Queues(args) => queues(session, args).await,
        Stats::History(args) => history(session, args).await,
    }
}

async fn topics(session: &Session, args: Page) -> anyhow::Result<()> {
    let found = session
        .call(
            session
                .client
                .list_topic_stats(v1::ListTopicStatsRequest { page: page(args), without_groups: false }),
        )
        .await?;
    let list: List<TopicStats> = list(found.topics, found.total_count, found.total, found.unanswered);
    print(session, &list, |table| {
        table
            .column("TOPIC", |it| name(&it.topic))
            .column("PARTITIONS", |it| or_dash(it.partition_count))
            .column("SIZE", |it| or_dash(it.size_bytes.map(size)))
            .column("RECORDS", |it| or_dash(it.record_count))
            .column("RECORDS/S", |it| or_dash(it.records_in_rate.map(rate_text)))
            .column("IN/S", |it| or_dash(it.bytes_in_per_second.map(size)))
            .column("OUT/S", |it| or_dash(it.bytes_out_per_second.map(size)))
            .column("GROUPS", |it| or_dash(it.group_count))
            .column("BEHIND", |it| or_dash(it.lag_ms.map(age_text)))
    })
}

async fn groups(session: &Session, args: OfTopic) -> anyhow::Result<()> {
    let request =
        v1::ListGroupStatsRequest { topic: existing(session, args.topic).await?, page: page(args.page) };
    let found = session.call(session.client.list_group_stats(request)).await?;
    let list: List<GroupStats> = list(found.groups, found.total_count, found.total, Vec::new());
    print(session, &list, |table| {
        table
            .column("GROUP", |it| name(&it.group))
            .column("MEMBERS", |it| or_dash(it.member_count))
            .column("LAG", |it| or_dash(it.lag_records))
            .column("BEHIND", |it| or_dash(it.lag_ms.map(age_text)))
            .column("TOPICS", |it| it.topics.join(","))
    })
}

async fn queues(session: &Session, args: OfTopic) -> anyhow::Result<()> {
    let topic = existing(session, args.topic).await?;
    let request = v1::ListQueueStatsRequest { topic, page: page(args.page), ..Default::default() };
    let found = session.call(session.client.list_queue_stats(request)).await?;
    let list: List<QueueStats> = list(found.queues, found.total_count, found.total, found.unanswered);
    print(session, &list, |table| {
        table
            .column("TOPIC", |it| name(&it.topic))
            .column("GROUP", |it| name(&it.group))
            .column("READY", |it| or_dash(it.ready_count))
            .column("LOCKED", |it| or_dash(it.locked_count))
            .column("PARKED", |it| or_dash(it.parked_count))
            .column("DEAD", |it| or_dash(it.dead_count))
            .column("OLDEST", |it| or_dash(it.oldest_age_ms.map(age_text)))
    })
}

async fn history(session: &Session, args: History) -> anyhow::Result<()> {
    let series = vec![v1::SeriesName {
        metric: args.metric as i32,
        topic: existing(session, args.topic).await?,
        group: args.group.unwrap_or_default(),
        broker_id: args.on_broker.unwrap_or(0),
    }];
    let span_seconds = i32::try_from(args.last.as_secs().max(1)).unwrap_or(i32::MAX);
    let found =
        session.call(session.client.read_history(v1::ReadHistoryRequest { series, span_seconds })).await?;
    let series = found.series.first().filter(|series| !series.values.is_empty());
    let values = &series.context("there is no such series, or you may not describe its subject")?.values;
    let samples = (0..).zip(values).map(|(step, value)| Sample {
        time_ms: timestamp_ms(found.first_time.as_ref()) + step * i64::from(found.step_seconds) * 1_000,
        value: (!value.is_nan()).then_some(*value),
    });
    let found = Samples { samples: samples.collect(), unanswered: converted(found.unanswered) };
    session.output.print(&found, |_| {
        Table::of(&found.samples)
            .column("TIME", |it| time_text(Some(it.time_ms)))
            .column("VALUE", |it| or_dash(it.value))
            .text()
    })?;
    warn_of(&found.unanswered);
    Ok(())
}

/// A mistyped topic is an error, and not an empty list.
async fn existing(session: &Session, topic: Option<String>) -> anyhow::Result<String> {
    match topic {
        Some(name) => Ok(session.topic(&name).await?.name),
        None => Ok(String::new()),
    }
}

fn page(Page { text, sort, count, skip, .. }: Page) -> Option<v1::StatsPage> {
    let descending = sort.as_ref().is_some_and(|field| field != "name");
    let (name_contains, sort_by) = (text.unwrap_or_default(), sort.unwrap_or_default());
    Some(v1::StatsPage { name_contains, sort_by, descending, skip, page_size: count })
}

fn list<Message: Default, Row: From<Message>>(
    rows: Vec<Message>,
    total_count: i32,
    total: Option<Message>,
    unanswered: Vec<v1::UnansweredBroker>,
) -> List<Row> {
    List {
        rows: converted(rows),
        total_count,
        total: total.unwrap_or_default().into(),
        unanswered: converted(unanswered),
    }
}

/// A low rate keeps a decimal, so that it reads neither as 0 nor as 1.
fn rate_text(per_second: f64) -> String {
    let decimals = usize::from(per_second > 0.0 && per_second < 10.0);
    format!("{per_second:.decimals$}")
}

/// The row of the totals has no name.
fn name(name: &str) -> &str {
    if name.is_empty() { "(all)" } else { name }
}

fn print<'a, Row: Serialize>(
    session: &Session,
    list: &'a List<Row>,
    columns: impl FnOnce(Table<&'a Row>) -> Table<&'a Row>,
) -> anyhow::Result<()> {
    let total = (list.total_count > 1).then_some(&list.total);
    session.output.print(list, |_| columns(Table::of(list.rows.iter().chain(total))).text())?;
    if list.rows.len() < list.total_count as usize {
        session.say(&format!("{} of {} rows; -n and --skip show others", list.rows.len(), list.total_count));
    }
    warn_of(&list.unanswered);
    Ok(())
}

fn warn_of(unanswered: &[Unanswered]) {
    unanswered.iter().for_each(|broker| print_message(&format!("mqctl: {broker}")));
}
