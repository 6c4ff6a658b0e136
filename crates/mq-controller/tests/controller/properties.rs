//! Properties of the image that hold after any sequence of commands.

use mq_controller::{ClusterCommand, Command, PlannedMove};
use mq_model::controller::{Reply, Request};
use mq_model::image::{BrokerInfo, Drain, Image, ReportedHealth};
use mq_types::{BrokerId, DirectoryId, Index, Level, QuorumId, ReplicaId, TopicId};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::collections::{BTreeMap, BTreeSet};

// There are few names, topics, brokers and ids, so that random commands often concern the same ones.

fn topic_id() -> impl Strategy<Value = TopicId> {
    (0..6_u8).prop_map(|n| TopicId([n; 16]))
}

fn directory() -> impl Strategy<Value = DirectoryId> {
    (0..2_u8).prop_map(|n| DirectoryId([n; 16]))
}

fn placement() -> impl Strategy<Value = Vec<Vec<BrokerId>>> {
    let known = Just((1..=3).map(BrokerId).collect::<Vec<_>>()).prop_shuffle();
    let unknown = Just((2..=4).map(BrokerId).collect::<Vec<_>>()).prop_shuffle();
    let brokers = prop_oneof![10 => known, 1 => unknown];
    (1..4_usize, prop_oneof![1 => Just(0_usize), 9 => 1..4_usize], brokers).prop_map(
        |(replicas, partitions, brokers)| (0..partitions).map(|_| brokers[..replicas].to_vec()).collect(),
    )
}

fn quorum() -> impl Strategy<Value = QuorumId> {
    prop_oneof![1 => Just(QuorumId(0)), 20 => (1024..1040_u64).prop_map(QuorumId)]
}

fn replica() -> impl Strategy<Value = ReplicaId> {
    (1..=3_u32, 1..8_u32).prop_map(|(broker, allocation)| ReplicaId::new(BrokerId(broker), allocation))
}

fn health() -> impl Strategy<Value = ReportedHealth> {
    prop_oneof![Just(ReportedHealth::Sound), Just(ReportedHealth::Damaged), Just(ReportedHealth::Lost)]
}

fn info() -> impl Strategy<Value = BrokerInfo> {
    (directory(), "[a-z]{0,3}").prop_map(|(directory, text)| BrokerInfo {
        directory,
        grpc_endpoint: format!("{text}:9650"),
        remoting_endpoints: vec![format!("{text}:9876")],
        kafka_endpoints: vec![format!("{text}:9092"), format!("{text}:9093")],
        peer_endpoint: format!("{text}:9651"),
        rack: text,
        version: "0.1.0".to_owned(),
        ..BrokerInfo::default()
    })
}

fn cluster_command() -> impl Strategy<Value = ClusterCommand> {
    let broker = || (1..=4_u32).prop_map(BrokerId);
    let planned = (topic_id(), 0..3_u32, vec(broker(), 1), vec(broker(), 0..3))
        .prop_map(|(topic_id, partition, from, to)| PlannedMove { topic_id, partition, from, to });
    (0..6, broker(), broker(), vec(planned, 0..8)).prop_map(|(kind, broker, other, moves)| match kind {
        0 => ClusterCommand::Drain { broker, drain: Drain::Leaders, moves },
        1 => ClusterCommand::Undrain { broker },
        2 => ClusterCommand::Remove { broker, moves },
        3 => ClusterCommand::Move { moves, balanced: vec![broker] },
        4 => ClusterCommand::SwapVoter { voter: broker, learner: other },
        _ => ClusterCommand::RaiseLevel { level: Level(broker.0) },
    })
}

fn command() -> impl Strategy<Value = Command> {
    let key = || "[ab]";
    prop_oneof![
        1 => "[a-b]{0,1}".prop_map(|cluster_id| Command::CreateCluster { cluster_id, first_replica: None, level: Level::FIRST }),
        8 => (0..=3_u32, info()).prop_map(|(broker, info)| Command::RegisterBroker {
            broker: BrokerId(broker),
            info,
        }),
        12 => (topic_id(), "[a-d]", btree_map(key(), "[0-9]{0,2}", 0..3), placement()).prop_map(
            |(topic_id, name, configs, placement)| Command::CreateTopic { topic_id, name, configs, replication_factor: 1, placement }
        ),
        3 => (topic_id(), btree_map(key(), "[0-9]{0,2}", 0..3), vec(key(), 0..3))
            .prop_map(|(topic_id, set, unset)| Command::AlterTopicConfigs { topic_id, set, unset }),
        6 => (topic_id(), 0..5_u32, placement()).prop_map(|(topic_id, first_partition, placement)| {
            Command::AddPartitions { topic_id, first_partition, placement }
        }),
        6 => topic_id().prop_map(|topic_id| Command::DeleteTopic { topic_id }),
        4 => topic_id().prop_map(|topic_id| Command::RestoreTopic { topic_id }),
        3 => (topic_id(), prop::option::of(0..900_i64)).prop_map(|(topic_id, in_trash_since_ms)| {
            Command::PurgeTopic { topic_id, in_trash_since_ms }
        }),
        3 => (topic_id(), 0..900_i64).prop_map(|(topic_id, in_trash_since_ms)| {
            Command::RestartTrashGrace { topic_id, in_trash_since_ms }
        }),
        12 => (quorum(), replica(), directory()).prop_map(|(quorum, replica, directory)| {
            Command::AcceptReplica { quorum, replica, directory }
        }),
        12 => (quorum(), replica())
            .prop_map(|(quorum, replica)| Command::ReplicaDeleted { quorum, replica }),
        6 => (0..=3_u32, info(), any::<u64>(), proptest::option::of(replica()))
            .prop_map(|(id, info, seed, replaces)| Command::JoinBroker { broker: BrokerId(id), info, seed, replaces }),
        8 => (quorum(), replica(), health())
            .prop_map(|(quorum, replica, health)| Command::ReplicaHealthChanged { quorum, replica, health }),
        8 => (quorum(), replica()).prop_map(|(quorum, replica)| Command::ReplaceReplica { quorum, replica }),
        8 => (quorum(), placement()).prop_map(|(quorum, placement)| Command::ReassignPartition {
            quorum,
            brokers: placement.first().cloned().unwrap_or_default(),
        }),
        3 => (quorum(), 0..9u64).prop_map(|(quorum, term)| Command::AnnounceLeader { quorum, term: mq_types::Term(term) }),
        12 => (quorum(), vec(replica(), 0..3))
            .prop_map(|(quorum, replicas)| Command::MembersRemoved { quorum, replicas, revivals: 0 }),
        8 => cluster_command().prop_map(Command::Cluster),
    ]
}

/// A log entry: a command, and the distance of its index from the previous one. With `aim`, the command is changed to
/// concern a topic or a replica that exists.
#[derive(Clone, Debug)]
struct Step {
    gap: u64,
    aim: Option<usize>,
    command: Command,
}

/// A random log. The first entries register brokers.
fn history() -> impl Strategy<Value = Vec<Step>> {
    let registered = info().prop_map(|info| {
        let register = |id| Command::RegisterBroker { broker: BrokerId(id), info: info.clone() };
        (1..=3).map(|id| Step { gap: 1, aim: None, command: register(id) }).collect()
    });
    let aim = prop::option::weighted(0.8, 0..100_usize);
    let step = (1..4_u64, aim, command()).prop_map(|(gap, aim, command)| Step { gap, aim, command });
    (registered, vec(step, 0..80)).prop_map(|(mut first, rest): (Vec<Step>, _)| {
        first.extend(rest);
        first
    })
}

impl Step {
    /// The command, changed to concern the `aim`th of the existing topics or replicas.
    fn aimed(&self, image: &Image) -> Command {
        let mut command = self.command.clone();
        let Some(aim) = self.aim else { return command };
        match &mut command {
            Command::AlterTopicConfigs { topic_id, .. }
            | Command::DeleteTopic { topic_id }
            | Command::RestoreTopic { topic_id }
            | Command::PurgeTopic { topic_id, .. }
            | Command::RestartTrashGrace { topic_id, .. } => {
                if let Some(there) = image.topics.keys().nth(aim % image.topics.len().max(1)) {
                    *topic_id = *there;
                }
            }
            Command::AddPartitions { topic_id, first_partition, .. } => {
                if let Some(there) = image.topics.values().nth(aim % image.topics.len().max(1)) {
                    (*topic_id, *first_partition) = (there.id, there.partitions.len() as u32);
                }
            }
            Command::AcceptReplica { quorum, replica, .. }
            | Command::ReplicaHealed { quorum, replica }
            | Command::ReplicaHealthChanged { quorum, replica, .. } => {
                let ids = ids(image);
                (*quorum, *replica) =
                    ids.iter().nth(aim % ids.len().max(1)).copied().unwrap_or((*quorum, *replica));
            }
            Command::ReplicaDeleted { quorum, replica } => {
                if let Some((there, replicas)) =
                    image.replicas_to_delete.iter().nth(aim % image.replicas_to_delete.len().max(1))
                {
                    (*quorum, *replica) = (*there, replicas[aim % replicas.len()]);
                }
            }
            Command::ReplaceReplica { quorum, replica } => {
                let is_lost = |(quorum, replica): &&(QuorumId, ReplicaId)| {
                    let info = image.assignment(*quorum).and_then(|assignment| assignment.get(*replica));
                    info.is_some_and(|info| info.health == ReportedHealth::Lost)
                };
                let ids = ids(image);
                let lost: Vec<_> = ids.iter().filter(is_lost).collect();
                (*quorum, *replica) =
                    lost.get(aim % lost.len().max(1)).map_or((*quorum, *replica), |lost| **lost);
            }
            Command::ReassignPartition { quorum, .. } | Command::AnnounceLeader { quorum, .. } => {
                let ids = ids(image);
                *quorum = ids.iter().nth(aim % ids.len().max(1)).map_or(*quorum, |there| there.0);
            }
            Command::MembersRemoved { quorum, replicas, revivals } => {
                let ids = ids(image);
                *quorum = ids.iter().nth(aim % ids.len().max(1)).map_or(*quorum, |there| there.0);
                *revivals = image.assignment(*quorum).map_or(0, |assignment| assignment.revivals);
                let assignment = image.assignment(*quorum).into_iter();
                replicas
                    .extend(assignment.flat_map(|assignment| &assignment.removing).map(|info| info.replica));
            }
            Command::CreateCluster { .. }
            | Command::RegisterBroker { .. }
            | Command::JoinBroker { .. }
            | Command::Cluster(_)
            | Command::Charged { .. }
            | Command::CreateTopic { .. } => {}
        }
        command
    }

    fn index(&self, image: &Image) -> Index {
        Index(image.revision.0 + self.gap)
    }
}

fn ids(image: &Image) -> BTreeSet<(QuorumId, ReplicaId)> {
    let partitions = image.topics.values().flat_map(|topic| &topic.partitions);
    let kept = partitions.flat_map(|p| p.assignment.ids().map(move |replica| (p.quorum, replica)));
    let controller = image.controller_assignment.ids().map(|replica| (QuorumId::CONTROLLER, replica));
    let gone =
        image.replicas_to_delete.iter().flat_map(|(q, replicas)| replicas.iter().map(move |r| (*q, *r)));
    kept.chain(controller).chain(gone).collect()
}

/// If some kind of command were always refused, the properties below would not test it.
#[test]
fn the_generated_histories_apply_every_kind_of_command() {
    let mut runner = TestRunner::deterministic();
    let mut carried_out: BTreeMap<String, usize> = BTreeMap::new();
    for _ in 0..100 {
        let mut image = Image::default();
        for step in history().new_tree(&mut runner).unwrap().current() {
            let command = step.aimed(&image);
            let index = step.index(&image);
            if mq_controller::apply(&mut image, &command, index, 7).is_ok() {
                let name = format!("{command:?}").split([' ', '(']).next().unwrap().to_owned();
                *carried_out.entry(name).or_default() += 1;
            }
        }
    }
    assert_eq!(carried_out.len(), 17, "{carried_out:?}");
    assert!(carried_out.values().all(|count| *count >= 10), "{carried_out:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_decoded_command_equals_the_encoded_one(command in command()) {
        prop_assert_eq!(Command::decode(&command.encode()), Ok(command));
    }

    #[test]
    fn the_decoders_never_panic(bytes in vec(any::<u8>(), 0..200)) {
        let _ = Command::decode(&bytes);
        let _ = Image::decode(&bytes);
        let _ = Request::decode(&bytes);
        let _ = Reply::decode(&bytes);
    }

    /// Decoding a damaged image fails, or gives one that keeps every invariant. It never panics.
    #[test]
    fn a_damaged_image_is_refused_or_keeps_all_invariants(history in history(), at in any::<usize>(), value in any::<u8>()) {
        let mut image = Image::default();
        for step in &history {
            let (command, index) = (step.aimed(&image), step.index(&image));
let _ = mq_controller::apply(&mut image, &command, index, 7);
        }
        let mut bytes = image.encode().to_vec();
        let at = at % bytes.len();
        bytes[at] = value;
        if let Ok(image) = Image::decode(&bytes) {
            prop_assert_eq!(image.check(), Ok(()));
        }
    }

    #[test]
    fn equal_commands_give_equal_images_even_after_a_snapshot(history in history(), cut in 0..80_usize) {
        let mut image = Image::default();
        let mut restarted = Image::default();
        for (n, step) in history.iter().enumerate() {
            if n == cut {
                restarted = Image::decode(&restarted.encode()).unwrap();
            }
            let (command, index) = (step.aimed(&image), step.index(&image));
            let at_ms = index.0 as i64 * 10;
            let outcome = mq_controller::apply(&mut image, &command, index, at_ms);
            prop_assert_eq!(outcome, mq_controller::apply(&mut restarted, &command, index, at_ms));
            prop_assert_eq!(&image, &restarted);
        }
        prop_assert_eq!(image.encode(), restarted.encode());
    }

    #[test]
    fn the_image_keeps_its_invariants_and_never_reuses_an_id(history in history()) {
        let mut image = Image::default();
        let mut ever: BTreeSet<ReplicaId> = BTreeSet::new();
        for step in &history {
            let before = image.clone();
            let index = step.index(&before);
            let outcome = mq_controller::apply(&mut image, &step.aimed(&before), index, 7);
            prop_assert_eq!(image.check(), Ok(()));
            prop_assert_eq!(image.revision, index);
            prop_assert!(image.next_quorum >= before.next_quorum);
            if outcome.is_err() {
                prop_assert_eq!(&Image { revision: before.revision, ..image.clone() }, &before);
            }
            for (_, replica) in ids(&image).difference(&ids(&before)) {
                prop_assert!(ever.insert(*replica), "replica {} was given out before", replica);
            }
        }
    }
}
