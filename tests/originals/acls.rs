//! Starts the brokers that acls.py compares: one of mq and one of Kafka, both with authorization enforced.

use crate::tools;
use mq_tests::cluster::{Cluster, Port};
use mq_tests::originals::kafka;
use mq_tests::process::scratch;
use mq_tests::secured::{mqctl, stdout};

pub(crate) fn replay() -> bool {
    beside_mq(&[])
}

/// With `MQ_RECORD=A..B`, first records Kafka's results for those seeds.
pub(crate) fn compare(seeds: &str, share_settings: &str) -> bool {
    let settings = [share_settings, include_str!("acls.properties")].concat();
    let server = kafka::start(|| tools::java("kafka"), scratch(), 1, &settings);
    let original = server.address.to_string();

    let record = |seeds: String| tools::comparison("acls.py", &["--original", &original, "--seeds", &seeds]);
    std::env::var("MQ_RECORD").map_or(true, record) && beside_mq(&["--original", &original, "--seeds", seeds])
}

fn beside_mq(arguments: &[&str]) -> bool {
    let dir = scratch();
    let mut cluster = Cluster::of(dir.path(), 1);
    let password = cluster.scratch_path("admin.password");
    std::fs::write(&password, "differential").expect("the directory is writable");
    cluster.listen(&[Port::Kafka]);
    cluster.start_all();
    let create = format!("user create admin --role admin --new-password-file {}", password.display());
    for command in [create.as_str(), "auth enforce"] {
        stdout(&mqctl(&format!("{} {command}", cluster.local_option(0))));
    }

    let address = cluster.endpoints(Port::Kafka).remove(0);
    let has_passed = tools::comparison("acls.py", &[&["--mq", address.as_str()], arguments].concat());
    cluster.stop_all();
    has_passed
}
