//! A retry with an idempotency key finds its records after a restore and after a promotion.

use super::standby::{pair, run, ship};
use crate::fixtures::brokers::Clients;
use crate::fixtures::subjects::records::record;
use mq_proto::v1;
use mq_tests::cluster::Cluster;
use mq_tests::process::scratch;
use std::ops::Range;

/// Makes calls with one keyless record each. Returns their places, and how many are repeats.
fn call(brokers: &Cluster, numbers: Range<usize>) -> (Vec<(i32, i64)>, usize) {
    let grpc = brokers.grpc(0);
    let responses = Vec::from_iter(numbers.map(|number| {
        grpc.call(&v1::ProduceOnceRequest {
            idempotency_key: number.to_string(),
            topic: "t".to_owned(),
            records: vec![record(None, Some("job"), &[])],
            ..Default::default()
        })
    }));
    let places = responses.iter().map(|response| (response.partitions[0], response.offsets[0])).collect();
    (places, responses.iter().filter(|response| response.is_repeat).count())
}

#[test]
fn the_keys_of_a_topic_that_has_grown_survive_a_promotion_and_a_restore() {
    for take_over in [&["standby promote --fence"][..], &["standby stop --yes", "backup restore"]] {
        let dir = scratch();
        let [mut primary, standby] = pair(dir.path(), 1);
        let (mut places, _) = call(&primary, 0..10);
        ship(&primary, &standby, "one");
        primary.ok("topic alter t --partitions 3");
        places.extend(call(&primary, 10..20).0);
        ship(&primary, &standby, "two");
        call(&primary, 20..25);
        primary.kill_all();

        run(&standby, take_over);
        assert_eq!(call(&standby, 0..20), (places, 20));
        assert_eq!(call(&standby, 20..25).1, 0, "these records are lost, so their keys must be too");
    }
}
