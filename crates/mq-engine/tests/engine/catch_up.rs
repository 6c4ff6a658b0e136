//! What a leader reads and keeps for a broker that lags in many partitions.

use crate::brokers::{Cluster, new_topic};
use crate::shell::topic_of;
use mq_engine::Input;
use mq_model::api::Acks;
use mq_model::controller;
use mq_types::message::MessageKind;
use mq_types::{Offset, QuorumId};

/// Brokers that each have a replica of every partition, and the six partitions that broker 1 leads. Its window has room
/// for one read at a time, and its cache for 8 KiB.
fn six_partitions(brokers_count: u32) -> (Cluster, Vec<QuorumId>) {
    let mut cluster = Cluster::of(brokers_count as usize);
    let mut request = new_topic(brokers_count);
    if let controller::Request::CreateTopic { partition_count, .. } = &mut request {
        *partition_count = Some(6 * brokers_count);
    }
    let topic = topic_of(cluster.control(&request));
    cluster.pass(1_000);
    let quorums = topic.partitions.iter().map(|partition| partition.quorum);
    let quorums: Vec<QuorumId> = quorums.filter(|quorum| cluster.leader(*quorum) == 0).collect();
    assert_eq!(quorums.len(), 6);
    (cluster, quorums)
}

/// Broker 3 is away for this long, and misses a batch of more than 3 KiB in each partition.
fn miss_records(cluster: &mut Cluster, quorums: &[QuorumId], away_ms: u64) {
    cluster.cut.insert(2);
    quorums.iter().for_each(|quorum| _ = cluster.brokers[0].produce(*quorum, 30, Acks::Majority));
    cluster.pass(away_ms);
    cluster.cut.clear();
}

/// Lets time pass. Returns how often broker 1 has read the logs of these partitions meanwhile.
fn count_reads(
    cluster: &mut Cluster,
    quorums: &[QuorumId],
    ms: u64,
    mut after_read: impl FnMut(&mut Cluster),
) -> usize {
    let is_read = |input: &&Input| matches!(input, Input::LogRead { quorum, .. } if quorums.contains(quorum));
    let mut count = 0;
    for _ in 0..ms / 100 {
        cluster.tick();
        for _ in 0..20 {
            cluster.step();
            count += cluster.brokers[0].shards[0].inputs.iter().filter(is_read).count();
            if count > 0 {
                after_read(cluster);
            }
        }
    }
    count
}

#[test]
fn partitions_share_one_cache_which_is_freed_when_the_follower_has_the_entries_or_is_gone() {
    let (mut cluster, quorums) = six_partitions(3);
    for (away_ms, reads) in [(100, 4), (100, 4), (1_500, 6)] {
        miss_records(&mut cluster, &quorums, away_ms);
        assert_eq!(count_reads(&mut cluster, &quorums, 1_000, |_| ()), reads, "away for {away_ms} ms");
    }
    assert!(quorums.iter().all(|quorum| cluster.end_of(2, *quorum) == Offset(90)));
}

#[test]
fn a_full_window_holds_back_reads_until_its_entries_are_acknowledged_or_given_up() {
    let (mut cluster, quorums) = six_partitions(3);
    miss_records(&mut cluster, &quorums, 1_500);
    assert_eq!(
        count_reads(&mut cluster, &quorums, 4_000, |cluster| cluster.lost = Some(MessageKind::Append)),
        1
    );
    cluster.lost = None;
    assert_eq!(count_reads(&mut cluster, &quorums, 2_500, |_| ()), 6);
    assert!(quorums.iter().all(|quorum| cluster.end_of(2, *quorum) == Offset(30)));
}

#[test]
fn entries_leave_the_window_although_another_follower_waits_for_the_same_ones() {
    let (mut cluster, quorums) = six_partitions(5);
    cluster.cut.insert(3);
    miss_records(&mut cluster, &quorums, 1_500);
    cluster.cut.insert(3);

    // Broker 3 is slow to take the first append. Broker 4 returns meanwhile, and asks for the same entries.
    let mut delayed = Vec::new();
    let mut steps_count = 0;
    count_reads(&mut cluster, &quorums, 2_000, |cluster| {
        steps_count += 1;
        let inputs = &mut cluster.brokers[2].shards[0].inputs;
        if steps_count < 100 {
            delayed.append(inputs);
        } else {
            inputs.splice(..0, delayed.drain(..));
        }
        if steps_count == 10 {
            cluster.cut.clear();
        }
    });

    for broker in [2, 3] {
        assert!(quorums.iter().all(|quorum| cluster.end_of(broker, *quorum) == Offset(30)), "at {broker}");
    }
}

#[test]
fn records_that_a_follower_has_no_room_for_are_not_read_again_and_again() {
    let (mut cluster, quorums) = six_partitions(3);
    cluster.brokers[2].shards[0].inputs.push(Input::DiskRoom { available: false });
    miss_records(&mut cluster, &quorums, 1_500);
    assert_eq!(count_reads(&mut cluster, &quorums, 3_000, |_| ()), 6);
    assert!(quorums.iter().all(|quorum| cluster.end_of(2, *quorum) == Offset(0)));
}
