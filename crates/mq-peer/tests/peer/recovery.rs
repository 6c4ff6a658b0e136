//! The plan of `mqd recover` leaves out the producer ids and terms that the lost brokers may have used.

use mq_controller::Command;
use mq_model::image::{BrokerInfo, Image};
use mq_peer::RecoveryPlan;
use mq_peer::wire::{SurvivingReplica, Survivor};
use mq_types::{BrokerId, Level, QuorumId, ReplicaId, Term, TopicId};

const SURVIVING: QuorumId = QuorumId::FIRST_PARTITION;
const GONE: QuorumId = QuorumId(SURVIVING.0 + 1);
/// The highest term that the survivor has seen.
const SEEN: Term = Term(7);

/// Broker 1 survives with one of two partitions.
fn plan(level: Level, cluster_id: &str) -> RecoveryPlan {
    let register = |id| Command::RegisterBroker { broker: BrokerId(id), info: BrokerInfo::default() };
    let create = Command::CreateTopic {
        topic_id: TopicId([1; 16]),
        name: "a".to_owned(),
        configs: [].into(),
        replication_factor: 1,
        placement: vec![vec![BrokerId(1)], vec![BrokerId(2)]],
    };
    let mut image = Image::default();
    for command in [register(1), register(2), create] {
        let index = image.revision.next();
        mq_controller::apply(&mut image, &command, index, 0).expect("the command is valid");
    }
    let image = Image { cluster_id: "old".to_owned(), level, next_producer_id: 1_000, ..image };

    let held = |allocation| SurvivingReplica {
        replica: ReplicaId::new(BrokerId(1), allocation).0,
        term: SEEN.0,
        last_index: 9,
        ..SurvivingReplica::default()
    };
    let replicas = [(0, held(Image::CREATOR_ALLOCATION)), (SURVIVING.0, held(Image::FIRST_ALLOCATION))];
    let survivor = Survivor {
        broker: 1,
        directory: vec![1; 16],
        image: image.encode().into(),
        replicas: replicas.into(),
        ..Survivor::default()
    };
    RecoveryPlan::new(&[survivor], cluster_id.to_owned()).expect("the survivor has the metadata")
}

#[test]
fn partitions_continue_far_above_the_known_terms_also_without_a_copy() {
    let plan = plan(Level::FIFTEENTH, "new");
    let begun_anew = plan.image.assignment(GONE).expect("it is kept").initial_term();
    for term in [plan.members[&SURVIVING].0, begun_anew] {
        assert!(term.0 > SEEN.0 + 10_000, "{term}");
    }
}

#[test]
fn two_recoveries_from_one_copy_give_out_different_producer_ids() {
    let [first, second] = ["first", "second"].map(|id| plan(Level::FIFTEENTH, id).image.next_producer_id);
    assert!(first.min(second) > 1 << 30 && first.abs_diff(second) > 1_000_000, "{first}, {second}");
}

#[test]
fn below_level_15_the_plan_is_that_of_older_versions() {
    let plan = plan(Level::FOURTEENTH, "new");
    assert_eq!(plan.image.next_producer_id, 1_000 + (1 << 40));
    assert_eq!(plan.members[&SURVIVING].0, Term(SEEN.0 + 1));
    assert_eq!(plan.image.assignment(GONE).expect("it is kept").base_term, Term(0));
}
