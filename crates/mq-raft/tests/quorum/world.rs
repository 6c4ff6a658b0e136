//! A quorum of members with disks and a network in memory. Nothing happens unless the test asks for it.
//!
//! Every step is checked: messages must not leave too early, no index is committed with two entries, and no term has
//! two leaders.

use crate::disk::Disk;
use mq_raft::{
    Kind, Leadership, Limits, LogRead, Member, MembershipChange, Options, Persist, ReadIndex, Role,
    SendAfterPersist, StepError,
};
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::persist::Membership;
use mq_types::{Body, Compression, Entry, EntryMeta, Index, Message, QuorumId, ReplicaId, Term};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) const QUORUM: QuorumId = QuorumId(1024);
/// Rounds after which a quorum without faults must have nothing left to do.
const ROUNDS_MAX: usize = 10_000;

pub(crate) fn id(number: u64) -> ReplicaId {
    ReplicaId(number)
}

/// Refuses control entries, as a state machine does that cannot decode them.
pub(crate) fn check_payload(message: &Message) -> Result<(), String> {
    let control = message.entries.iter().find(|entry| matches!(entry.body, Body::Control(_)));
    control.map_or(Ok(()), |entry| Err(format!("entry {}", entry.index)))
}

/// One replica: its member, and what the owner of the member keeps.
pub(crate) struct Replica {
    pub(crate) disk: Disk,
    /// `None` while the process is down.
    pub(crate) member: Option<Member>,
    /// Writes in flight, oldest first, each with the commit index to be stored with it.
    pub(crate) writes: VecDeque<(Persist, Index)>,
    pub(crate) held: Vec<SendAfterPersist>,
    pub(crate) log_reads: Vec<LogRead>,
    /// Install snapshots that the replica has accepted.
    pub(crate) installs: usize,
    /// How many log reads were answered.
    pub(crate) log_reads_served: usize,
    pub(crate) leadership: Leadership,
    /// Committed entries that were delivered since the member was recovered.
    pub(crate) applied: Vec<EntryMeta>,
    pub(crate) read_indexes: Vec<ReadIndex>,
    /// The membership change that is to be recorded.
    pub(crate) change: Option<MembershipChange>,
    /// The highest commit index since the member was recovered.
    pub(crate) commit: Index,
    runs: u64,
}

impl Replica {
    /// A replica that was never started.
    pub(crate) fn on(disk: Disk) -> Replica {
        Replica {
            disk,
            member: None,
            writes: VecDeque::new(),
            held: Vec::new(),
            log_reads: Vec::new(),
            installs: 0,
            log_reads_served: 0,
            leadership: Leadership::default(),
            applied: Vec::new(),
            read_indexes: Vec::new(),
            change: None,
            commit: Index(0),
            runs: 0,
        }
    }
}

pub(crate) struct World {
    pub(crate) replicas: BTreeMap<ReplicaId, Replica>,
    /// Messages in flight, in the order in which they were sent.
    pub(crate) wire: Vec<Message>,
    /// Connections, as sender and receiver, that lose every message.
    pub(crate) cuts: BTreeSet<(ReplicaId, ReplicaId)>,
    pub(crate) limits: Limits,
    pub(crate) kind: Kind,
    /// Whether delivered entries are applied at once. Otherwise the test calls `apply`.
    pub(crate) applies_at_once: bool,
    /// Whether membership changes are recorded as soon as possible. Otherwise the test calls `record`.
    pub(crate) records_at_once: bool,
    /// Every entry that any member took for committed.
    pub(crate) committed: BTreeMap<Index, EntryMeta>,
    pub(crate) leaders: BTreeMap<Term, ReplicaId>,
    /// The members after each membership entry, by its index.
    pub(crate) memberships: BTreeMap<Index, Membership>,
    clock_ms: i64,
}

impl World {
    pub(crate) fn new(voters: u64) -> World {
        World::with_learners(voters, 0)
    }

    /// A quorum with voters 1, 2, … and after them the learners.
    pub(crate) fn with_learners(voters: u64, learners: u64) -> World {
        let membership = Membership {
            conf_index: Index(1),
            voters: (1..=voters).map(ReplicaId).collect(),
            learners: (voters + 1..=voters + learners).map(ReplicaId).collect(),
            ..Membership::default()
        };
        let mut world = World {
            replicas: BTreeMap::new(),
            wire: Vec::new(),
            cuts: BTreeSet::new(),
            limits: Limits::PARTITION,
            kind: Kind::Records,
            applies_at_once: true,
            records_at_once: true,
            committed: BTreeMap::new(),
            leaders: BTreeMap::new(),
            memberships: BTreeMap::from([(membership.conf_index, membership.clone())]),
            clock_ms: 1_000,
        };
        for replica in (1..=voters + learners).map(ReplicaId) {
            world.replicas.insert(replica, Replica::on(Disk::founding(membership.clone())));
            world.start(replica);
        }
        world
    }

    pub(crate) fn ids(&self) -> Vec<ReplicaId> {
        self.replicas.keys().copied().collect()
    }

    pub(crate) fn replica(&mut self, replica: ReplicaId) -> &mut Replica {
        self.replicas.get_mut(&replica).expect("a replica of this world")
    }

    pub(crate) fn disk(&mut self, replica: ReplicaId) -> &mut Disk {
        &mut self.replica(replica).disk
    }

    pub(crate) fn member(&mut self, replica: ReplicaId) -> &mut Member {
        self.replica(replica).member.as_mut().expect("this replica is down")
    }

    pub(crate) fn is_up(&self, replica: ReplicaId) -> bool {
        self.replicas.get(&replica).is_some_and(|state| state.member.is_some())
    }

    /// Ends the process of a replica. Whatever was not durable is lost.
    pub(crate) fn crash(&mut self, replica: ReplicaId) {
        let state = self.replica(replica);
        state.member = None;
        state.writes.clear();
        state.held.clear();
        state.log_reads.clear();
        state.applied.clear();
        state.read_indexes.clear();
        state.change = None;
        state.commit = Index(0);
    }

    /// Starts a replica with what its disk has.
    pub(crate) fn start(&mut self, replica: ReplicaId) {
        self.replica(replica).runs += 1;
        let options = self.options(replica);
        let state = self.replica(replica);
        let member = Member::recover(options, &state.disk.recover(replica, options.kind));
        state.leadership = Leadership { role: Role::Follower, leader: None, term: member.term() };
        state.member = Some(member);
    }

    fn options(&self, replica: ReplicaId) -> Options {
        let World { kind, limits, .. } = *self;
        let seed = replica.0 << 32 | self.replicas[&replica].runs;
        let election_ticks = mq_raft::ELECTION_TICKS;
        Options { quorum: QUORUM, replica, kind, seed, election_ticks, limits, check_payload }
    }

    /// Packs a member and unpacks it, if it is at rest. Returns whether it was.
    pub(crate) fn repack(&mut self, replica: ReplicaId) -> bool {
        let options = self.options(replica);
        let member = self.member(replica);
        let Some(packed) = member.pack() else { return false };
        let seen =
            |it: &Member| (it.is_leader(), it.leader(), it.durable_vote(), it.peers(), it.next_offset());
        let before = seen(member);
        *member = packed.unpack(options);
        assert_eq!(seen(member), before);
        true
    }

    pub(crate) fn restart(&mut self, replica: ReplicaId) {
        self.crash(replica);
        self.start(replica);
    }

    /// Carries out a member's work, except for writes and reads of the disk. Returns how many entries were delivered.
    pub(crate) fn work(&mut self, replica: ReplicaId) -> usize {
        let mut delivered = 0;
        for _ in 0..ROUNDS_MAX {
            if !self.is_up(replica) {
                return delivered;
            }
            let work = self.member(replica).take_work();
            let has_work = self.member(replica).has_work();
            if work.is_empty() && !has_work {
                return delivered;
            }
            let commit = self.member(replica).commit();
            let state = self.replica(replica);
            assert!(commit >= state.commit, "the commit index of replica {replica} falls");
            state.commit = commit;
            if let Some(persist) = work.persist {
                self.begin_write(replica, persist);
            }
            let state = self.replica(replica);
            state.held.extend(work.send_after_persist);
            state.log_reads.extend(work.log_reads);
            state.read_indexes.extend(work.read_indexes);
            delivered += work.committed.len();
            for message in work.send_now {
                self.send(message);
            }
            for committed in work.committed {
                self.note_committed(replica, committed.meta, committed.body.as_ref());
            }
            if let Some(change) = work.membership {
                self.note_change(replica, change);
                delivered += 1;
            }
            if let Some(leadership) = work.leadership {
                self.note_leadership(replica, leadership);
            }
            if self.applies_at_once {
                self.apply(replica);
            }
            if self.records_at_once {
                self.record(replica);
            }
        }
        panic!("replica {replica} never runs out of work");
    }

    pub(crate) fn apply(&mut self, replica: ReplicaId) {
        let last = self.replica(replica).applied.last().map(|meta| meta.index);
        if let Some(index) = last.filter(|&index| index > self.member(replica).applied_index()) {
            self.member(replica).applied(index);
        }
    }

    /// Makes the oldest write in flight durable, and sends the messages that waited for it.
    pub(crate) fn sync(&mut self, replica: ReplicaId) {
        let state = self.replica(replica);
        let Some((persist, commit)) = state.writes.pop_front() else { return };
        state.disk.write(&persist, commit);
        let held = std::mem::take(&mut state.held);
        let (free, held) = held.into_iter().partition(|waiting| waiting.number <= persist.number);
        state.held = held;
        self.member(replica).persisted(persist.number);
        if let Some(installed) = &persist.install {
            assert_eq!(self.member(replica).applied_index(), installed.start.prev_index);
            assert!(!self.member(replica).is_installing());
        }
        let free: Vec<SendAfterPersist> = free;
        for message in free.into_iter().flat_map(|free| free.messages) {
            self.send(message);
        }
    }

    pub(crate) fn sync_all(&mut self, replica: ReplicaId) {
        while !self.replica(replica).writes.is_empty() {
            self.sync(replica);
        }
    }

    /// Answers the oldest log read from the disk.
    pub(crate) fn serve_log_read(&mut self, replica: ReplicaId) {
        let state = self.replica(replica);
        if state.log_reads.is_empty() {
            return;
        }
        let request = state.log_reads.remove(0);
        state.log_reads_served += 1;
        let (first, end) = (request.first_index.0, request.end_index.0);
        let mut bytes = 0;
        let mut entries = Vec::new();
        for index in first..end {
            let Some(entry) = state.disk.entry(Index(index)) else { break };
            bytes += entry.body.len_bytes() as u64;
            if bytes > request.bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        let answer = if entries.is_empty() { Err(mq_raft::LogReadFailed) } else { Ok(entries) };
        self.member(replica).log_read(request.id, answer);
    }

    /// Delivers the message at this position of `wire`.
    pub(crate) fn deliver(&mut self, at: usize) {
        let message = self.wire.remove(at);
        self.give(message);
    }

    /// Delivers a message, unless the connection is cut or the receiver is down. Responses from removed members are
    /// refused.
    pub(crate) fn give(&mut self, message: Message) {
        let (from, to) = (message.from, message.to);
        if !self.cuts.contains(&(from, to)) && self.is_up(to) {
            let taken = self.member(to).step(message);
            let is_stranger = taken == Err(StepError::UnknownMember { from });
            assert!(taken.is_ok() || is_stranger, "members understand each other: {taken:?}");
        }
    }

    /// Works, writes, reads and delivers messages until nothing is left to do. No time passes.
    pub(crate) fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            for replica in self.ids() {
                self.settle_one(replica);
            }
            if self.wire.is_empty() {
                return;
            }
            for message in std::mem::take(&mut self.wire) {
                self.give(message);
            }
        }
        panic!("the quorum never falls silent");
    }

    /// Lets a replica work and write, but leaves its messages and log reads to the test.
    pub(crate) fn work_and_sync(&mut self, replica: ReplicaId) {
        self.work(replica);
        self.sync_all(replica);
        self.work(replica);
    }

    /// Works, writes and reads for one replica until it waits for its peers.
    pub(crate) fn settle_one(&mut self, replica: ReplicaId) {
        for _ in 0..ROUNDS_MAX {
            self.work(replica);
            let state = self.replica(replica);
            if state.member.is_none() || (state.writes.is_empty() && state.log_reads.is_empty()) {
                return;
            }
            self.sync_all(replica);
            self.serve_log_read(replica);
        }
        panic!("replica {replica} never falls silent");
    }

    /// Lets time pass for all replicas.
    pub(crate) fn pass(&mut self, ticks: usize) {
        for _ in 0..ticks {
            for replica in self.ids() {
                if self.is_up(replica) {
                    self.member(replica).tick();
                }
            }
            self.settle();
        }
    }

    /// Makes this replica the leader of a quorum that has none yet.
    pub(crate) fn elect(&mut self, replica: ReplicaId) {
        self.member(replica).campaign();
        self.settle();
        assert!(self.member(replica).is_leader(), "replica {replica} was not elected");
    }

    pub(crate) fn leader(&self) -> Option<ReplicaId> {
        let leads =
            |state: &Replica| state.member.as_ref().filter(|member| member.is_leader()).map(Member::term);
        let leaders = self.replicas.iter().filter_map(|(&id, state)| Some((leads(state)?, id)));
        leaders.max().map(|(_, id)| id)
    }

    /// Makes replica 1 a leader that keeps no applied entries in memory, while the last replica misses some entries.
    pub(crate) fn leave_last_behind(&mut self) {
        self.limits.cached_bytes_max = 0;
        for replica in self.ids() {
            self.restart(replica);
        }
        self.elect(id(1));
        self.isolate(*self.ids().last().expect("there are replicas"));
        for number in 0..20 {
            self.propose(id(1), &[&format!("value {number}")]);
            self.settle();
        }
    }

    /// Cuts the connections between a replica and all others, in both directions.
    pub(crate) fn isolate(&mut self, replica: ReplicaId) {
        for other in self.ids() {
            self.cuts.insert((replica, other));
            self.cuts.insert((other, replica));
        }
    }

    /// The entries that this member would propose next: one for each value, with one record.
    pub(crate) fn entries(&mut self, replica: ReplicaId, values: &[&str]) -> Vec<Entry> {
        self.clock_ms += 1;
        let appended_at_ms = self.clock_ms.max(self.member(replica).last_appended_at_ms());
        let member = self.member(replica);
        let (mut index, mut base_offset, term) = (member.last_index(), member.next_offset(), member.term());
        let mut entries = Vec::new();
        for value in values {
            let mut builder = BatchBuilder::new();
            let record = NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() };
            builder.push(&record).expect("a small record");
            let mut batch = builder.finish(Compression::None);
            batch.stamp(base_offset, term);
            index = index.next();
            let body = match self.kind {
                Kind::Records => Body::Data(batch),
                Kind::Commands => Body::Command(value.to_string().into()),
            };
            let entry = Entry { index, term, base_offset, appended_at_ms, body };
            base_offset = entry.meta().end_offset();
            entries.push(entry);
        }
        entries
    }

    pub(crate) fn propose(&mut self, replica: ReplicaId, values: &[&str]) {
        let entries = self.entries(replica, values);
        self.member(replica).propose(entries).expect("this replica leads");
    }

    /// The values of all committed records on this replica's disk.
    pub(crate) fn values(&mut self, replica: ReplicaId) -> Vec<String> {
        let commit = self.member(replica).commit();
        let log = &self.replica(replica).disk.log;
        let value = |entry: &Entry| match &entry.body {
            Body::Data(batch) => {
                let mut records = batch.records(1 << 20).expect("a sound batch");
                let record = records.next().expect("one record").expect("a sound record");
                Some(String::from_utf8(record.value.expect("a value").to_vec()).expect("text"))
            }
            Body::Command(value) => Some(String::from_utf8(value.to_vec()).expect("text")),
            _ => None,
        };
        log.iter().filter(|entry| entry.index <= commit).filter_map(value).collect()
    }
}
