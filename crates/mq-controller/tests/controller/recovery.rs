//! The recovery of one partition: its bytes and its level. `engine/lost_majority.rs` has its effects.

use crate::operator::Operator;
use mq_controller::{ClusterCommand, Command};
use mq_model::controller::{RecoverPartition, Request};
use mq_model::image::{Image, Recovery};
use mq_types::QuorumId;
use prost::Message;

#[test]
fn a_recovery_keeps_its_bytes() {
    let recovery = RecoverPartition {
        quorum: 1,
        replicas: vec![2],
        survivor: Some(3),
        broker: 4,
        seen_term: 5,
        cut_offset: 6,
        silent: vec![7],
    };
    let command = Command::Cluster(ClusterCommand::RecoverPartition(recovery.clone()));
    let bytes =
        b"\x08\x01\x9a\x01\x12\x72\x10\x08\x01\x12\x01\x02\x18\x03\x20\x04\x28\x05\x30\x06\x3a\x01\x07";
    assert_eq!(command.encode(), &bytes[..]);
    assert_eq!(Command::decode(bytes).unwrap(), command);
    let kept = Recovery { replica: 1, term: 2, given_up: vec![3] };
    assert_eq!(kept.encode_to_vec(), b"\x08\x01\x10\x02\x1a\x01\x03");

    let request = Request::RecoverPartition { recovery, validate_only: true };
    assert_eq!(Request::decode(&request.encode()).unwrap().encode(), request.encode());
}

#[test]
fn a_second_recovery_remembers_what_the_first_has_given_up() {
    let mut image = Image::clone(&Operator::of(3, &[&[1, 2, 3]]).image());
    let quorum = QuorumId::FIRST_PARTITION;
    let ids = |image: &Image| Vec::from_iter(image.assignment(quorum).unwrap().ids().map(|id| id.0));
    let first = ids(&image);
    for survivor in [Some(first[0]), None] {
        let replicas = ids(&image);
        let recovery =
            RecoverPartition { quorum: quorum.0, replicas, survivor, broker: 1, ..Default::default() };
        let command = Command::Cluster(ClusterCommand::RecoverPartition(recovery));
        let index = image.revision.next();
        mq_controller::apply(&mut image, &command, index, 0).unwrap();
        assert_eq!(Image::decode(&image.encode()).unwrap(), image);
    }
    let recovery =
        Recovery { replica: ids(&image)[0], term: 200_000, given_up: vec![first[1], first[2], first[0]] };
    assert_eq!(image.assignment(quorum).unwrap().recovery.as_deref(), Some(&recovery));
}
