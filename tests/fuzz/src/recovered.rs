//! Checks for everything that opening a store returns, and for everything that it refuses.

use crate::written::{PARTITION, bytes_of, open};
use mq_log::disk::Crash;
use mq_log::{Disk, MemDisk, OpenError, OpenedShard, ReadError, Reader};
use mq_types::persist::{RecoveredReplica, ReplicaHealth, ReplicaWrite};
use mq_types::{Body, Entry, Index};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The longest message about a directory that cannot be opened, in bytes.
const MESSAGE_BYTES_MAX: usize = 500;

/// Opens a damaged disk and returns the result. The next open must find the same, and so must one after a crash of the
/// machine: everything that the first open returned was durable.
///
/// There is one exception, unless `is_certain`. Where an index is damaged or lost (as a crash may lose it), or names
/// wrong frames, recovery reads the segment from its beginning. That may find older damage, and then the replica is
/// lost only now.
pub(crate) fn open_again(
    disk: &MemDisk,
    shards: u16,
    seed: u64,
    is_certain: bool,
) -> Result<Vec<RecoveredReplica>, OpenError> {
    let before = contents(disk);
    let opened = match open(disk, shards, 21) {
        Ok(opened) => opened,
        Err(error) => {
            check_refusal(disk, shards, &before, &error);
            return Err(error);
        }
    };
    let found = recovered(&opened);
    opened.iter().for_each(check_shard);
    drop(opened);
    let disk = disk.crash(Crash::Process);
    let second = recovered(&open(&disk, shards, 22).expect("what could be opened once can be opened again"));
    check_same(&found, &second, is_certain);
    let fork = disk.fork();
    check_append(&fork, open(&fork, shards, 25).expect("it was opened before"), is_certain);
    let disk = disk.crash(Crash::Machine { seed });
    let opened = open(&disk, shards, 23).expect("a crash takes nothing that counts");
    check_same(&second, &recovered(&opened), false);
    check_append(&disk, opened, false);
    Ok(found)
}

/// Checks that a later open has found the same replicas.
fn check_same(before: &[RecoveredReplica], after: &[RecoveredReplica], is_certain: bool) {
    assert_eq!(before.len(), after.len());
    for (before, after) in before.iter().zip(after) {
        let is_lost = matches!(after.health, ReplicaHealth::Lost(_));
        assert!(before == after || (!is_certain && is_lost), "found differently:\n{before:?}\n{after:?}");
    }
}

/// Checks that a refusal is explained in one line, changes nothing, and comes again.
fn check_refusal(disk: &MemDisk, shards: u16, before: &BTreeMap<PathBuf, Vec<u8>>, error: &OpenError) {
    let message = error.to_string();
    assert!(message.len() <= MESSAGE_BYTES_MAX && !message.contains('\n'), "{message:?}");
    let after = contents(disk);
    for (path, bytes) in before {
        // An index is a cache, and may be truncated to its valid points.
        let is_kept =
            path.extension().is_some_and(|ending| ending == "idx") || after.get(path) == Some(bytes);
        assert!(is_kept, "refused, and yet {} was changed: {message}", path.display());
    }
    let again = open(disk, shards, 22).map(|_| ()).expect_err("what was refused once is refused again");
    assert_eq!(again.to_string(), message);
}

fn recovered(opened: &[OpenedShard<MemDisk>]) -> Vec<RecoveredReplica> {
    opened.iter().flat_map(|shard| shard.recovered.clone()).collect()
}

/// The content of every file that must not change.
fn contents(disk: &MemDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut directories = vec![PathBuf::from("state"), PathBuf::from("quorums")];
    while let Some(directory) = directories.pop() {
        for entry in disk.list(&directory).unwrap_or_default() {
            let path = directory.join(entry.name);
            if entry.is_dir {
                directories.push(path);
            } else {
                let bytes = bytes_of(disk, &path);
                found.insert(path, bytes);
            }
        }
    }
    found
}

fn check_shard(shard: &OpenedShard<MemDisk>) {
    for replica in &shard.recovered {
        check_replica(replica);
        let reader = shard.store.reader(replica.quorum).expect("it was recovered");
        read_all(&reader, replica);
    }
}

/// Checks that the numbers of a recovered replica are consistent.
fn check_replica(found: &RecoveredReplica) {
    assert!(found.start.prev_index <= found.commit && found.commit <= found.last_index, "{found:?}");
    assert!(found.start.base_offset <= found.high_watermark, "{found:?}");
    assert!(found.high_watermark <= found.next_offset, "{found:?}");
    assert!(found.term_history.term(found.last_index).is_some(), "{found:?}");
    let last_term = found.term_history.last_term();
    assert!(last_term <= found.vote.term || matches!(found.health, ReplicaHealth::Lost(_)), "{found:?}");
    let from = found
        .snapshot
        .as_ref()
        .filter(|_| !found.quorum.is_partition())
        .map_or(found.commit, |snapshot| snapshot.index);
    for (at, recovered) in found.tail.iter().enumerate() {
        assert_eq!(recovered.meta.index.0, from.0 + 1 + at as u64, "{found:?}");
    }
    for pair in found.segments.windows(2) {
        assert!(
            pair[0].first_index <= pair[1].first_index && pair[0].end_offset == pair[1].base_offset,
            "{found:?}"
        );
    }
    if let (Some(first), Some(last)) = (found.segments.first(), found.segments.last()) {
        assert!(first.first_index <= found.start.prev_index.next(), "{found:?}");
        assert!(last.first_index <= found.last_index.next(), "{found:?}");
    }
}

/// Reads entries and batches from the start to the end. Some may be damaged, but all that can be read must be in order.
fn read_all(reader: &Reader<MemDisk>, replica: &RecoveredReplica) {
    let mut next = replica.start.prev_index.next();
    let end = replica.last_index.next();
    while next < end {
        let Ok(entries) = reader.entries(next, end, 300) else { break };
        for entry in entries {
            assert_eq!(entry.index, next);
            next = next.next();
        }
    }
    let mut from = replica.start.log_start;
    while let Ok(read) = reader.read(from, replica.next_offset, 300)
        && !read.batches.is_empty()
    {
        assert!(read.next_offset > from && read.batches.iter().all(mq_types::Batch::checksum_matches));
        from = read.next_offset;
    }
}

/// Appends an entry to a replica that may be written. The next open must find the entry.
fn check_append(disk: &MemDisk, opened: Vec<OpenedShard<MemDisk>>, is_certain: bool) {
    let shards = opened.len() as u16;
    for shard in opened {
        let Some(found) = shard.recovered.iter().find(|found| found.quorum == PARTITION).cloned() else {
            continue;
        };
        if !matches!(found.health, ReplicaHealth::Sound | ReplicaHealth::Damaged)
            || found.last_index.0 > u64::MAX / 2
        {
            continue;
        }
        let mut store = shard.store;
        let entry = Entry {
            index: found.last_index.next(),
            term: found.vote.term,
            base_offset: found.next_offset,
            appended_at_ms: found.last_appended_at_ms,
            body: Body::NoOp,
        };
        let mut write = ReplicaWrite::new(found.quorum, found.replica);
        write.commit = found.commit;
        write.entries.push(entry.clone());
        store.persist_round(vec![write]).expect("nothing fails");
        drop(store);
        let again = recovered(&open(disk, shards, 24).expect("it was opened before"));
        let again = again.iter().find(|again| again.quorum == PARTITION).expect("it was here before");
        let is_lost = matches!(again.health, ReplicaHealth::Lost(_));
        let is_there = (again.last_index, again.health) == (entry.index, found.health);
        assert!(is_there || (!is_certain && is_lost), "{entry:?} was appended:\n{again:?}");
        return;
    }
}

/// Reads the entry at this index; `None` if it is damaged.
pub(crate) fn read_one(reader: &Reader<MemDisk>, index: Index) -> Option<Entry> {
    match reader.entries(index, index.next(), 1) {
        Ok(mut entries) => entries.pop(),
        Err(ReadError::Corrupt { .. } | ReadError::Io { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}
