//! The cuts of logs that the image keeps.

use crate::operator::Operator;
use mq_controller::{ClusterCommand, Command};
use mq_model::image::{Cut, Image};
use mq_types::{Index, Offset, QuorumId};

const QUORUM: QuorumId = QuorumId::FIRST_PARTITION;

#[test]
fn few_cuts_are_kept_and_a_coordinator_that_has_missed_some_goes_back_far_enough() {
    let mut image = Image::clone(&Operator::of(1, &[&[1]]).image());
    let offsets = [50, 10, 20, 30, 40, 60];
    for (revision, offset) in (1..).zip(offsets) {
        let cuts = [Cut::new(QUORUM, Offset(offset)), Cut::new(QuorumId(9_999), Offset(0))];
        image.record_cuts(&cuts, Index(revision));
    }
    assert_eq!(image.cuts.len(), 4);
    let lowest = [0, 1, 2, 3, 4, 5, 6].map(|seen| image.cuts_after(Index(seen)).get(&QUORUM).map(|at| at.0));
    assert_eq!(lowest, [Some(10), Some(10), Some(10), Some(30), Some(40), Some(60), None]);
    assert_eq!(Image::decode(&image.encode()).unwrap(), image);
}

#[test]
fn cuts_keep_their_bytes() {
    let cut = Cut::new(QuorumId(1), Offset(2));
    let command = Command::Cluster(ClusterCommand::RecordCuts(vec![cut]));
    assert_eq!(command.encode(), &b"\x08\x01\x9a\x01\x08\x6a\x06\x0a\x04\x08\x01\x10\x02"[..]);
    assert_eq!(Command::decode(&command.encode()).unwrap(), command);
    let image = Image { cuts: vec![Cut { revision: 3, ..cut }].into(), ..Image::default() };
    assert_eq!(
        image.encode(),
        [&Image::default().encode()[..], b"\xa2\x01\x06\x08\x01\x10\x02\x18\x03"].concat()
    );
}
