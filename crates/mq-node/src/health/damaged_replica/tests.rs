//! What an operator is told about a damaged replica.

use super::*;
use mq_model::image::{ReplicaInfo, ReportedHealth};
use mq_testkit::unit::replica_on;
use mq_types::DirectoryId;

#[test]
fn damage_is_an_error_only_if_the_replica_cannot_heal_by_itself() {
    let partition = QuorumId(1_024);
    for (quorum, replicas_count, health, severity, ending) in [
        (partition, 3, ReportedHealth::Sound, Severity::Warning, "check the disk"),
        (partition, 3, ReportedHealth::Damaged, Severity::Warning, "check the disk"),
        (partition, 1, ReportedHealth::Sound, Severity::Error, "all corruption"),
        (QuorumId::CONTROLLER, 1, ReportedHealth::Sound, Severity::Warning, "check the disk"),
    ] {
        let info = |broker| ReplicaInfo {
            replica: replica_on(broker),
            accepted_directory: Some(DirectoryId::default()),
            begins_empty: false,
            health,
        };
        let assignment =
            Assignment { replicas: (1..=replicas_count).map(info).collect(), ..Assignment::default() };
        let damaged = DamagedReplica {
            quorum,
            assignment: &assignment,
            broker: BrokerId(1),
            data_dir: Path::new("data"),
            report: CorruptionReport::default(),
        };
        let finding = damaged.finding("t/0");
        assert!(finding.severity == severity && finding.message.ends_with(ending), "{finding:?}");
    }
}
