//! The replicas of one shard. Those that sleep are packed, unless they are few.

use crate::Options;
use crate::partition::{PackedPartition, ProducerTable, TopicState};
use crate::pulses::Pulses;
use crate::replica::{PackedReplica, Replica};
use crate::wake_queue::WakeRank;
use mq_model::image::{Image, PartitionInfo, Topic};
use mq_queues::QueueState;
use mq_types::{BrokerId, QuorumId, ReplicaId};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// At most one replica of each quorum. Both kinds are boxed, because the nodes of a tree stay half empty.
pub(crate) struct ReplicaTable {
    options: Arc<Options>,
    whole: BTreeMap<QuorumId, Box<Replica>>,
    packed: BTreeMap<QuorumId, Box<PackedReplica>>,
}

/// One replica.
impl ReplicaTable {
    pub(crate) fn new(options: Arc<Options>) -> ReplicaTable {
        ReplicaTable { options, whole: BTreeMap::new(), packed: BTreeMap::new() }
    }

    pub(crate) fn insert(&mut self, replica: Replica) {
        let quorum = replica.quorum();
        assert!(self.id(quorum).is_none(), "quorum {quorum} has a replica here already");
        self.whole.insert(quorum, Box::new(replica));
    }

    /// Removes a replica that is not packed.
    pub(crate) fn remove(&mut self, quorum: QuorumId) -> Option<Box<Replica>> {
        self.whole.remove(&quorum)
    }

    /// The id of the quorum's replica, packed or not.
    pub(crate) fn id(&self, quorum: QuorumId) -> Option<ReplicaId> {
        self.whole(quorum).map(Replica::id).or_else(|| self.packed.get(&quorum).map(|packed| packed.replica))
    }

    /// The quorum's replica, unless it is packed. One that gets ticks never is, nor one of the controller.
    pub(crate) fn whole(&self, quorum: QuorumId) -> Option<&Replica> {
        self.whole.get(&quorum).map(|replica| &**replica)
    }

    /// See [`ReplicaTable::whole`].
    pub(crate) fn whole_mut(&mut self, quorum: QuorumId) -> Option<&mut Replica> {
        self.whole.get_mut(&quorum).map(|replica| &mut **replica)
    }

    pub(crate) fn packed(&self, quorum: QuorumId) -> Option<&PackedReplica> {
        self.packed.get(&quorum).map(|packed| &**packed)
    }

    /// The quorum's replica, which is unpacked if need be.
    pub(crate) fn unpack(&mut self, quorum: QuorumId) -> Option<&mut Replica> {
        match self.whole.entry(quorum) {
            Entry::Occupied(entry) => Some(entry.into_mut()),
            Entry::Vacant(entry) => {
                let replica = self.packed.remove(&quorum)?.unpack(quorum, &self.options);
                Some(entry.insert(Box::new(replica)))
            }
        }
    }

    /// Packs the quorum's replica, if it is at rest.
    pub(crate) fn pack(&mut self, quorum: QuorumId, image: &Image) {
        if let Entry::Occupied(entry) = self.whole.entry(quorum)
            && let Some(packing) = entry.get().begin_packing(image)
        {
            self.packed.insert(quorum, Box::new(entry.remove().pack(packing)));
        }
    }

    /// Whether the quorum's replica is its leader, packed or not.
    pub(crate) fn leads(&self, quorum: QuorumId) -> bool {
        match self.whole(quorum) {
            Some(replica) => replica.status().serving,
            None => self.packed(quorum).is_some_and(PackedReplica::leads),
        }
    }

    /// Gives a replica the new version of its topic, if that changes nothing for it. False: it has to run with the new
    /// version, or the partition's assigned replica is not here.
    pub(crate) fn renew_metadata(
        &mut self,
        topic: &Arc<Topic>,
        partition: &PartitionInfo,
        state: &Arc<TopicState>,
    ) -> bool {
        let assigned = partition.assignment.on(self.options.broker).map(|info| info.replica);
        if let Some(replica) = self.whole.get_mut(&partition.quorum) {
            return Some(replica.id()) == assigned && replica.renew_metadata(&partition.assignment, state);
        }
        let packed = self.packed.get_mut(&partition.quorum).filter(|packed| Some(packed.replica) == assigned);
        packed.is_some_and(|packed| packed.renew_metadata(topic, partition, state))
    }

    /// Tells a replica that its topic is gone, without unpacking it.
    pub(crate) fn clear_topic(&mut self, quorum: QuorumId) {
        if let Some(packed) = self.packed.get_mut(&quorum) {
            packed.partition.clear_topic();
        } else if let Some(partition) = self.whole_mut(quorum).and_then(|it| it.machine_mut().partition_mut())
        {
            partition.clear_topic();
        }
    }

    pub(crate) fn wake_rank(&self, quorum: QuorumId, pulses: &Pulses, is_fit: bool) -> Option<WakeRank> {
        match self.whole(quorum) {
            Some(replica) => replica.wake_rank(pulses, is_fit),
            None => self.packed.get(&quorum)?.wake_rank(pulses, is_fit),
        }
    }

    pub(crate) fn producer_table(&self, quorum: QuorumId) -> Option<Cow<'_, ProducerTable>> {
        match self.whole(quorum) {
            Some(replica) => Some(Cow::Borrowed(replica.partition()?.producers.table())),
            None => Some(self.packed.get(&quorum)?.partition.producer_table()),
        }
    }

    pub(crate) fn queue_state(&self, quorum: QuorumId) -> Option<Cow<'_, QueueState>> {
        match self.whole(quorum) {
            Some(replica) => Some(Cow::Borrowed(replica.partition()?.queues.state())),
            None => Some(self.packed.get(&quorum)?.partition.queue_state()),
        }
    }
}

/// All replicas.
impl ReplicaTable {
    pub(crate) fn len(&self) -> usize {
        self.whole.len() + self.packed.len()
    }

    pub(crate) fn whole_count(&self) -> usize {
        self.whole.len()
    }

    pub(crate) fn all_whole(&self) -> impl Iterator<Item = &Replica> {
        self.whole.values().map(|replica| &**replica)
    }

    pub(crate) fn all_whole_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.whole.values_mut().map(|replica| &mut **replica)
    }

    pub(crate) fn all_packed(&self) -> impl Iterator<Item = (QuorumId, &PackedPartition)> {
        self.packed.iter().map(|(quorum, packed)| (*quorum, &packed.partition))
    }

    /// The quorums whose packed replica leads.
    pub(crate) fn packed_leaders(&self) -> Vec<QuorumId> {
        self.packed.iter().filter(|(_, packed)| packed.leads()).map(|(quorum, _)| *quorum).collect()
    }

    /// The first so many quorums from this one on, in order.
    pub(crate) fn quorums_from(&self, first: QuorumId, count: usize) -> Vec<QuorumId> {
        let whole = self.whole.range(first..).map(|(quorum, _)| *quorum).take(count);
        let packed = self.packed.range(first..).map(|(quorum, _)| *quorum).take(count);
        let mut quorums = Vec::from_iter(whole.chain(packed));
        quorums.sort_unstable();
        quorums.truncate(count);
        quorums
    }

    /// The replicas that wait to be woken, the most urgent first.
    pub(crate) fn disturbed(&self, pulses: &Pulses, is_fit: bool) -> Vec<(WakeRank, QuorumId)> {
        let whole = self.whole.iter().map(|(quorum, replica)| (replica.wake_rank(pulses, is_fit), *quorum));
        let packed = self.packed.iter().map(|(quorum, packed)| (packed.wake_rank(pulses, is_fit), *quorum));
        let mut ranked =
            Vec::from_iter(whole.chain(packed).filter_map(|(rank, quorum)| Some((rank?, quorum))));
        ranked.sort_unstable();
        ranked
    }

    /// Tells the queues of packed replicas that a broker is probably down. Returns the quorums that have work now.
    pub(crate) fn peer_down_in_packed(&mut self, broker: BrokerId) -> Vec<QuorumId> {
        let all = self.packed.iter_mut();
        all.filter_map(|(quorum, packed)| packed.partition.peer_down(broker).then_some(*quorum)).collect()
    }

    /// Whether any replica has leadership that it could give away, or is giving it away.
    pub(crate) fn has_leadership_to_hand_over(&self) -> bool {
        self.all_whole().any(Replica::has_leadership_to_hand_over)
            || self.packed.values().any(|packed| packed.has_leadership_to_hand_over(&self.options))
    }
}
