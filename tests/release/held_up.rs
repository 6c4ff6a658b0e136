//! A stuck key with more records than the look-ahead holds does not keep other keys from consumers.

use crate::fixtures::brokers::{Clients, cluster_in};
use crate::fixtures::subjects::records::{batch, record};
use mq_proto::v1::PullRequest;
use mq_tests::process::scratch;

#[test]
fn a_stuck_key_holds_up_none_of_the_keys_behind_it() {
    let dir = scratch();
    let mut brokers = cluster_in(dir.path(), 1);
    brokers.start_all();
    brokers.ok("topic create t -p 1");
    brokers.ok("queue alter t w --set key.order=true --set lock.ms=600000");
    let grpc = brokers.grpc(0);
    for (key, count) in [("busy", 35_000), ("busy", 35_000), ("other", 1)] {
        grpc.call(&batch("t", 0, vec![record(Some(key), None, &[]); count]));
    }

    let pull = PullRequest { group: "w".to_owned(), topics: vec!["t".to_owned()], ..PullRequest::default() };
    assert_eq!(grpc.call(&pull).locked.len(), 1);
    let locked = grpc.call(&PullRequest { max_wait_ms: Some(20_000), ..pull }).locked;
    let offsets =
        locked.iter().flat_map(|it| &it.deliveries).flat_map(|it| &it.record).map(|record| record.offset);
    assert_eq!(Vec::from_iter(offsets), [70_000]);
}
