//! A converted broker does what format 1 did not know: producers with ids, groups, queues, and a cluster.

use super::old_directory::{OldDirectory, TRASH_GRACE, run};
use mq_tests::cluster::Cluster;

#[test]
fn producers_groups_and_queues_work_on_a_log_that_was_trimmed_in_format_1() {
    let old = OldDirectory::unpack("young");
    let mut mqd = old.start();
    // A replica that believes that it has missed entries would give this queue the old records too.
    run(&mqd, "queue alter trimmed newcomers --set start=latest");
    assert_eq!(run(&mqd, "consume trimmed --group readers --count 2 --auto-ack -f %o,"), "45,46,");
    assert_eq!(run(&mqd, "consume trimmed --queue workers --count 2 --auto-ack -f %o,"), "45,46,");
    run(&mqd, "produce trimmed new");
    mqd.kill();
    let mqd = old.start();
    assert_eq!(run(&mqd, "consume trimmed --queue newcomers --count 1 -f %o:%v"), "101:new");
    assert_eq!(run(&mqd, "consume trimmed --group readers --count 1 -f %o"), "47");
    assert_eq!(run(&mqd, "consume trimmed --queue workers --count 1 -f %o"), "47");
}

#[test]
fn a_converted_broker_grows_into_a_cluster_whose_new_brokers_serve_the_old_records() {
    let old = OldDirectory::unpack("single");
    let mut cluster = Cluster::new(old.unpacked.path());
    std::fs::rename(&old.data_dir, cluster.data_dir(0)).expect("the name is free");
    cluster.set(TRASH_GRACE.0, TRASH_GRACE.1);
    cluster.start_all();
    for partition in ["trimmed/0", "shapes/0"] {
        run(cluster.process(0), &format!("partition move {partition} --to 2,3 --yes"));
    }
    for command in ["cluster info", "topic trash list", "consume trimmed", "consume shapes", "consume orders"]
    {
        old.compare(cluster.process(2), command);
    }
}
