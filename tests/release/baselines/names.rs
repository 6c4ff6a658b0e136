//! Names that scripts and clients match on: the codes of findings, and the versions of Kafka's APIs.

use mq_types::FindingCode;

use super::baseline::Baseline;

#[test]
fn the_codes_of_findings_keep_their_baseline() {
    Baseline::named("findings").check(&FindingCode::ALL.iter().map(|code| code.name().to_owned()).collect());
}

#[test]
fn the_versions_of_kafkas_apis_keep_their_baseline() {
    let versions = mq_kafka::served_apis()
        .flat_map(|api| api.versions.clone().map(|version| format!("{} ({}) v{version}", api.name, api.key)));
    Baseline::named("kafka-apis").check(&versions.collect());
}
