//! The data directory of a stopped broker, and ways to damage it.

use bytes::Bytes;
use mq_log::inspect::{Item, inspect};
use mq_log::{Options, OsDisk, ShardStore};
use mq_types::persist::{Membership, NewReplica, ReplicaWrite, TrimPoint};
use mq_types::{Body, BrokerId, Entry, Index, Offset, QuorumId, ReplicaId, Term};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};
use tempfile::TempDir;

use crate::broker::scratch;

/// The segment of quorum 1024. Its entries have 164 bytes each, and the first begins at byte 136.
pub(crate) const SEGMENT: &str = "quorums/1024-4294967298/00000000000000000002-1.seg";

/// Runs `mqctl` with this working directory, so that the paths in its messages are always the same.
pub(crate) fn mqctl_in(dir: &TempDir, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqctl"));
    command.args(line.split_whitespace()).current_dir(dir).output().expect("the program was built")
}

pub(crate) fn options() -> Options {
    Options::new(1, [1; 32])
}

/// A directory of a cleanly stopped broker, with one partition of five entries. Also returns the path of its segment.
pub(crate) fn directory() -> (TempDir, PathBuf) {
    directory_of(&[1024])
}

/// Like [`directory`], with such a log for each quorum. The first must be 1024.
pub(crate) fn directory_of(quorums: &[u64]) -> (TempDir, PathBuf) {
    let dir = scratch();
    let mut store = mq_log::open(OsDisk::new(dir.path()), options()).expect("it is empty").remove(0).store;
    for (allocation, &quorum) in (2..).zip(quorums) {
        write_log(&mut store, QuorumId(quorum), ReplicaId::new(BrokerId(1), allocation));
    }
    store.close().expect("nothing fails");
    let segment = dir.path().join(SEGMENT);
    (dir, segment)
}

fn write_log(store: &mut ShardStore<OsDisk>, quorum: QuorumId, replica: ReplicaId) {
    let membership = Membership { conf_index: Index(1), voters: vec![replica], ..Membership::default() };
    let create = NewReplica { start: TrimPoint::INITIAL, membership, accepted: true, snapshot: None };
    let create = ReplicaWrite { create: Some(create), ..ReplicaWrite::new(quorum, replica) };
    store.persist_round(vec![create]).expect("nothing fails");
    for index in 2..7 {
        let entry = Entry {
            index: Index(index),
            term: Term(2),
            base_offset: Offset(0),
            appended_at_ms: 7,
            body: Body::Command(Bytes::from(vec![b'x'; 100])),
        };
        let write = ReplicaWrite { entries: vec![entry], ..ReplicaWrite::new(quorum, replica) };
        store.persist_round(vec![write]).expect("nothing fails");
    }
}

/// Cuts off the last bytes of the last entry, which is known to be durable, so that the log counts as lost.
pub(crate) fn damage(segment: &Path) {
    let directory = OsDisk::read_only(segment.parent().expect("it is in a directory"));
    let mut end = 0;
    let mut take = |item| {
        if let Item::Entry { position, len_bytes, .. } = item {
            end = position.0 as usize + 64 + len_bytes as usize;
        }
    };
    let name = Path::new(segment.file_name().expect("it has a name"));
    inspect(&directory, name, &mut take).expect("it can be read");
    let bytes = fs::read(segment).expect("it exists");
    fs::write(segment, &bytes[..end - 10]).expect("it can be written");
}

pub(crate) fn flip_a_byte(file: &Path, position: usize) {
    let mut bytes = fs::read(file).expect("it exists");
    bytes[position] ^= 1;
    fs::write(file, bytes).expect("it can be written");
}
