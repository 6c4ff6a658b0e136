//! The lines that events become.

use super::*;
use mq_testkit::unit::{logged, replica_on};
use mq_types::Term;

#[test]
fn events_name_brokers_by_id_and_an_unknown_partition_by_its_quorum_only() {
    let (voters, learners) = (vec![replica_on(2), replica_on(3)], vec![replica_on(4)]);
    for (event, line) in [
        (
            Event::MembersChanged { quorum: QuorumId::CONTROLLER, voters, learners },
            r#"INFO members changed partition="controller" quorum=0 voters=[2, 3] learners=[4]"#,
        ),
        (
            Event::BecameLeader { quorum: QuorumId(1_024), term: Term(5) },
            "INFO became leader quorum=1024 term=5",
        ),
    ] {
        assert_eq!(logged(|| log(&event, &Image::default())), line);
    }
}
