//! A partition with replicas on three brokers. There is no controller: the tests make the image themselves.

mod elections;
mod full_disks;
mod replicas;
mod requests;
mod sleep;
mod successors;
mod transfers;
mod views;

use crate::disk::Disk;
use crate::shell::{Broker, DIRECTORY, base_offset, only_topic, options, produced};
use mq_controller::Command;
use mq_engine::{Event, Input, PeerMessage};
use mq_model::api::{Acks, Durability, Error, Outcome, Reply, Request, RequestId};
use mq_model::image::{Assignment, BrokerInfo, Image, PartitionInfo, ReplicaInfo, ReportedHealth, Topic};
use mq_types::message::MessageKind;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{BrokerId, DirectoryId, Index, Offset, PartitionId, QuorumId, ReplicaId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const QUORUM: QuorumId = QuorumId(1025);

struct Cluster {
    brokers: Vec<Broker>,
    image: Image,
    /// Brokers that neither receive nor send messages.
    isolated: BTreeSet<usize>,
    /// The commands that brokers have sent, except those to accept a replica, which take effect at once.
    commands: Vec<Command>,
    network: sleep::Network,
}

impl Cluster {
    fn start() -> Cluster {
        Cluster::with_election_timeout(mq_engine::ELECTION_TIMEOUT_MS)
    }

    fn with_election_timeout(election_timeout_ms: u64) -> Cluster {
        let replica = |broker| ReplicaInfo {
            replica: ReplicaId::new(BrokerId(broker), 2),
            accepted_directory: None,
            begins_empty: false,
            health: ReportedHealth::Sound,
        };
        let assignment = Assignment { replicas: (1..=3).map(replica).collect(), ..Assignment::default() };
        let partition =
            PartitionInfo { id: PartitionId(0), quorum: QUORUM, replication_factor: 3, assignment };
        let topic = Topic {
            restored: None,
            isolated_for: None,
            earlier_partition_counts: Vec::new(),
            defaults: Default::default(),
            id: TopicId([1; 16]),
            name: "a".to_owned(),
            configs: BTreeMap::new(),
            replication_factor: 3,
            partitions: vec![partition],
            deleted_at_ms: None,
            charged_to: String::new(),
            queues: Default::default(),
        };
        let info = |broker: u32| {
            (
                BrokerId(broker),
                BrokerInfo { grpc_endpoint: format!("b{broker}:9650"), ..BrokerInfo::default() },
            )
        };
        let image = Image {
            revision: Index(5),
            brokers: (1..=3).map(info).collect(),
            names: [("a".to_owned(), topic.id)].into_iter().collect(),
            topics: [Arc::new(topic)].into_iter().collect(),
            next_allocation: (1..=3).map(|broker| (BrokerId(broker), 3)).collect(),
            ..Image::default()
        };
        let broker = |broker| {
            let mut options = options(broker, 2);
            options.new_cluster_id = None;
            options.election_timeout_ms = election_timeout_ms;
            let mut broker = Broker::start(options, vec![Disk::default(); 2]);
            broker.leads_controller = false;
            broker
        };
        let mut cluster = Cluster {
            brokers: (1..=3).map(broker).collect(),
            image,
            isolated: BTreeSet::new(),
            commands: Vec::new(),
            network: sleep::Network::default(),
        };
        cluster.publish_image();
        cluster
    }

    fn publish_image(&mut self) {
        let image = Arc::new(self.image.clone());
        for broker in &mut self.brokers {
            broker.shards[1].inputs.push(Input::Image(Arc::clone(&image)));
        }
    }

    /// Runs turns and syncs, and delivers messages, until the brokers have nothing more to do.
    fn settle(&mut self) {
        for _ in 0..200 {
            for broker in &mut self.brokers {
                broker.turn();
                broker.sync();
            }
            self.deliver();
            let is_quiet = |broker: &Broker| broker.shards.iter().all(|shard| shard.inputs.is_empty());
            if self.brokers.iter().all(is_quiet) {
                return;
            }
        }
        panic!("the cluster does not come to rest");
    }

    fn deliver(&mut self) {
        for from in 0..self.brokers.len() {
            for (to, message) in std::mem::take(&mut self.brokers[from].sent) {
                match message {
                    PeerMessage::Raft(_) | PeerMessage::Pulse(_) => self.carry(from, to, message),
                    PeerMessage::Command(Command::AcceptReplica { quorum: QUORUM, replica, directory }) => {
                        self.accept_replica(replica, directory);
                    }
                    PeerMessage::Command(command) => self.commands.push(command),
                    _ => {}
                }
            }
        }
    }

    /// Applies a command, as the controller does. The brokers learn of it in their next turn.
    fn decide(&mut self, command: &Command) {
        let index = self.image.revision.next();
        mq_controller::apply(&mut self.image, command, index, 0).expect("the command is valid");
        self.publish_image();
    }

    /// Accepts a replica, as the controller does.
    fn accept_replica(&mut self, replica: ReplicaId, directory: DirectoryId) {
        let topic = only_topic(&mut self.image);
        let mut replicas = topic.partitions[0].assignment.replicas.iter_mut();
        let Some(info) = replicas.find(|info| info.replica == replica) else { return }; // no longer in the metadata
        info.accepted_directory = Some(directory);
        self.image.revision = self.image.revision.next();
        self.publish_image();
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            for broker in &mut self.brokers {
                broker.now.monotonic_ms += 100;
                broker.now.wall_ms += 100;
                broker.shards[1].inputs.push(Input::Tick);
            }
            self.settle();
        }
    }

    /// The broker that leads the partition. Isolated brokers do not count.
    fn leader(&self) -> usize {
        let leads = |&at: &usize| {
            !self.isolated.contains(&at)
                && self.brokers[at].views.get(&QUORUM).is_some_and(|view| view.serving)
        };
        let leaders: Vec<usize> = (0..3).filter(leads).collect();
        assert_eq!(leaders.len(), 1, "exactly one leads: {leaders:?}");
        leaders[0]
    }

    fn produce(&mut self, at: usize, records: u32, acks: Acks) -> RequestId {
        self.brokers[at].produce(QUORUM, records, acks)
    }

    fn crash(&mut self, at: usize) {
        self.crash_without_image(at);
        self.brokers[at].shards[1].inputs.push(Input::Image(Arc::new(self.image.clone())));
    }

    /// Restarts a broker, which gets no metadata.
    fn crash_without_image(&mut self, at: usize) {
        let fresh = {
            let mut options = options(at as u32 + 1, 2);
            options.new_cluster_id = None;
            options.seed += 100;
            Broker::start(options, vec![Disk::default(); 2])
        };
        let now = self.brokers[at].now;
        let mut broker = std::mem::replace(&mut self.brokers[at], fresh).crash();
        (broker.now.monotonic_ms, broker.leads_controller) = (now.monotonic_ms, false);
        self.brokers[at] = broker;
    }
}

fn elected() -> Cluster {
    let mut cluster = Cluster::start();
    cluster.settle();
    for broker in &cluster.brokers {
        assert!(broker.stored(QUORUM).accepted);
        assert_eq!(broker.options.directory, DIRECTORY);
    }
    cluster.pass(4_000);
    cluster
}

#[test]
fn three_replicas_elect_a_leader_and_replicate_records() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let id = cluster.produce(leader, 5, Acks::Majority);
    cluster.settle();
    assert_eq!(base_offset(&cluster.brokers[leader].replies[&id]), Offset(0));
    cluster.pass(500);
    for broker in &cluster.brokers {
        assert_eq!(broker.views[&QUORUM].high_watermark, Offset(5));
        assert_eq!(broker.stored(QUORUM).entries, cluster.brokers[leader].stored(QUORUM).entries);
    }
}

#[test]
fn a_follower_names_the_leader_and_its_address() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let produce = cluster.produce(follower, 1, Acks::Majority);
    let read = cluster.brokers[follower].ask(Request::ReadIndex { quorum: QUORUM });
    cluster.settle();
    for id in [produce, read] {
        let error = cluster.brokers[follower].replies[&id].as_ref().unwrap_err();
        let Error::NotLeader { leader: named, endpoint, .. } = error else { panic!("{error}") };
        assert_eq!(
            (named.0 as usize, endpoint.as_str()),
            (leader + 1, format!("b{}:9650", leader + 1).as_str())
        );
    }
}

/// The leader's answers to a produce request, a request to delete records and a read index.
fn answers(cluster: &mut Cluster) -> [Outcome; 3] {
    let leader = cluster.leader();
    let delete = Request::DeleteRecords { quorum: QUORUM, before: Some(Offset(0)), validate_only: false };
    let ids = [
        cluster.produce(leader, 1, Acks::Majority),
        cluster.brokers[leader].ask(delete),
        cluster.brokers[leader].ask(Request::ReadIndex { quorum: QUORUM }),
    ];
    cluster.settle();
    ids.map(|id| cluster.brokers[leader].replies.remove(&id).expect("every request is answered"))
}

#[test]
fn a_topic_is_called_unknown_only_after_metadata_has_arrived() {
    let mut cluster = elected();
    (0..3).for_each(|at| cluster.crash_without_image(at));
    cluster.pass(4_000);
    let [produced, deleted, read] = answers(&mut cluster);
    let is_retriable = |outcome: &Outcome| matches!(outcome, Err(Error::NoLeader { .. }));
    assert!(is_retriable(&produced) && is_retriable(&deleted) && read.is_ok(), "{produced:?}, {deleted:?}");
    let leader = cluster.leader();
    let id = cluster.produce((leader + 1) % 3, 1, Acks::Majority);
    cluster.settle();
    let named = &cluster.brokers[(leader + 1) % 3].replies[&id];
    assert!(matches!(named, Err(Error::NotLeader { .. })), "{named:?}");

    cluster.publish_image();
    let [produced, deleted, _] = answers(&mut cluster);
    assert!(produced.is_ok() && deleted.is_ok(), "{produced:?}, {deleted:?}");

    cluster.image.topics = Default::default();
    cluster.image.names.clear();
    cluster.publish_image();
    let [produced, deleted, _] = answers(&mut cluster);
    let is_final = |outcome: &Outcome| matches!(outcome, Err(Error::UnknownTopic { .. }));
    assert!(is_final(&produced) && is_final(&deleted), "{produced:?}, {deleted:?}");
}

#[test]
fn requests_to_a_replica_that_is_removed_are_refused_with_a_retriable_error() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let replica = cluster.brokers[leader].stored(QUORUM).replica;
    cluster.image.replicas_to_delete.insert(QUORUM, [replica].into());
    let topic = only_topic(&mut cluster.image);
    topic.partitions[0].assignment.replicas.retain(|info| info.replica != replica);
    let read = cluster.brokers[leader].ask(Request::ReadIndex { quorum: QUORUM });
    let produce = cluster.produce(leader, 1, Acks::Majority);
    cluster.publish_image();
    cluster.settle();
    for id in [read, produce] {
        let outcome = &cluster.brokers[leader].replies[&id];
        assert!(matches!(outcome, Err(Error::NoLeader { .. })), "{outcome:?}");
    }
}

#[test]
fn a_produce_with_leader_acks_is_acknowledged_before_a_majority_has_the_records() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let synced = cluster.produce(leader, 1, Acks::Leader);
    let committed = cluster.produce(leader, 1, Acks::Majority);
    let broker = &mut cluster.brokers[leader];
    broker.turn();
    assert!(!broker.replies.contains_key(&synced));
    broker.sync();
    broker.turn();
    assert_eq!(produced(&broker.replies[&synced]).durability, Durability::LeaderFsync);
    assert!(!broker.replies.contains_key(&committed));
    assert_eq!(broker.views[&QUORUM].high_watermark, Offset(0));
    cluster.settle();
    assert!(cluster.brokers[leader].replies[&committed].is_ok());
}

#[test]
fn an_isolated_leader_acknowledges_nothing_and_its_records_are_overwritten() {
    let mut cluster = elected();
    let old = cluster.leader();
    let kept = cluster.produce(old, 2, Acks::Majority);
    cluster.settle();
    assert!(cluster.brokers[old].replies[&kept].is_ok());
    cluster.isolated.insert(old);
    let unknown = cluster.produce(old, 3, Acks::Majority);
    cluster.settle();
    assert!(!cluster.brokers[old].replies.contains_key(&unknown));
    assert_eq!(cluster.brokers[old].stored(QUORUM).record_count(), 5);

    cluster.pass(8_000);
    assert!(matches!(cluster.brokers[old].replies[&unknown], Err(Error::OutcomeUnknown { .. })));
    assert!(cluster.brokers[old].events.iter().any(|event| matches!(event, Event::SteppedDown { .. })));
    let new = cluster.leader();
    let id = cluster.produce(new, 1, Acks::Majority);
    cluster.settle();
    assert_eq!(base_offset(&cluster.brokers[new].replies[&id]), Offset(2));

    cluster.isolated.clear();
    cluster.pass(4_000);
    for broker in &cluster.brokers {
        assert_eq!(broker.views[&QUORUM].high_watermark, Offset(3));
        assert_eq!(broker.stored(QUORUM).entries, cluster.brokers[new].stored(QUORUM).entries);
    }
}

#[test]
fn an_isolated_leader_does_not_confirm_a_read_index() {
    let mut cluster = elected();
    let old = cluster.leader();
    let asked = cluster.brokers[old].ask(Request::ReadIndex { quorum: QUORUM });
    cluster.settle();
    assert!(matches!(cluster.brokers[old].replies[&asked], Ok(Reply::ReadIndex { .. })));
    cluster.isolated.insert(old);
    let asked = cluster.brokers[old].ask(Request::ReadIndex { quorum: QUORUM });
    cluster.pass(6_000);
    assert!(matches!(cluster.brokers[old].replies[&asked], Err(Error::NoLeader { .. })));
}

#[test]
fn all_replicas_trim_to_the_same_log_start() {
    let mut cluster = elected();
    let leader = cluster.leader();
    cluster.produce(leader, 9, Acks::Majority);
    cluster.settle();
    let request = Request::DeleteRecords { quorum: QUORUM, before: None, validate_only: false };
    let id = cluster.brokers[leader].ask(request);
    cluster.settle();
    assert!(matches!(cluster.brokers[leader].replies[&id], Ok(Reply::Deleted { log_start: Offset(9) })));
    cluster.pass(2_500);
    for broker in &cluster.brokers {
        assert_eq!(broker.stored(QUORUM).start.log_start, Offset(9));
        assert_eq!(broker.stored(QUORUM).record_count(), 0);
        assert_eq!(broker.views[&QUORUM].log_start, Offset(9));
    }
}

#[test]
fn acknowledged_records_survive_a_crash_of_any_one_broker() {
    for crashed in 0..3 {
        let mut cluster = elected();
        let mut acknowledged = 0;
        for round in 0..6 {
            let leader = cluster.leader();
            let id = cluster.produce(leader, 2, Acks::Majority);
            for broker in &mut cluster.brokers {
                broker.turn();
            }
            if round == 3 {
                cluster.crash(crashed);
            }
            cluster.settle();
            if let Some(Ok(_)) = cluster.brokers[leader].replies.get(&id) {
                acknowledged += 2;
            }
            cluster.pass(6_000);
        }
        let leader = cluster.leader();
        let end = cluster.brokers[leader].views[&QUORUM].high_watermark;
        assert!(end >= Offset(acknowledged) && acknowledged >= 10, "{acknowledged} acknowledged, {end} kept");
        for broker in &cluster.brokers {
            assert_eq!(broker.stored(QUORUM).entries, cluster.brokers[leader].stored(QUORUM).entries);
        }
    }
}

#[test]
fn a_follower_acknowledges_an_append_only_when_it_is_durable() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    cluster.produce(leader, 1, Acks::Majority);
    cluster.brokers[leader].turn();
    cluster.deliver();
    let broker = &mut cluster.brokers[follower];
    broker.turn();
    assert_eq!(broker.shards[1].writes.len(), 1, "the append is issued and not durable yet");
    assert!(broker.sent.is_empty(), "{:?}", broker.sent);
    broker.sync();
    assert!(broker.sent.is_empty());
    broker.turn();
    assert!(
        broker.raft_messages().any(|message| message.kind == MessageKind::AppendResponse && !message.reject)
    );
}

#[test]
fn a_vote_is_sent_only_when_it_is_durable() {
    let mut cluster = elected();
    let old = cluster.leader();
    cluster.isolated.insert(old);
    for _ in 0..100 {
        for broker in &mut cluster.brokers {
            broker.now.monotonic_ms += 100;
            broker.shards[1].inputs.push(Input::Tick);
        }
        for broker in &mut cluster.brokers[..3] {
            broker.turn();
            let votes = broker.shards[1].writes.iter().any(|(_, write)| write.vote.is_some());
            let speaks = |kind| matches!(kind, MessageKind::Vote | MessageKind::VoteResponse);
            let spoke = broker.raft_messages().any(|message| speaks(message.kind) && !message.reject);
            assert!(!(votes && spoke), "a vote was sent before it was durable");
            broker.sync();
        }
        cluster.deliver();
    }
    assert_ne!(cluster.leader(), old);
}

/// A broker that has lost its disk receives the metadata from the beginning, and may create a replica that was replaced
/// long ago. Its deletion will not be ordered again, since it was reported before.
#[test]
fn a_replica_that_stale_metadata_has_created_is_replaced_by_the_current_one() {
    let mut cluster = Cluster::start();
    cluster.isolated = [0, 1, 2].into();
    let old = ReplicaId::new(BrokerId(3), 2);
    let new = ReplicaId::new(BrokerId(3), 3);
    cluster.brokers[2].turn();
    cluster.brokers[2].sync();
    assert_eq!(cluster.brokers[2].stored(QUORUM).replica, old);

    let topic = only_topic(&mut cluster.image);
    let own = &mut topic.partitions[0].assignment.replicas[2];
    (own.replica, own.begins_empty) = (new, true);
    cluster.image.next_allocation = [(BrokerId(3), 4)].into();
    cluster.image.revision = cluster.image.revision.next();
    cluster.publish_image();
    cluster.settle();
    assert_eq!(cluster.brokers[2].stored(QUORUM).replica, new);
    assert!(cluster.brokers[2].stored(QUORUM).accepted);
}

/// Broker 3 creates its replica while the controller accepts the same replica for the disk that the broker had before.
#[test]
fn a_replica_that_is_refused_while_it_is_being_created_is_lost() {
    let mut cluster = Cluster::start();
    cluster.brokers[2].turn();
    assert!(
        cluster.brokers[2].shards[1].writes[0].1.create.is_some(),
        "the creation is issued and not durable yet"
    );
    let replica = ReplicaId::new(BrokerId(3), 2);
    cluster.accept_replica(replica, DirectoryId([8; 16]));
    cluster.brokers[2].turn();
    cluster.brokers[2].settle();
    assert_eq!(cluster.brokers[2].stored(QUORUM).health, ReplicaHealth::Lost(LostReason::AcceptedElsewhere));
}

/// The leader may have been deposed, and the replica that it has never known may be a voter of its successor.
#[test]
fn a_leader_reports_no_member_as_removed_until_a_majority_has_confirmed_that_it_leads() {
    let mut cluster = Cluster::start();
    cluster.pass(20_000);
    let leader = cluster.leader();
    let topic = only_topic(&mut cluster.image);
    let Assignment { replicas, removing, .. } = &mut topic.partitions[0].assignment;
    removing.push(ReplicaInfo { replica: ReplicaId::new(BrokerId(4), 2), ..replicas[0] });
    cluster.publish_image();
    for is_isolated in [true, false] {
        cluster.isolated = is_isolated.then_some(leader).into_iter().collect();
        cluster.pass(200);
        let broker = &mut cluster.brokers[leader];
        broker.now.monotonic_ms += 1_000;
        broker.shards[1].inputs.push(Input::Tick);
        broker.turn();
        assert!(broker.views[&QUORUM].serving);
        let reports = broker.commands().any(|command| matches!(command, Command::MembersRemoved { .. }));
        assert_eq!(reports, !is_isolated);
    }
}
