//! Recovery step 2: reading the state logs of all shards.

use crate::damage::bad_blocks;
use crate::disk::{Disk, DiskFile};
use crate::format::paths::{self, JournalName};
use crate::format::state_record::{JournalMark, OpenJournal, ReplicaState, StateBlock, StateLogSet};
use crate::receipts::{self, FoundReceipts};
use crate::recovery::{OpenError, io_failed};
use crate::state_log::{self, StateContent, StateReadError};
use mq_types::persist::ReplicaHealth;
use mq_types::{Index, QuorumId, ReplicaId, SegmentNumber, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// The contents of all state logs that count.
#[derive(Debug, Default)]
pub(crate) struct FoundState {
    /// The newest state record of every replica.
    pub(crate) replicas: BTreeMap<(QuorumId, ReplicaId), ReplicaState>,
    /// The shard whose state log has that record, and whose journal the replica has therefore used.
    pub(crate) replica_shards: BTreeMap<(QuorumId, ReplicaId), ShardId>,
    /// The highest indexes that were recorded for every segment.
    pub(crate) synced_indexes: BTreeMap<(QuorumId, ReplicaId, SegmentNumber), Recorded>,
    /// All journals that there are.
    pub(crate) journals: Vec<(ShardId, JournalName)>,
    /// The journals that there must be.
    pub(crate) open_journals: BTreeMap<ShardId, OpenJournal>,
    /// The logs that damaged journals may have cost entries.
    pub(crate) journal_losses: BTreeMap<QuorumId, JournalLoss>,
    /// The receipts of the shards that have such a file.
    pub(crate) receipts: BTreeMap<ShardId, FoundReceipts>,
    /// The paths of all state logs and journals.
    pub(crate) files: Vec<PathBuf>,
    /// Those of them that go to the quarantine, because they may hold something that recovery could not use.
    pub(crate) bad_files: Vec<PathBuf>,
    /// The directories of the state logs.
    pub(crate) directories: Vec<PathBuf>,
    /// The files and positions at which a copy is corrupt, and the block could be read all the same.
    pub(crate) bad_copies: Vec<(PathBuf, u64)>,
    /// Torn ends of state logs: the file, the end of its last valid block, and the number of bytes after it.
    pub(crate) torn: Vec<(PathBuf, u64, u64)>,
    /// The highest generation of any state log.
    pub(crate) highest_generation: u64,
    /// The highest number of any set.
    pub(crate) highest_set_number: u64,
    /// The numbers of all sets of which a state log is left.
    pub(crate) set_numbers: BTreeSet<u64>,
    /// The number of the set that counts; 0 if there is none.
    pub(crate) set: u64,
    /// The number of shards in the set that counts; 0 if there is none.
    pub(crate) shards: u16,
}

/// What the state logs say of a replica's newest segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Recorded {
    /// The last index that is known to be durable.
    pub(crate) synced: Option<Index>,
    /// The last index that is known to be committed.
    pub(crate) commit: Index,
    pub(crate) journal_loss: JournalLoss,
}

/// The frames that a damaged journal may have cost a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JournalLoss {
    #[default]
    Nothing,
    /// Frames up to the synced index, so the segment shows whether any are gone.
    BeforeEnd,
    /// Any number of frames, also after the last one that is left.
    UncertainEnd,
}

impl FoundState {
    pub(crate) fn recorded_of(&self, record: &ReplicaState) -> Recorded {
        let newest = record.segments.last().expect("a record lists at least one segment").number;
        let recorded = self.synced_indexes.get(&(record.quorum, record.replica, newest));
        let journal_loss = self.journal_losses.get(&record.quorum).copied().unwrap_or_default();
        Recorded { journal_loss, ..recorded.copied().unwrap_or_default() }
    }
}

/// Why the files are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Recovery: everything is synced before it is read.
    Recovery,
    /// Recovery of a log that was synced, and dropped from the page cache, together with all others.
    RecoveryOfSynced,
    /// Inspection: nothing on the disk is changed.
    Inspection,
}

/// A state log that may belong to the newest set.
struct Candidate {
    shard: ShardId,
    generation: u64,
    content: Result<StateContent, StateReadError>,
}

impl Candidate {
    /// The error for a file that is corrupt where its contents were durable; `None` for other files.
    fn unknown_state(&self) -> Option<OpenError> {
        match self.content {
            Err(StateReadError::Unknown { position, .. }) => {
                let files = paths::state_log_copies(self.shard, self.generation);
                Some(OpenError::StateUnknown { files, position })
            }
            _ => None,
        }
    }

    fn has_records(&self) -> bool {
        self.content.as_ref().is_ok_and(|content| !content.records.is_empty())
    }

    /// The set that the first block names, even if later blocks cannot be read.
    fn file_set(&self) -> Option<StateLogSet> {
        match &self.content {
            Ok(content) => content.blocks.first().and_then(|block| block.file_set),
            Err(StateReadError::Unknown { file_set, .. }) => *file_set,
            Err(StateReadError::Newer { .. }) => None,
        }
    }
}

/// Reads all state logs. `replicas_present` is the number of replicas' directories.
pub(crate) fn read<D: Disk>(
    disk: &D,
    replicas_present: usize,
    purpose: Purpose,
) -> Result<FoundState, OpenError> {
    let mut found = FoundState::default();
    let mut candidates = Vec::new();
    for (shard, generation) in list(disk, &mut found, purpose)? {
        let [a, b] = read_copies(disk, shard, generation, purpose)?;
        let content = state_log::read(shard, generation, [&a, &b]);
        if let Err(StateReadError::Newer { version }) = content {
            let file = paths::state_log_copies(shard, generation)[0].clone();
            return Err(OpenError::NewerFormat { file, version, known: state_log::VERSION });
        }
        found.highest_generation = found.highest_generation.max(generation);
        candidates.push(Candidate { shard, generation, content });
    }
    let set = newest_complete_set(&candidates, &mut found);
    apply_receipts(&mut candidates, set.as_deref().unwrap_or_default(), &mut found);
    match set {
        Some(set) => collect(&candidates, &set, &mut found)?,
        // Without replicas nothing can have been promised: the first open of the directory was interrupted. If there are
        // records, however, the replicas were moved away with a part of the state logs, and may be put back.
        None if replicas_present == 0 => {
            if candidates.iter().any(Candidate::has_records) {
                found.bad_files.clone_from(&found.files);
            }
        }
        None => {
            let unknown = candidates.iter().rev().find_map(Candidate::unknown_state);
            return Err(unknown.unwrap_or_else(|| OpenError::StateMissing {
                quorums: PathBuf::from(paths::QUORUMS),
                state: PathBuf::from(paths::STATE),
                replicas: replicas_present,
            }));
        }
    }
    for corrupt in candidates.iter().filter(|candidate| candidate.content.is_err()) {
        found.bad_files.extend(paths::state_log_copies(corrupt.shard, corrupt.generation));
    }
    Ok(found)
}

/// The readable part of a state that [`read`] refuses as unknown.
#[derive(Debug)]
pub(crate) struct Salvaged {
    /// The contents of all valid blocks. If they name several replicas of a quorum, only the one written last is
    /// kept.
    pub(crate) found: FoundState,
    /// The files that are corrupt in both copies at the same position.
    pub(crate) bad_files: Vec<[PathBuf; 2]>,
    /// Replicas whose newest record may have been lost in a corrupt range.
    pub(crate) uncertain: BTreeSet<(QuorumId, ReplicaId)>,
    /// Replicas with records in the corrupt files. More of their logs may have been durable than their synced index
    /// says.
    pub(crate) touched: BTreeSet<(QuorumId, ReplicaId)>,
}

/// Reads the valid blocks of corrupt state logs. Returns `None` if no complete set has a readable first block in
/// each file. Without the first blocks, which list all replicas, nothing can be said.
pub(crate) fn salvage<D: Disk>(disk: &D, purpose: Purpose) -> Result<Option<Salvaged>, OpenError> {
    let mut found = FoundState::default();
    let mut candidates = Vec::new();
    for (shard, generation) in list(disk, &mut found, purpose)? {
        let [a, b] = read_copies(disk, shard, generation, purpose)?;
        found.highest_generation = found.highest_generation.max(generation);
        let content = state_log::read(shard, generation, [&a, &b]);
        candidates.push(Candidate { shard, generation, content });
    }
    let Some(set) = newest_complete_set(&candidates, &mut found) else { return Ok(None) };
    let outdated = apply_receipts(&mut candidates, &set, &mut found);
    let mut salvaged =
        Salvaged { found, bad_files: Vec::new(), uncertain: BTreeSet::new(), touched: BTreeSet::new() };
    let mut latest = BTreeMap::new();
    for at in set {
        let Candidate { shard, generation, content } = &candidates[at];
        let [a, b] = read_copies(disk, *shard, *generation, purpose)?;
        let salvage = state_log::salvage(*shard, *generation, [&a, &b]);
        let is_bad = content.is_err();
        if is_bad {
            let files = paths::state_log_copies(*shard, *generation);
            let there = files.iter().filter(|file| salvaged.found.files.contains(file)).cloned();
            salvaged.found.bad_files.extend(there);
            salvaged.bad_files.push(files);
        }
        for (number, block) in salvage.blocks.iter().enumerate() {
            add_block(*shard, block, &mut salvaged.found);
            for record in &block.records {
                let ids = (record.quorum, record.replica);
                latest.insert(record.quorum, record.replica);
                if is_bad {
                    salvaged.touched.insert(ids);
                }
                match outdated.contains(shard) || (is_bad && number < salvage.before_last_hole) {
                    true => salvaged.uncertain.insert(ids),
                    false => salvaged.uncertain.remove(&ids),
                };
            }
        }
    }
    salvaged.found.replicas.retain(|ids, _| latest.get(&ids.0) == Some(&ids.1));
    Ok(Some(salvaged))
}

fn read_copies<D: Disk>(
    disk: &D,
    shard: ShardId,
    generation: u64,
    purpose: Purpose,
) -> Result<[Vec<u8>; 2], OpenError> {
    let files = paths::state_log_copies(shard, generation);
    let copies = [read_file(disk, &files[0], purpose)?, read_file(disk, &files[1], purpose)?];
    // Without a readable copy beside it, filler could pass for a torn end.
    let has_readable = copies.iter().any(|(bytes, has_filler)| !bytes.is_empty() && !has_filler);
    match copies.iter().position(|(_, has_filler)| *has_filler) {
        Some(at) if !has_readable => {
            Err(io_failed("read", &files[at])(io::Error::from_raw_os_error(bad_blocks::EIO)))
        }
        _ => Ok(copies.map(|(bytes, _)| bytes)),
    }
}

/// All state logs, by shard and generation.
fn list<D: Disk>(
    disk: &D,
    found: &mut FoundState,
    purpose: Purpose,
) -> Result<Vec<(ShardId, u64)>, OpenError> {
    let sync = |directory: &Path| match purpose {
        Purpose::Recovery => disk.sync_dir(directory).map_err(io_failed("sync", directory)),
        Purpose::RecoveryOfSynced | Purpose::Inspection => Ok(()),
    };
    let state = Path::new(paths::STATE);
    sync(state)?;
    let mut files = Vec::new();
    let shards = match disk.list(state) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.map_err(io_failed("list", state))?,
    };
    for entry in shards {
        let Some(shard) = entry.name.parse().ok().map(ShardId).filter(|_| entry.is_dir) else { continue };
        let dir = paths::state_dir(shard);
        sync(&dir)?;
        for entry in disk.list(&dir).map_err(io_failed("list", &dir))? {
            if let Some(generation) = paths::parse_state_name(&entry.name) {
                found.files.push(dir.join(&entry.name));
                files.push((shard, generation));
            } else if let Some(name) = JournalName::parse(&entry.name) {
                found.files.push(dir.join(&entry.name));
                found.journals.push((shard, name));
            } else if entry.name == paths::RECEIPTS {
                // Read before the files that they describe, which a running broker may extend meanwhile.
                let path = dir.join(&entry.name);
                found.receipts.insert(shard, receipts::read(disk, &path).map_err(io_failed("read", &path))?);
            }
        }
        found.directories.push(dir);
    }
    files.sort_unstable();
    files.dedup();
    Ok(files)
}

/// The contents of a file; empty if the file does not exist. For recovery, the file is synced and read from the disk
/// itself. Also returns whether unreadable blocks were replaced by filler.
fn read_file<D: Disk>(disk: &D, path: &Path, purpose: Purpose) -> Result<(Vec<u8>, bool), OpenError> {
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((Vec::new(), false)),
        other => other.map_err(io_failed("open", path))?,
    };
    if purpose == Purpose::Recovery {
        file.sync_data().map_err(io_failed("sync", path))?;
        file.drop_cached(0..u64::MAX).map_err(io_failed("drop the cache of", path))?;
    }
    bad_blocks::read_noting_filler(&file, 0, usize::MAX).map_err(io_failed("read", path))
}

/// The newest complete set, as the numbers of its files in `candidates`.
fn newest_complete_set(candidates: &[Candidate], found: &mut FoundState) -> Option<Vec<usize>> {
    let mut sets: Vec<StateLogSet> = candidates.iter().filter_map(Candidate::file_set).collect();
    sets.sort_by_key(|file_set| std::cmp::Reverse(file_set.number));
    found.set_numbers = sets.iter().map(|file_set| file_set.number).collect();
    found.highest_set_number = sets.first().map_or(0, |file_set| file_set.number);
    let (file_set, set) =
        sets.iter().find_map(|file_set| Some((file_set, complete_set(candidates, file_set)?)))?;
    (found.set, found.shards) = (file_set.number, file_set.shards);
    Some(set)
}

/// The newest file of every shard in this set, by its number in `candidates`; `None` if a shard has none.
fn complete_set(candidates: &[Candidate], file_set: &StateLogSet) -> Option<Vec<usize>> {
    let newest = |shard: u16| {
        let of_shard = candidates.iter().enumerate().filter(|(_, candidate)| {
            candidate.shard == ShardId(shard) && candidate.file_set().is_some_and(|other| other == *file_set)
        });
        of_shard.max_by_key(|(_, candidate)| candidate.generation).map(|(at, _)| at)
    };
    (0..file_set.shards).map(newest).collect()
}

/// Adds the synced indexes of the receipts to `found`. A file of the set that ends before its receipt, or is older, counts as
/// corrupt at its end. Returns the shards of those files.
fn apply_receipts(candidates: &mut [Candidate], set: &[usize], found: &mut FoundState) -> Vec<ShardId> {
    let logs = found.receipts.values().flat_map(|receipts| &receipts.logs);
    for (_, synced) in logs.filter(|(set, _)| *set >= found.set) {
        let known = found.synced_indexes.entry((synced.quorum, synced.replica, synced.segment)).or_default();
        known.synced = known.synced.max(Some(synced.index));
    }

    // Receipts and journals name a set only once it is complete.
    let of_journals = found.journals.iter().map(|(_, name)| name.set);
    let used_set = found.receipts.values().map(|it| it.shard.set).chain(of_journals).max().unwrap_or(0);
    found.highest_set_number = found.highest_set_number.max(used_set);

    let mut outdated = Vec::new();
    for &at in set {
        let candidate = &mut candidates[at];
        let Ok(content) = &candidate.content else { continue };
        let receipt = found.receipts.get(&candidate.shard).map(|it| it.shard).unwrap_or_default();
        let synced = (receipt.set, receipt.generation, receipt.state_bytes);
        if found.set < used_set || (found.set, candidate.generation, content.end) < synced {
            candidate.content =
                Err(StateReadError::Unknown { position: content.end, file_set: candidate.file_set() });
            outdated.push(candidate.shard);
        }
    }
    outdated
}

/// Collects the newest records and the synced indexes of a set.
fn collect(candidates: &[Candidate], set: &[usize], found: &mut FoundState) -> Result<(), OpenError> {
    for &at in set {
        let candidate = &candidates[at];
        let content = match &candidate.content {
            Ok(content) => content,
            Err(_) => match candidate.unknown_state() {
                Some(error) => return Err(error),
                None => continue,
            },
        };
        let files = paths::state_log_copies(candidate.shard, candidate.generation);
        found.bad_copies.extend(content.bad_copies.iter().map(|(copy, at)| (files[*copy].clone(), *at)));
        if content.torn_bytes > 0 {
            found.torn.push((files[0].clone(), content.end, content.torn_bytes));
        }
        for block in &content.blocks {
            add_block(candidate.shard, block, found);
        }
        for record in content.records.values() {
            add_record(candidate.shard, record, found);
        }
    }
    check_one_each(found)
}

/// Checks that no quorum has two replicas here, not counting deleted ones.
fn check_one_each(state: &FoundState) -> Result<(), OpenError> {
    let mut living = BTreeMap::new();
    for record in state.replicas.values().filter(|record| record.health != ReplicaHealth::Deleted) {
        if let Some(other) = living.insert(record.quorum, record.replica) {
            return Err(OpenError::TwoReplicas { quorum: record.quorum, replicas: [other, record.replica] });
        }
    }
    Ok(())
}

fn add_block(shard: ShardId, block: &StateBlock, found: &mut FoundState) {
    match &block.journal {
        Some(JournalMark::Open(open)) => _ = found.open_journals.insert(shard, open.clone()),
        Some(JournalMark::Joined { users, .. }) => {
            if let Some(listed) = found.open_journals.get_mut(&shard).and_then(|open| open.users.as_mut()) {
                listed.extend(users);
            }
        }
        Some(JournalMark::Closed) => _ = found.open_journals.remove(&shard),
        None => {}
    }
    for record in &block.records {
        add_record(shard, record, found);
    }
    for synced_index in &block.synced_indexes {
        let key = (synced_index.quorum, synced_index.replica, synced_index.segment);
        let known = found.synced_indexes.entry(key).or_default();
        known.synced = known.synced.max(Some(synced_index.index));
        known.commit = known.commit.max(synced_index.commit);
    }
}

fn add_record(shard: ShardId, record: &ReplicaState, found: &mut FoundState) {
    let key = (record.quorum, record.replica);
    if found.replicas.get(&key).is_none_or(|known| known.version < record.version) {
        found.replicas.insert(key, record.clone());
        found.replica_shards.insert(key, shard);
    }
}
