//! What the log says of a client.

use super::*;
use mq_node::Metrics;
use mq_testkit::unit::logged;

#[test]
fn a_failed_call_is_logged_with_its_client_who_cannot_forge_a_line() {
    let metrics = Metrics::new(Vec::new());
    let session = Session::anonymous(([127, 0, 0, 1], 40_312).into(), "grpc");
    let error = Error::UnknownTopic { topic: "a\nERROR forged".to_owned() };
    let line = logged(|| count_error(&session, &metrics, &error));
    assert!(line.starts_with("DEBUG a call failed client=anonymous@127.0.0.1:40312/grpc error="), "{line}");
    assert_eq!(line.lines().count(), 1, "{line}");
}
