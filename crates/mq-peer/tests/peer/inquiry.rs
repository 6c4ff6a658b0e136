//! Whom `mqd recover` asks, and which answers forbid a recovery.

use crate::admission::{empty, foreign, member};
use mq_peer::wire::Survivor;
use mq_peer::{Heard, Hello, Inquiry, Objection, Roster};
use mq_types::{BrokerId, ReplicaId};

/// Of the brokers 1 to 3, broker 1 asks, and broker 2 is the other survivor.
fn inquiry() -> Inquiry {
    let mut roster = Roster::default();
    for (broker, endpoint) in [(1, "a:1"), (2, "b:1"), (3, "c:1")] {
        roster.note(&Hello { endpoint: endpoint.to_owned(), ..member(broker) }, 1);
    }
    let survivor = |broker| Survivor { cluster_id: "ours".to_owned(), broker, ..Survivor::default() };
    Inquiry::new(BrokerId(1), &[1, 2].map(survivor), &roster)
}

fn with_data(hello: Hello) -> Heard {
    Heard::Broker(Box::new(Hello { controller_replica: Some(ReplicaId::new(hello.broker, 1)), ..hello }))
}

#[test]
fn only_a_member_that_has_its_data_forbids_a_recovery() {
    let inquiry = inquiry();
    assert_eq!(Vec::from_iter(inquiry.endpoints()), ["b:1", "c:1"]);
    for (broker, endpoint) in [(2, "b:1"), (3, "c:1")] {
        let runs = Objection::Runs { broker: BrokerId(broker.into()), endpoint: endpoint.to_owned() };
        assert_eq!(inquiry.judge(endpoint, with_data(member(broker))), Some(runs));
    }
    let [wiped, new] = [member(3), empty(3)].map(|hello| Heard::Broker(Box::new(hello)));
    for heard in [Heard::Nobody, wiped, new, with_data(foreign(3))] {
        assert_eq!(inquiry.judge("c:1", heard), None);
    }
}

#[test]
fn a_port_that_accepts_and_says_nothing_forbids_giving_its_broker_up() {
    let judge = |endpoint| inquiry().judge(endpoint, Heard::Unclear("no answer".to_owned()));
    assert!(matches!(judge("c:1"), Some(Objection::Unclear { broker: BrokerId(3), .. })));
    assert_eq!(judge("b:1"), None);
}
