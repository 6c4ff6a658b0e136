//! Reads the logs of the partitions from a broker's data directory, without asking the broker.

use super::history::{self, PARTITIONS};
use mq_checker::history::{FinalContent, FinalLog, PlacedRecord};
use mq_checker::payload;
use mq_log::OsDisk;
use mq_log::inspect::{Item, inspect};
use mq_types::persist::ReplicaHealth;
use mq_types::{Index, QuorumId, Term};
use std::collections::BTreeMap;
use std::path::Path;

const READ_BYTES_MAX: usize = 1 << 20;

/// The number of a partition of gRPC's clients, whose quorums begin at `first`. The others never come to rest.
fn judged_partition(candidate: QuorumId, first: QuorumId) -> Option<usize> {
    (0..PARTITIONS).find(|partition| first.0 + *partition as u64 == candidate.0)
}

/// The last entry of each partition. The broker may be running, so this fails if it deletes a file meanwhile.
pub(crate) fn ends(data_dir: &Path, first: QuorumId) -> std::io::Result<BTreeMap<QuorumId, (Index, Term)>> {
    let (mut ends, mut current) = (BTreeMap::new(), QuorumId::CONTROLLER);
    let mut note = |item| match item {
        Item::Segment { quorum, .. } => current = quorum,
        Item::Entry { meta, .. } if judged_partition(current, first).is_some() => {
            ends.insert(current, (meta.index, meta.term));
        }
        _ => {}
    };
    inspect(&OsDisk::read_only(data_dir), Path::new(""), &mut note)?;
    Ok(ends)
}

/// Recovers the directory of a broker that has ended, and reads each log to its end. The stored commit index may lag,
/// so the caller makes sure that all replicas have the same [`ends`].
pub(crate) fn read(data_dir: &Path, first: QuorumId) -> Vec<FinalLog> {
    let opened = mq_log::open(OsDisk::new(data_dir), mq_log::Options::new(1, rand::random()));
    let shard = opened.expect("the directory can be recovered").remove(0);
    let mut logs = Vec::new();
    for recovered in &shard.recovered {
        let (quorum, replica, end) = (recovered.quorum, recovered.replica, recovered.next_offset);
        assert_eq!(recovered.health, ReplicaHealth::Sound, "replica {replica} of quorum {quorum}");
        let Some(partition) = judged_partition(quorum, first) else { continue };
        let reader = shard.store.reader(quorum).expect("a recovered replica has a log");
        let log_start = reader.log_start();
        let (mut records, mut next) = (Vec::new(), log_start);
        while next < end {
            let read = reader.read(next, end, READ_BYTES_MAX).expect("the log can be read");
            assert!(
                read.next_offset > next,
                "replica {replica} of quorum {quorum} ends at {next}, not at {end}"
            );
            let found =
                read.batches.iter().flat_map(|batch| payload::records(batch).expect("the batch is valid"));
            records.extend(found.map(|(offset, identity)| PlacedRecord { offset, identity }));
            next = read.next_offset;
        }
        let (applied, content) = (recovered.last_index, FinalContent::Records(records));
        let quorum = history::quorum(partition);
        logs.push(FinalLog { quorum, replica, applied, log_start, high_watermark: end, content });
    }
    logs
}
