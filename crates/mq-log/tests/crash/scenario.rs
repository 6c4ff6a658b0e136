//! A scenario that uses everything a store can do.

use crate::fixture::known::Known;
use crate::fixture::*;
use mq_log::disk::Fault;
use mq_log::{MemDisk, OpenError, OpenedShard, Options, PersistError};
use mq_types::persist::{NewReplica, ReplicaHealth, ReplicaWrite, Snapshot, Trim, TrimPoint};
use mq_types::{Index, Offset, QuorumId, ShardRule, Term};

/// The number of shards in each of the three parts of the scenario.
pub(crate) type Shards = [u16; 3];

/// A running scenario: the open stores, and what they must hold.
struct Run {
    disk: MemDisk,
    shards: Vec<OpenedShard<MemDisk>>,
    starts: u8,
    known: Known,
}

/// The error with which the stopped disk ended an open or a round.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Stopped {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Persist(#[from] PersistError),
}

impl Run {
    fn new(disk: &MemDisk) -> Run {
        Run { disk: disk.clone(), shards: Vec::new(), starts: 0, known: Known::default() }
    }

    fn open(&mut self, shards: u16) -> Result<(), Stopped> {
        self.starts += 1;
        // This small a limit makes the store compact its state log several times.
        let options = Options { state_log_size_bytes_max: 400, ..small_options(shards, self.starts) };
        self.shards = mq_log::open(self.disk.clone(), options)?;
        Ok(())
    }

    fn model(&self, quorum: QuorumId) -> &Model {
        &self.known.durable[&quorum]
    }

    fn round(&mut self, writes: &[ReplicaWrite]) -> Result<(), Stopped> {
        let shards = self.shards.len() as u16;
        for shard in &mut self.shards {
            let of_shard =
                |write: &ReplicaWrite| ShardRule::Modulo.shard(write.quorum, shards) == shard.store.shard();
            let writes: Vec<_> = writes.iter().filter(|write| of_shard(write)).cloned().collect();
            self.known.begin(writes.clone());
            shard.store.persist_round(writes)?;
            self.known.returned();
        }
        Ok(())
    }

    fn append(&mut self, quorum: QuorumId, term: u64, sizes: &[u32]) -> Result<(), Stopped> {
        let model = self.model(quorum);
        let write = ReplicaWrite { entries: model.next_entries(term, sizes), ..model.write() };
        self.round(&[write])
    }

    /// One round that appends to all these logs.
    fn append_to_all(&mut self, quorums: &[QuorumId], term: u64, sizes: &[u32]) -> Result<(), Stopped> {
        let write = |quorum: &QuorumId| {
            let model = self.model(*quorum);
            ReplicaWrite { entries: model.next_entries(term, sizes), ..model.write() }
        };
        self.round(&Vec::from_iter(quorums.iter().map(write)))
    }

    fn idle(&mut self) -> Result<(), Stopped> {
        for shard in &mut self.shards {
            shard.store.idle()?;
        }
        Ok(())
    }

    fn close(&mut self) -> Result<(), Stopped> {
        for shard in self.shards.drain(..) {
            shard.store.close()?;
        }
        Ok(())
    }
}

pub(crate) fn create(quorum: QuorumId, number: u32, snapshot: Option<Snapshot>) -> ReplicaWrite {
    let accepted = quorum == CONTROLLER;
    let create =
        NewReplica { start: TrimPoint::INITIAL, membership: membership(1, &[1]), accepted, snapshot };
    ReplicaWrite { create: Some(create), commit: Index(1), ..ReplicaWrite::new(quorum, replica(number)) }
}

pub(crate) fn snapshot(index: u64) -> Option<Snapshot> {
    Some(Snapshot { index: Index(index), data: format!("the image at {index}").into() })
}

/// The scenario, from the first open to the last round.
fn scenario(run: &mut Run, shards: Shards) -> Result<(), Stopped> {
    run.open(shards[0])?;
    run.round(&[create(CONTROLLER, 1, snapshot(1)), create(PARTITION, 2, None)])?;
    grow(run)?;
    run.close()?;
    run.open(shards[1])?;
    cut(run)?;
    trim(run)?;
    run.open(shards[2])?;
    replace(run)
}

fn grow(run: &mut Run) -> Result<(), Stopped> {
    let controller = run.model(CONTROLLER).clone();
    let partition = run.model(PARTITION).clone();
    run.round(&[
        ReplicaWrite {
            vote: Some(vote(2)),
            entries: controller.next_entries(2, &[0, 0]),
            ..controller.write()
        },
        ReplicaWrite {
            vote: Some(vote(2)),
            entries: partition.next_entries(2, &[0, 2, 1]),
            ..partition.write()
        },
    ])?;
    let partition = run.model(PARTITION).clone();
    run.round(&[ReplicaWrite { commit: Index(3), accept: true, ..partition.write() }])?;
    // Two writes of one replica in one round, as group commit produces them.
    let mut first = ReplicaWrite { entries: partition.next_entries(2, &[1]), ..partition.write() };
    first.commit = Index(4);
    let both = partition.next_entries(2, &[1, 3]);
    let second = ReplicaWrite { entries: both[1..].to_vec(), commit: Index(4), ..partition.write() };
    run.known.begin(vec![ReplicaWrite { entries: both, commit: Index(4), ..partition.write() }]);
    run.shards[0].store.persist_round(vec![first, second])?;
    run.known.returned();
    run.append(CONTROLLER, 2, &[0, 0, 0])?;
    run.idle()?;
    run.append(PARTITION, 2, &[1, 1, 1, 1, 1, 1, 1, 1])?;
    run.append(PARTITION, 2, &[4, 4])
}

fn cut(run: &mut Run) -> Result<(), Stopped> {
    // A cut inside the active segment, then one that reaches back into a sealed segment.
    for (term, above) in [(3, 0), (4, 5)] {
        let model = run.model(PARTITION).clone();
        let from = model.last_index().0 - above;
        let entries = model.entries_from(from, term, &[2, 0, 1]);
        run.round(&[ReplicaWrite { vote: Some(vote(term)), entries, ..model.write() }])?;
    }
    // A vote without entries, then entries of a later term without a vote.
    let model = run.model(PARTITION).clone();
    run.round(&[ReplicaWrite { vote: Some(vote(6)), ..model.write() }])?;
    run.append(PARTITION, 7, &[1, 1])?;
    // A snapshot without entries, then votes without entries.
    let controller = run.model(CONTROLLER).clone();
    let commit = controller.last_index().previous();
    run.round(&[ReplicaWrite { commit, snapshot: snapshot(commit.0), ..controller.write() }])?;
    for term in 10..14 {
        let votes = [CONTROLLER, PARTITION].map(|quorum| {
            let model = run.model(quorum);
            ReplicaWrite { vote: Some(vote(term)), ..model.write() }
        });
        run.round(&votes)?;
    }
    let model = run.model(PARTITION).clone();
    let commit = model.last_index();
    run.round(&[ReplicaWrite { commit, membership: Some(membership(commit.0, &[1, 2])), ..model.write() }])?;
    let model = run.model(PARTITION).clone();
    run.round(&[ReplicaWrite { roll: true, entries: model.next_entries(14, &[1]), ..model.write() }])
}

fn trim(run: &mut Run) -> Result<(), Stopped> {
    let controller = run.model(CONTROLLER).clone();
    let last = controller.last_index();
    run.round(&[ReplicaWrite {
        commit: last,
        snapshot: snapshot(last.0),
        trim: Some(Trim::Index(last)),
        ..controller.write()
    }])?;
    run.append(CONTROLLER, 14, &[0, 0])?;
    run.append(PARTITION, 14, &[5, 5, 5])?;
    let model = run.model(PARTITION).clone();
    run.round(&[ReplicaWrite { trim: Some(Trim::Offset(Offset(7))), ..model.write() }])?;
    // Trim everything, so that the active segment is dropped too.
    let commit = model.last_index();
    run.round(&[ReplicaWrite { commit, trim: Some(Trim::Offset(model.next_offset())), ..model.write() }])?;
    run.append(PARTITION, 14, &[2])
}

fn replace(run: &mut Run) -> Result<(), Stopped> {
    let model = run.model(PARTITION).clone();
    let start = TrimPoint {
        prev_index: Index(100),
        prev_term: Term(15),
        prev_appended_at_ms: 0,
        base_offset: Offset(500),
        log_start: Offset(500),
    };
    let at_start = Model { entries: Vec::new(), start, ..model.clone() };
    run.round(&[ReplicaWrite {
        install: Some((start, membership(100, &[1, 2, 3]))),
        vote: Some(vote(15)),
        entries: at_start.next_entries(15, &[1, 2]),
        commit: Index(100),
        ..model.write()
    }])?;
    run.append(PARTITION, 15, &[1])?;
    run.round(&[create(QuorumId(1025), 3, None)])?;
    run.append(QuorumId(1025), 1, &[1, 1])?;
    let other = run.model(QuorumId(1025)).clone();
    let model = run.model(PARTITION).clone();
    run.round(&[
        ReplicaWrite { delete: true, ..other.write() },
        ReplicaWrite {
            health: Some(ReplicaHealth::Damaged),
            entries: model.next_entries(16, &[1]),
            ..model.write()
        },
    ])?;
    run.append(PARTITION, 16, &[1])
}

/// Runs the scenario until the disk stops at this operation. Returns the disk and what it must hold.
pub(crate) fn run_until(operation: u64, shards: Shards) -> (MemDisk, Known) {
    let disk = MemDisk::new();
    disk.plan_fault(operation, Fault::Stop);
    let mut run = Run::new(&disk);
    scenario(&mut run, shards).expect_err("it is stopped before its end");
    (disk, run.known)
}

/// Runs the whole scenario.
pub(crate) fn run_whole(shards: Shards) -> (MemDisk, Known) {
    let disk = MemDisk::new();
    let mut run = Run::new(&disk);
    scenario(&mut run, shards).expect("nothing stops it");
    (disk, run.known)
}

/// Runs writes of every way, each after each other way, until the disk stops at this operation; `None`: they end before.
pub(crate) fn run_appends_until(operation: u64) -> Option<(MemDisk, Known)> {
    let disk = MemDisk::new();
    let mut run = Run::new(&disk);
    let options = Options {
        direct_write_bytes_min: Some(1_000),
        index_interval_bytes: 100,
        preallocate_step_bytes: 8 << 10,
        ..Options::new(1, [1; 32])
    };
    run.shards = open(&disk, options);
    let quorums = Vec::from_iter((0..16).map(|at| QuorumId(PARTITION.0 + at)));
    run.round(&Vec::from_iter(quorums.iter().map(|quorum| create(*quorum, 2, None))))
        .expect("nothing stops it");
    let to_all = |run: &mut Run, first_sizes: &[u32]| {
        let write = |quorum: &QuorumId| {
            let (model, sizes) = (run.model(*quorum), if *quorum == PARTITION { first_sizes } else { &[1] });
            ReplicaWrite { entries: model.next_entries(2, sizes), ..model.write() }
        };
        run.round(&Vec::from_iter(quorums.iter().map(write)))
    };
    to_all(&mut run, &[1]).expect("nothing stops it");
    disk.plan_fault(disk.operations() + operation, Fault::Stop);
    let mut appends = || {
        for sizes in [&[1; 9][..], &[1; 25], &[1], &[1; 9]] {
            run.append(PARTITION, 2, sizes)?;
        }
        to_all(&mut run, &[1; 9])?;
        let model = run.model(PARTITION).clone();
        run.round(&[ReplicaWrite { roll: true, ..model.write() }])?;
        run.append(PARTITION, 2, &[1; 9])
    };
    appends().is_err().then_some((disk, run.known))
}

/// Runs rounds through a journal of a few pages, until the disk stops at this operation; `None`: they end before.
pub(crate) fn run_journal_until(operation: u64) -> Option<(MemDisk, Known)> {
    let disk = MemDisk::new();
    let mut run = Run::new(&disk);
    let options = Options {
        journal_bytes: 20 << 10,
        journaled_bytes_max: 2_500,
        direct_write_bytes_min: Some(1_000),
        index_interval_bytes: 1_000,
        preallocate_step_bytes: 8 << 10,
        ..Options::new(1, [1; 32])
    };
    run.shards = open(&disk, options);
    run.shards[0].store.allow_journal();
    let quorums = [0, 1, 2].map(|at| QuorumId(PARTITION.0 + at));
    run.round(&quorums.map(|quorum| create(quorum, 2, None))).expect("nothing stops it");

    disk.plan_fault(disk.operations() + operation, Fault::Stop);
    use_journal(&mut run, &quorums).is_err().then_some((disk, run.known))
}

fn use_journal(run: &mut Run, all: &[QuorumId; 3]) -> Result<(), Stopped> {
    let two = &all[..2];
    run.append_to_all(all, 2, &[1])?;
    run.append_to_all(two, 2, &[1, 0])?;
    // The journal fills up during a checkpoint, so that the block after it overwrites what that has freed.
    let step = run.shards[0].store.next_checkpoint_step().expect("it is half full");
    run.append(all[2], 2, &[1])?;
    let finished = step.run();
    run.append_to_all(two, 2, &[1])?;
    run.shards[0].store.finish_checkpoint_step(finished)?;
    run.append_to_all(two, 2, &[1; 14])?;

    // A large append, a cut and a deletion meet frames that wait, and a step that is under way.
    let step = run.shards[0].store.next_checkpoint_step().expect("it is half full");
    run.append(all[0], 2, &[1; 25])?;
    let (cut, deleted) = (run.model(all[1]).clone(), run.model(all[2]).clone());
    let entries = cut.entries_from(cut.last_index().0 - 1, 3, &[2]);
    run.round(&[
        ReplicaWrite { vote: Some(vote(3)), entries, ..cut.write() },
        ReplicaWrite { delete: true, ..deleted.write() },
    ])?;
    run.shards[0].store.finish_checkpoint_step(step.run())?;

    // This block goes round the end of the ring, in a journal that is older than the receipts.
    run.shards[0].store.allow_receipts();
    run.append_to_all(two, 3, &[1; 14])?;

    // The journal is removed, and the next round makes another.
    while !run.shards[0].store.retire_journal()? {
        let step = run.shards[0].store.next_checkpoint_step().expect("it is wanted");
        run.shards[0].store.finish_checkpoint_step(step.run())?;
    }
    run.append_to_all(two, 3, &[1])?;
    run.idle()?;
    run.close()
}
