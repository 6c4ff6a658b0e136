//! Which of the portable tests `cargo xtask test` leaves to the gate, so that a newcomer waits only minutes.
//!
//! A test belongs here if it takes more than about one second of CPU time. The subject of such a test keeps a small
//! sample or a shorter test in `cargo xtask test`.

use anyhow::{Result, ensure};
use cargo_metadata::Target;

use super::listing::Test;

/// What the gate checks beyond `cargo xtask test`.
pub(super) const GATE_ADDS: &str = "\
This was the short suite. The gate, .ci/run, adds:
  - the long tests: 100 kills, clusters under faults, the data of every release, exhaustive bit flips, the fuzzers'
    inputs and the unit tests of some crates (`cargo xtask test --all` runs these without root);
  - failing disks and networks, real Kafka, RabbitMQ, RocketMQ and ZeroMQ clients, and the console in a browser;
  - the simulator, crash and power-cut searches, and the linters.";

/// Packages that are not part of the product.
const LONG_PACKAGES: [&str; 2] = ["mq-benches", "mq-fuzz"];

/// Unit tests compile their whole crate a second time. These crates have few for their size, and the short suite
/// tests them through the engine, the ports and the programs.
const LONG_UNIT_TESTS: [&str; 17] = [
    "mq-amqp",
    "mq-archive",
    "mq-auth",
    "mq-groups",
    "mq-grpc",
    "mq-kafka",
    "mq-kafka-wire",
    "mq-model",
    "mq-proto",
    "mq-queues",
    "mq-rocketmq",
    "mq-sim",
    "mq-tests",
    "mq-types",
    "mqctl",
    "mqd",
    "xtask",
];

/// The beginnings of the full names of long tests.
const LONG_TESTS: &[&str] = &[
    "mq-amqp/amqp/delays::",
    "mq-amqp/amqp/permissions::every_method_works",
    "mq-amqp/amqp/prefetch::a_prefetch_of_zero",
    "mq-broker/broker/copies::",
    "mq-broker/broker/groups::held_heartbeats_take_no_permits",
    "mq-broker/broker/leader_tasks::",
    "mq-broker/broker/rebalance::",
    "mq-broker/broker/safe_recovery::copies_from_different",
    "mq-broker/broker/shards::",
    "mq-controller/controller/properties::",
    "mq-controller/controller/shares::one_user_is_refused_after_a_warning",
    "mq-engine/engine/cluster::sleep::a_busy_partition",
    "mq-engine/engine/cluster::sleep::many_replicas",
    "mq-engine/engine/cluster::sleep::the_restart_of_a_follower_costs",
    "mq-engine/engine/groups::failover::a_slow_log",
    "mq-engine/engine/groups::transactions::a_coordinator_that_is_full_of_ids",
    "mq-engine/engine/keys::a_broker_of_4_gib",
    "mq-engine/engine/lost_majority::a_learner_or",
    "mq-engine/engine/lost_majority::the_survivor_may_crash_at_any_step",
    "mq-engine/engine/many_partitions::the_difference_of_two_images",
    "mq-engine/engine/members::a_sole_voter",
    "mq-engine/engine/pressure::aborted_transactions_are_limited",
    "mq-engine/engine/pressure::all_replicas_forget",
    "mq-engine/engine/queues::isolation::records_whose_locks",
    "mq-engine/engine/queues::limits::a_partition_has_a_limited_number_of_locks",
    "mq-engine/engine/queues::obstacles::every_wait_is_explained",
    "mq-engine/engine/refill::removing_the_awaited",
    "mq-engine/engine/stale_metadata::a_member_that_a_leader",
    "mq-grpc/grpc/concurrent_calls::a_reused_key",
    "mq-grpc/grpc/consume::a_broker_without",
    "mq-grpc/grpc/groups::every_broker_serves",
    "mq-grpc/grpc/permissions::every_call_needs_the_same_as_json",
    "mq-grpc/grpc/permissions::every_call_works",
    "mq-grpc/grpc/search::pages_have_all_matches",
    "mq-grpc/grpc/stats::the_parts_of_three_brokers",
    "mq-http/http/management_permissions::every_route_works",
    "mq-kafka/port/permissions::every_request_works",
    "mq-log/log/damaged_replica::any_flipped_byte",
    "mq-log/log/healing::a_flip_at_any_byte",
    "mq-log/log/inspect::every_flipped_bit",
    "mq-log/log/journal::one_flipped_byte",
    "mq-log/log/rot::a_flipped_bit_in_a_",
    "mq-log/mq_log/read::walk::tests::every_flipped_bit",
    "mq-raft/quorum/random::nothing_committed_is_lost",
    "mq-tests/cluster/bench::errors_of_a_dying_broker",
    "mq-tests/cluster/chaos::",
    "mq-tests/cluster/damaged_files::",
    "mq-tests/cluster/health::",
    "mq-tests/cluster/kill_loop::",
    "mq-tests/cluster/lost_partition::",
    "mq-tests/cluster/namesakes::",
    "mq-tests/cluster/read_conformance::",
    "mq-tests/cluster/replay::",
    "mq-tests/cluster/security::commands::rules_are_added",
    "mq-tests/cluster/security::first_credential::anonymous_clients_of_other",
    "mq-tests/cluster/security::first_credential::every_first",
    "mq-tests/cluster/security::migration::",
    "mq-tests/cluster/security::mirror::",
    "mq-tests/cluster/security::peers::",
    "mq-tests/cluster/setup::first_start::a_standby",
    "mq-tests/cluster/setup::first_start::three_brokers",
    "mq-tests/cluster/setup::replaced_service::",
    "mq-tests/cluster/setup::round_trip::",
    "mq-tests/release/archive::",
    "mq-tests/release/baselines::json::the_json_of_mqctl",
    "mq-tests/release/baselines::metrics::",
    "mq-tests/release/fixtures::hosts::they_are_restored",
    "mq-tests/release/fixtures::level_14::standby::the_primary",
    "mq-tests/release/fixtures::level_14::standby::the_promoted_cluster",
    "mq-tests/release/fixtures::level_14::standby::the_standby_is_promoted",
    "mq-tests/release/fixtures::level_16::behind::",
    "mq-tests/release/fixtures::restoring::",
    "mq-tests/release/fixtures::the_comparison",
    "mq-tests/release/fixtures::the_director",
    "mq-tests/release/format_1::",
    "mq-tests/release/manual::mentions::the_programs_accept",
    "mqctl/mqctl/command_line::every_help_text",
    "mqctl/mqctl/mirror::a_run_may_be_killed",
    "mqctl/mqctl/mirror::another_mq_is_mirrored",
    "mqctl/mqctl/mirror::problems::a_problem_stops",
    "mqctl/mqctl/mirror::problems::the_lag_is_unknown",
    "mqctl/mqctl/operating::",
    "mqctl/mqctl/produce::people_are_shown_ten_failures",
    "mqctl/mqctl/transactions::every_diagnosis_names",
    "mqd/mqd/open_files::more_partitions_than_open",
];

/// A test whose function begins with this is the sample of a long one, and stays in the short suite.
const SAMPLE_PREFIX: &str = "::sample_";

/// Whether the short suite does not even build the tests of this target.
pub(super) fn is_long_program(package: &str, target: &Target) -> bool {
    LONG_PACKAGES.contains(&package) || (!target.is_test() && LONG_UNIT_TESTS.contains(&package))
}

/// Whether the short suite leaves out the test with this full name.
pub(super) fn is_long_test(name: &str) -> bool {
    !name.contains(SAMPLE_PREFIX) && LONG_TESTS.iter().any(|beginning| name.starts_with(beginning))
}

/// Checks that each entry still names a test. After a rename, a long test would otherwise return to the short suite.
pub(super) fn check_names(tests: &[Test]) -> Result<()> {
    let names = Vec::from_iter(tests.iter().map(Test::to_string));
    for beginning in LONG_TESTS {
        let is_used = names.iter().any(|name| name.starts_with(beginning));
        ensure!(is_used, "no test begins with {beginning}; correct the list in {}", file!());
    }
    Ok(())
}
