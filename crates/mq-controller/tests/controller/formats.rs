//! The byte formats of commands and images. Golden bytes make sure that the bytes of older versions can still be read.

use mq_controller::{ClusterCommand, Command, PlannedMove};
use mq_model::controller::{Move, Reply, Request};
use mq_model::image::{BrokerInfo, Drain, Image, InvalidImage, ReportedHealth, Topic};
use mq_model::wire::DecodeError;
use mq_types::{BrokerId, DirectoryId, Index, Level, Levels, QuorumId, ReplicaId, TopicId};
use std::collections::BTreeMap;

const TOPIC: TopicId = TopicId([0xaa; 16]);
const DIRECTORY: DirectoryId = DirectoryId([0xdd; 16]);

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn info() -> BrokerInfo {
    BrokerInfo {
        directory: DIRECTORY,
        grpc_endpoint: "h:1".to_owned(),
        peer_endpoint: "h:2".to_owned(),
        rack: "r".to_owned(),
        version: "v".to_owned(),
        ..BrokerInfo::default()
    }
}

fn configs() -> BTreeMap<String, String> {
    BTreeMap::from([("k".to_owned(), "v".to_owned())])
}

fn commands() -> Vec<Command> {
    [topic_commands(), cluster_commands()].concat()
}

fn cluster_commands() -> Vec<Command> {
    let [one, two, three] = [1, 2, 3].map(BrokerId);
    let levels = Levels { oldest: Level(1), newest: Level(2) };
    let join = |broker| Command::JoinBroker {
        broker,
        replaces: None,
        info: BrokerInfo { levels, disk_full: true, ..info() },
        seed: 9,
    };
    let moves = vec![PlannedMove { topic_id: TOPIC, partition: 0, from: vec![one], to: vec![one, two] }];
    let changes = [
        ClusterCommand::Move { moves: moves.clone(), balanced: vec![one] },
        ClusterCommand::Drain { broker: one, drain: Drain::Leaders, moves: moves.clone() },
        ClusterCommand::Undrain { broker: two },
        ClusterCommand::SwapVoter { voter: one, learner: two },
        ClusterCommand::Remove { broker: two, moves },
        ClusterCommand::Remove { broker: BrokerId(4), moves: Vec::new() },
        ClusterCommand::RaiseLevel { level: Level(2) },
    ];
    let register = Command::RegisterBroker { broker: BrokerId(4), info: info() };
    [join(one), join(two), join(three), register].into_iter().chain(changes.map(Command::Cluster)).collect()
}

fn topic_commands() -> Vec<Command> {
    let placement = vec![vec![BrokerId(1), BrokerId(2)], vec![BrokerId(2), BrokerId(1)]];
    let (quorum, replica) = (QuorumId(1025), ReplicaId::new(BrokerId(2), 3));
    vec![
        Command::CreateCluster { cluster_id: "c".to_owned(), first_replica: None, level: Level::FIRST },
        Command::RegisterBroker { broker: BrokerId(1), info: info() },
        Command::RegisterBroker { broker: BrokerId(2), info: info() },
        Command::CreateTopic {
            topic_id: TOPIC,
            name: "t".to_owned(),
            configs: configs(),
            replication_factor: 2,
            placement: placement.clone(),
        },
        Command::AlterTopicConfigs { topic_id: TOPIC, set: configs(), unset: vec!["u".to_owned()] },
        Command::AddPartitions { topic_id: TOPIC, first_partition: 2, placement },
        Command::AcceptReplica { quorum, replica, directory: DIRECTORY },
        Command::DeleteTopic { topic_id: TOPIC },
        Command::RestoreTopic { topic_id: TOPIC },
        Command::PurgeTopic { topic_id: TOPIC, in_trash_since_ms: None },
        Command::ReplicaDeleted { quorum, replica },
        Command::CreateCluster {
            cluster_id: "c".to_owned(),
            first_replica: Some((ReplicaId::new(BrokerId(1), 1), DIRECTORY)),
            level: Level(2),
        },
        Command::JoinBroker { broker: BrokerId(1), info: info(), seed: 9, replaces: None },
        Command::CreateTopic {
            topic_id: TOPIC,
            name: "t".to_owned(),
            configs: configs(),
            replication_factor: 2,
            placement: vec![vec![BrokerId(1), BrokerId(2)]],
        },
        Command::ReplicaHealthChanged {
            quorum: QuorumId(1028),
            replica: ReplicaId::new(BrokerId(1), 7),
            health: ReportedHealth::Lost,
        },
        Command::ReplaceReplica { quorum: QuorumId(1028), replica: ReplicaId::new(BrokerId(1), 7) },
        Command::ReassignPartition { quorum: QuorumId(1028), brokers: vec![BrokerId(1)] },
        Command::MembersRemoved {
            quorum: QuorumId(1028),
            replicas: vec![ReplicaId::new(BrokerId(1), 7)],
            revivals: 0,
        },
        Command::RestartTrashGrace { topic_id: TOPIC, in_trash_since_ms: 1_000 },
    ]
}

/// The image after the first `count` of these commands.
fn image(count: usize) -> Image {
    let mut image = Image::default();
    for command in &commands()[..count] {
        let index = image.revision.next();
        let applied = mq_controller::apply(&mut image, command, index, 1_000);
        // The second `CreateCluster` is refused. It is in the list only for its bytes.
        assert!(
            applied.is_ok() || matches!(command, Command::CreateCluster { .. }),
            "{command:?}: {applied:?}"
        );
    }
    image
}

fn operated_image() -> Image {
    let mut image = image(18);
    for command in cluster_commands() {
        let index = image.revision.next();
        mq_controller::apply(&mut image, &command, index, 1_000).unwrap();
    }
    image
}

#[test]
fn the_bytes_of_requests_and_replies_never_change() {
    let drain = Request::DrainBroker { broker: BrokerId(2), leaders_only: true, validate_only: true };
    assert_eq!(hex(&drain.encode()), "0807100160026801");
    let moved = Move { topic: "t".to_owned(), partition: 1, from: vec![BrokerId(2)], to: vec![BrokerId(3)] };
    for (reply, bytes) in
        [(Reply::Moves(vec![moved]), "1a0d0a0b0a017410011a0102220103"), (Reply::Deleted, "1200")]
    {
        assert_eq!((hex(&reply.encode()), Reply::decode(&unhex(bytes))), (bytes.to_owned(), Ok(reply)));
    }
    assert_eq!(Request::decode(&[0x08, 99]), Err(DecodeError::Missing { field: "the request" }));
    assert_eq!(Reply::decode(&[]), Err(DecodeError::Missing { field: "the reply" }));
}

#[test]
fn the_bytes_of_commands_never_change() {
    let found: Vec<String> = commands().iter().map(|command| hex(&command.encode())).collect();
    let golden: Vec<&str> = include_str!("../golden/commands.hex").lines().collect();
    assert_eq!(found, golden);
    for (command, bytes) in commands().iter().zip(golden) {
        assert_eq!(Command::decode(&unhex(bytes)).as_ref(), Ok(command));
    }
}

#[test]
fn the_bytes_of_images_never_change() {
    let images = [Image::default(), image(8), image(11), image(18), operated_image()];
    let found: Vec<String> = images.iter().map(|image| hex(&image.encode())).collect();
    let golden: Vec<&str> = include_str!("../golden/images.hex").lines().collect();
    assert_eq!(found, golden);
    for (image, bytes) in images.iter().zip(golden) {
        assert_eq!(Image::decode(&unhex(bytes)).as_ref(), Ok(image));
    }
}

fn unhex(text: &str) -> Vec<u8> {
    let pairs = text.as_bytes().chunks(2);
    pairs.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
}

#[test]
fn bytes_of_another_version_are_refused() {
    // Field 1, the version: 2.
    assert_eq!(Command::decode(&[0x08, 2]), Err(DecodeError::Version { found: 2 }));
    assert_eq!(Image::decode(&[0x08, 2]), Err(DecodeError::Version { found: 2 }));
    assert_eq!(Command::decode(&[]), Err(DecodeError::Version { found: 0 }));
    assert_eq!(Image::decode(&[]), Err(DecodeError::Version { found: 0 }));
}

#[test]
fn a_command_of_an_unknown_kind_is_refused() {
    // Version 1, then field 127, which no command has.
    assert_eq!(Command::decode(&[0x08, 1, 0xf8, 0x07, 1]), Err(DecodeError::Missing { field: "the change" }));
}

#[test]
fn an_id_of_another_length_is_refused() {
    // Version 1, then field 7 (delete topic) with 3 bytes.
    let error = DecodeError::IdLength { field: "topic id", length_bytes: 3 };
    assert_eq!(Command::decode(&[0x08, 1, 0x3a, 3, 1, 2, 3]), Err(error));
}

#[test]
fn bytes_that_are_not_protobuf_are_refused() {
    assert!(matches!(Command::decode(b"\xff\xff"), Err(DecodeError::Protobuf(_))));
    assert!(matches!(Image::decode(b"\xff\xff"), Err(DecodeError::Protobuf(_))));
}

/// Encoding does not check the invariants, but decoding does. Each of these images differs from a valid one in one
/// detail.
#[test]
fn an_image_that_breaks_an_invariant_is_refused() {
    let legal = image(7);
    assert_eq!(Image::decode(&legal.encode()).as_ref(), Ok(&legal));
    let refused = |change: &dyn Fn(&mut Image)| {
        let mut image = legal.clone();
        change(&mut image);
        match Image::decode(&image.encode()) {
            Err(DecodeError::InvalidImage(InvalidImage { rule, .. })) => rule,
            other => panic!("{other:?}"),
        }
    };
    let change_topic = |change: &dyn Fn(&mut Topic)| {
        refused(&|image| change(std::sync::Arc::make_mut(image.topics.get_mut(&TOPIC).unwrap())))
    };
    assert_eq!(refused(&|image| image.next_quorum = 0), "quorums begin at 1024");
    assert_eq!(refused(&|image| image.next_quorum -= 1), "quorum ids are below their counter");
    assert_eq!(refused(&|image| image.next_allocation.clear()), "replica ids are below their counter");
    assert_eq!(
        refused(&|image| *image.next_allocation.get_mut(&BrokerId(1)).unwrap() = 1),
        "allocation numbers begin at 2"
    );
    assert_eq!(refused(&|image| drop(image.brokers.insert(BrokerId(0), info()))), "broker ids begin at 1");
    assert_eq!(
        refused(&|image| {
            image.next_quorum += 1;
            let last = QuorumId(image.next_quorum - 1);
            image.replicas_to_delete.insert(last, vec![ReplicaId::new(BrokerId(1), 2)]);
        }),
        "replica ids are unique"
    );
    assert_eq!(
        refused(&|image| {
            image.next_quorum += 1;
            let last = QuorumId(image.next_quorum - 1);
            image.replicas_to_delete.insert(last, Vec::new());
        }),
        "an order to delete names a replica"
    );
    assert_eq!(change_topic(&|topic| topic.partitions.clear()), "a topic has at least one partition");
    assert_eq!(change_topic(&|topic| topic.partitions.swap(0, 1)), "the quorum ids of a topic ascend");
    assert_eq!(
        change_topic(&|topic| topic.partitions[0].assignment.replicas.clear()),
        "a partition has at least one replica"
    );
    assert_eq!(change_topic(&|topic| topic.replication_factor = 0), "the replication factor is at least 1");
    assert_eq!(
        change_topic(&|topic| {
            let twice = topic.partitions[0].assignment.replicas[0];
            topic.partitions[0].assignment.replicas.push(twice);
        }),
        "a partition's replicas are on different brokers"
    );
}

#[test]
fn an_image_with_two_live_topics_of_the_same_name_is_refused() {
    let mut image = image(4);
    let mut twin = image.topics[&TOPIC].clone();
    let topic = std::sync::Arc::make_mut(&mut twin);
    topic.id = TopicId([0xab; 16]);
    image.topics.insert(twin);
    let decoded = Image::decode(&image.encode());
    assert!(matches!(decoded, Err(DecodeError::Duplicate { what: "the name of topic", .. })), "{decoded:?}");
}

#[test]
fn the_empty_image_is_small_and_valid() {
    let image = Image::default();
    assert_eq!((image.revision, image.next_quorum), (Index(0), 1024));
    assert_eq!(image.check(), Ok(()));
    assert!(image.encode().len() < 10, "{} bytes", image.encode().len());
}

#[test]
fn the_names_of_an_image_are_exactly_those_of_its_live_topics() {
    let mut image = image(4);
    image.names.insert("other".to_owned(), TOPIC);
    assert_eq!(image.check().unwrap_err().rule, "a name refers to the topic of that name");
    image.names.clear();
    assert_eq!(image.check().unwrap_err().rule, "a topic's name is listed exactly while the topic is live");
}

#[test]
fn a_quorum_has_one_replica_on_a_broker_and_only_ids_that_were_given_out() {
    for (broker, allocation, rule) in [
        (1, 3, "a partition's replicas are on different brokers"),
        (2, 1, "replica ids are below their counter"),
    ] {
        let mut image = image(4);
        let topic = std::sync::Arc::make_mut(image.topics.get_mut(&TOPIC).unwrap());
        topic.partitions[0].assignment.replicas[1].replica = ReplicaId::new(BrokerId(broker), allocation);
        assert_eq!(image.check().unwrap_err().rule, rule);
    }
}

#[test]
fn the_bytes_of_an_announced_term_never_change() {
    let command = Command::AnnounceLeader { quorum: QuorumId(1024), term: mq_types::Term(7) };
    assert_eq!(hex(&command.encode()), "0801f201050880081007");
    let mut image = image(4);
    let index = image.revision.next();
    mq_controller::apply(&mut image, &command, index, 0).unwrap();
    assert!(hex(&image.encode()).contains("4807"), "field 9 of the partition");
    assert_eq!(Image::decode(&image.encode()), Ok(image));
}

#[test]
fn the_bytes_of_a_healed_replica_never_change() {
    let command = Command::ReplicaHealed { quorum: QuorumId(1024), replica: ReplicaId(7) };
    assert_eq!(hex(&command.encode()), "0801c202050880081007");
    assert_eq!(Command::decode(&command.encode()), Ok(command));
}
