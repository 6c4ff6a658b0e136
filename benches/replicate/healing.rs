//! One frame of a full segment is corrupt on the leader: how long the healing takes, how much it fetches, and what it costs
//! a producer.

use crate::catch_up::produce;
use anyhow::{Context, Result, ensure};
use mq_benches::bench::{self, Run};
use mq_benches::cluster::{Cluster, WAIT_LIMIT};
use mq_benches::report::{Entry, Row, Target};
use mq_client::v1;
use mq_log::OsDisk;
use mq_log::inspect::{Item, inspect};
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_types::Offset;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

const TOPIC: &str = "healed";
/// The default of `log.segment_bytes`, and the size for `--quick`.
const SEGMENT_BYTES: u64 = 1 << 30;
const QUICK_SEGMENT_BYTES: u64 = 32 << 20;
const FILL_BATCHES: usize = 32;
/// How long the producer's usual throughput is measured.
const USUAL_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// What a broker logs when its replica is durably sound.
const SOUND_AGAIN: &str = "is sound again";
/// The targets.
const FETCHED_RATIO_MAX: f64 = 2.0;
const SECONDS_MAX: f64 = 10.0;
const KEPT_RATIO_MIN: f64 = 0.8;

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let segment_bytes = if run.arguments.quick { QUICK_SEGMENT_BYTES } else { SEGMENT_BYTES };
    let request = v1::CreateTopicRequest {
        topic: TOPIC.to_owned(),
        partition_count: 1,
        replication_factor: cluster.brokers.len().try_into()?,
        configs: [("segment.bytes".to_owned(), segment_bytes.to_string())].into(),
        ..Default::default()
    };
    cluster.runtime.block_on(cluster.client.create_topic(request))?;
    let producer = cluster.producer(TOPIC)?;
    produce(cluster, &producer, FILL_BATCHES, |mb| mb * 1e6 > 1.05 * segment_bytes as f64)?;
    let leader = &cluster.brokers[cluster.leaders(TOPIC)?[0]];
    let (offset, corrupt_bytes) = corrupt_middle_frame(leader.data_dir())?;
    bench::quiesce(cluster.dir.path())?;
    let began = Instant::now();
    let before = produce(cluster, &producer, 1, |_| began.elapsed() > USUAL_TIME)?;
    ensure!(!leader.output().contains(SOUND_AGAIN), "the scrub has found the frame before the reader");

    let (found, mut polled) = (Instant::now(), Instant::now());
    cluster.runtime.block_on(fetch(format!("http://{}", leader.grpc), offset))?;
    let during = produce(cluster, &producer, 1, |_| {
        polled.elapsed() > POLL_INTERVAL && {
            polled = Instant::now();
            leader.output().contains(SOUND_AGAIN) || found.elapsed() > WAIT_LIMIT
        }
    })?;
    let took = found.elapsed();
    ensure!(took < WAIT_LIMIT, "the replica is not sound after {took:.0?}");
    let fetched_kib = leader.metric("mq_healing_fetched_bytes_total")? / 1024.0;
    entry.rows = vec![
        Row::new("fetched", "KiB", vec![fetched_kib]),
        Row::new("the corrupt entry", "KiB", vec![f64::from(corrupt_bytes) / 1024.0])
            .with_ratio_to(&[fetched_kib])
            .with_target(Target::RatioAtMost(FETCHED_RATIO_MAX)),
        Row::new(
            format!("from the find to sound, {} MiB", segment_bytes >> 20),
            "s",
            vec![took.as_secs_f64()],
        )
        .with_target(Target::ValueAtMost(SECONDS_MAX)),
        Row::new("a producer meanwhile", "MB/s", vec![during]),
        Row::new("before", "MB/s", vec![before])
            .with_ratio_to(&[during])
            .with_target(Target::RatioAtLeast(KEPT_RATIO_MIN)),
    ];
    Ok(())
}

/// Flips a byte in the middle of the partition's first segment, and drops that file from the page cache. Returns the
/// offset and the size of the entry.
fn corrupt_middle_frame(data_dir: &Path) -> Result<(Offset, u32)> {
    let mut batches = Vec::new();
    inspect(&OsDisk::read_only(data_dir), Path::new(""), &mut |item| {
        if let Item::Entry { file, position, meta, len_bytes, .. } = item
            && meta.span > 0
        {
            batches.push((file, position.0 + u64::from(len_bytes / 2), meta.base_offset, len_bytes));
        }
    })?;
    let in_first_count = batches.iter().take_while(|(file, ..)| *file == batches[0].0).count();
    ensure!(in_first_count < batches.len(), "the first segment is not full");
    let (path, position, offset, len_bytes) = batches.swap_remove(in_first_count / 2);
    let file = File::options().read(true).write(true).open(data_dir.join(path))?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, position)?;
    file.write_all_at(&[!byte[0]], position)?;
    file.sync_data()?;
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok((offset, len_bytes))
}

/// Reads the corrupt entry, which makes the broker find it. The records must come from another replica.
async fn fetch(broker: String, offset: Offset) -> Result<()> {
    let partition = v1::FetchPartition {
        topic_partition: Some(v1::TopicPartition { topic: TOPIC.to_owned(), ..Default::default() }),
        start: Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(offset.0.try_into()?)) }),
        max_bytes: 1,
        ..Default::default()
    };
    let request = v1::FetchRequest { partitions: vec![partition], ..Default::default() };
    let response = ConsumerServiceClient::connect(broker).await?.fetch(request).await?.into_inner();
    let fetched = response.partitions.first().context("the response has no partition")?;
    ensure!(fetched.error.is_none(), "the corrupt entry cannot be read: {:?}", fetched.error);
    Ok(())
}
