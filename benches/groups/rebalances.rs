//! What the members of a large group see when they join at once, when one dies, and when the coordinator's broker dies.

use crate::TOPIC;
use crate::member::Member;
use anyhow::{Context, Result};
use mq_benches::bench::Run;
use mq_benches::client::connect;
use mq_benches::cluster::{Cluster, retry, wait};
use mq_benches::report::{Entry, Row, Target};
use mq_client::{Producer, ProducerRecord};
use mq_proto::v1;
use mq_proto::v1::consume_response::Event;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Runtime;
use tonic::transport::Channel;

const SESSION_TIMEOUT: Duration = Duration::from_secs(6);
const MEMBERS_PER_CONNECTION: usize = 30;
const RECORD_INTERVAL: Duration = Duration::from_millis(2);
const RECONNECT_PAUSE: Duration = Duration::from_millis(20);
const CALM: Duration = Duration::from_secs(3);

/// The figures of a round, with their units and upper targets.
const FIGURES: [(&str, &str, Option<f64>); 7] = [
    ("until each has its partition", "ms", Some(5_000.0)),
    ("without faults: slowest record", "ms", None),
    ("member killed: served after the session timeout +", "ms", Some(1_000.0)),
    ("member killed: slowest record of the others", "ms", None),
    ("member killed: revoked from the others", "partitions", Some(0.0)),
    ("coordinator killed: longest gap in commits", "ms", Some(1_000.0)),
    ("coordinator killed: revoked or moved", "partitions", Some(0.0)),
];

/// What all members have seen.
#[derive(Default)]
struct Seen {
    holders: BTreeMap<i32, usize>,
    /// The partition of the member that was killed, until another member gets records of it.
    orphan: Option<i32>,
    last_commit: Option<Instant>,
    worst: Worst,
}

/// The worst that has happened in one phase of a round.
#[derive(Default)]
struct Worst {
    record_age: Duration,
    commit_gap: Duration,
    /// Partitions that were revoked, or went to another member although theirs is alive.
    taken_count: u32,
}

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let count = if run.arguments.quick { 10 } else { 1_000 };
    cluster.create_topic(TOPIC, count)?;
    let rounds =
        (0..run.arguments.rounds()).map(|number| round(cluster, &format!("large-{number}"), count as usize));
    let rounds: Vec<_> = rounds.collect::<Result<_>>()?;
    for (at, (what, unit, bound)) in FIGURES.into_iter().enumerate() {
        let row = Row::new(what, unit, rounds.iter().map(|figures| figures[at]).collect());
        entry.rows.push(bound.map(Target::ValueAtMost).into_iter().fold(row, Row::with_target));
    }
    entry.rows.push(Row::new(
        "peak memory of a broker",
        "MiB",
        vec![cluster.memory_mib(|memory| memory.peak)?],
    ));
    Ok(())
}

fn round(cluster: &mut Cluster, group: &str, count: usize) -> Result<[f64; FIGURES.len()]> {
    cluster.leaders(TOPIC)?;
    let seen = Arc::new(Mutex::new(Seen::default()));
    let end_phase = || std::mem::take(&mut lock(&seen).worst);
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    let start = |runtime: &Runtime, numbers: &[usize]| {
        let channels = cluster.brokers.iter().map(|broker| runtime.block_on(connect(broker.grpc)));
        let channels: Vec<_> = channels.collect::<Result<_>>()?;
        for &number in numbers {
            runtime.spawn(stay_member(channels.clone(), group.to_owned(), number, seen.clone()));
        }
        anyhow::Ok(())
    };

    // Member 0 has a runtime of its own. Dropping that closes its sockets, as a kill would.
    let (victim, others, began) = (Runtime::new()?, Runtime::new()?, Instant::now());
    start(&victim, &[0])?;
    Vec::from_iter(1..count)
        .chunks(MEMBERS_PER_CONNECTION)
        .try_for_each(|numbers| start(&others, numbers))?;
    retry(|| {
        (BTreeSet::from_iter(lock(&seen).holders.values()).len() == count)
            .then_some(())
            .context("a member has no partition")
    })?;
    let joined = began.elapsed();

    others.spawn(produce(cluster.producer(TOPIC)?));
    wait(CALM);
    end_phase();
    wait(CALM);
    let calm = end_phase();

    let began = Instant::now();
    drop(victim);
    let orphan = lock(&seen).holders.extract_if(.., |_, holder| *holder == 0).next();
    lock(&seen).orphan = Some(orphan.context("the member to kill has no partition")?.0);
    retry(|| lock(&seen).orphan.is_none().then_some(()).context("nobody reads the dead member's partition"))?;
    let (served, without_member) = (began.elapsed(), end_phase());

    let coordinator = cluster.runtime.block_on(cluster.client.describe_group(group))?.coordinator_id;
    let coordinator = &mut cluster.brokers[usize::try_from(coordinator - 1)?];
    end_phase();
    coordinator.kill()?;
    wait(SESSION_TIMEOUT + CALM);
    let open_gap = lock(&seen).last_commit.context("nothing was committed")?.elapsed();
    let without_broker = end_phase();
    coordinator.start_again()?;
    Ok([
        ms(joined),
        ms(calm.record_age),
        ms(served) - ms(SESSION_TIMEOUT),
        ms(without_member.record_age),
        without_member.taken_count.into(),
        ms(without_broker.commit_gap.max(open_gap)),
        without_broker.taken_count.into(),
    ])
}

async fn produce(producer: Producer) {
    let mut interval = tokio::time::interval(RECORD_INTERVAL);
    for partition in (0..producer.partition_count()).cycle().map(Some) {
        interval.tick().await;
        drop(producer.send(ProducerRecord { partition, ..ProducerRecord::value("record") }).await);
    }
}

/// Consumes, and goes on at the next broker when the stream fails.
async fn stay_member(channels: Vec<Channel>, group: String, number: usize, seen: Arc<Mutex<Seen>>) {
    let subscribe = v1::Subscribe {
        group,
        topics: vec![TOPIC.to_owned()],
        member_id: format!("member-{number}"),
        start: Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Anchor(v1::Anchor::Latest.into())) }),
        session_timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
        ..Default::default()
    };
    for at in number..usize::MAX {
        let _: Result<Infallible> = async {
            let mut member = Member::join(channels[at % channels.len()].clone(), subscribe.clone()).await?;
            loop {
                let event = member.next().await?;
                lock(&seen).note(number, event);
            }
        }
        .await;
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

impl Seen {
    fn note(&mut self, member: usize, event: Event) {
        match event {
            Event::Assigned(assigned) => {
                for added in assigned.added.into_iter().filter_map(|offset| offset.topic_partition) {
                    let before = self.holders.insert(added.partition, member);
                    self.worst.taken_count += u32::from(before.is_some_and(|before| before != member));
                }
            }
            Event::Revoked(revoked) => self.worst.taken_count += revoked.partitions.len() as u32,
            Event::Fetched(v1::FetchedPartition { topic_partition: Some(from), records, .. }) => {
                let sent_at = records.first().and_then(|record| SystemTime::try_from(record.timestamp?).ok());
                if let Some(sent_at) = sent_at
                    && self.orphan.take_if(|orphan| *orphan == from.partition).is_none()
                {
                    self.worst.record_age = self.worst.record_age.max(sent_at.elapsed().unwrap_or_default());
                }
            }
            Event::Committed(v1::CommitResult { error: None, .. }) => {
                let gap = self.last_commit.replace(Instant::now()).map(|last| last.elapsed());
                self.worst.commit_gap = self.worst.commit_gap.max(gap.unwrap_or_default());
            }
            _ => {}
        }
    }
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    seen.lock().expect("nobody panics with the lock")
}
