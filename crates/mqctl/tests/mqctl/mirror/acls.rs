//! `mqctl mirror --acls`.

use mq_broker::access::Origin;
use mq_kafka_wire::{
    ErrorCode,
    describe_acls::{AclDescription, DescribeAclsResource},
};
use mq_testkit::Running;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{create_root, values};
use crate::{
    broker::broker_after,
    kafka::{Kafka, State, batch},
    program::{Mqctl, json_of},
};

/// Parses an ACL as the mirror prints it. Without `from HOST`, the ACL is for all hosts.
fn acl(text: &str) -> DescribeAclsResource {
    let code = |name: &str| match name {
        "DENY" | "ALL" | "TOPIC" => 2,
        "ALLOW" | "READ" | "GROUP" | "LITERAL" => 3,
        "WRITE" | "CLUSTER" | "PREFIXED" => 4,
        "DELEGATION_TOKEN" => 6,
        "DESCRIBE" => 8,
        _ => panic!("no code for {name}"),
    };
    let words = Vec::from_iter(text.split(' '));
    let resource = Vec::from_iter(words[3].split(':'));
    let entry = AclDescription {
        permission_type: code(words[0]),
        principal: words[1].to_owned(),
        operation: code(words[2]),
        host: words.get(5).copied().unwrap_or("*").to_owned(),
    };
    DescribeAclsResource {
        resource_type: code(resource[0]),
        pattern_type: code(resource[1]),
        resource_name: resource[2].to_owned(),
        acls: vec![entry],
    }
}

/// Kafka, and a broker with an administrator.
struct Clusters {
    kafka: Kafka,
    mqctl: Mqctl,
    broker: Running,
    directory: TempDir,
}

impl Clusters {
    async fn start() -> Clusters {
        let (mqctl, broker) = broker_after(&[]).await;
        let directory = create_root(&broker).await;
        let kafka = Kafka::start(State { batches: vec![batch(0, "a")], ..State::default() }).await;
        Clusters { kafka, mqctl, broker, directory }
    }

    /// Gives Kafka these ACLs, and returns the report of a run that must exit with this code.
    async fn mirror(&self, acls: &[&str], options: &str, code: i32) -> Value {
        self.kafka.state().acls.resources = acls.iter().copied().map(acl).collect();
        let ran = self.mqctl.run(&self.command(options)).await;
        assert_eq!(ran.status.code(), Some(code), "{ran:?}");
        json_of(&ran)
    }

    fn command(&self, options: &str) -> String {
        let login = format!("--user root --password-file {}/password", self.directory.path().display());
        format!("{login} {} --acls -o json", self.kafka.mirror(options))
    }

    fn rules(&self) -> Vec<String> {
        let access = self.broker.local().access().all().expect("the socket's user is an administrator");
        assert!(access.rules.iter().all(|rule| rule.origin() == Origin::Kafka));
        access.rules.iter().map(ToString::to_string).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_are_copied_on_request_with_the_semantics_of_kafka() {
    let clusters = Clusters::start().await;
    let acls = [
        "ALLOW User:* READ GROUP:LITERAL:*",
        "ALLOW User:ann READ TOPIC:PREFIXED:orders.",
        "DENY User:bob ALL TOPIC:LITERAL:t from 127.0.0.2",
        "ALLOW User:cy DESCRIBE CLUSTER:LITERAL:kafka-cluster",
    ];
    assert_eq!(clusters.mirror(&acls, "--dry-run", 0).await["acls"]["added_count"], 4);
    assert!(clusters.mqctl.json(&clusters.kafka.mirror("")).await["acls"].is_null());
    assert!(clusters.rules().is_empty());

    clusters.mirror(&acls[..3], "", 0).await;
    let report = clusters.mirror(&acls, "", 0).await;
    assert_eq!(
        report["acls"],
        json!({"added_count": 1, "existing_count": 3, "skipped": [], "only_in_mq": []})
    );
    assert!(!report["not_copied"].to_string().contains("ACLs"));
    assert_eq!(
        clusters.rules(),
        [
            "allow * read group:*",
            "allow ann read topic:orders.*",
            "deny bob all topic:t from 127.0.0.2",
            "allow cy describe cluster"
        ]
    );

    let many = Vec::from_iter((0..1_200).map(|number| format!("ALLOW User:di READ TOPIC:LITERAL:t{number}")));
    clusters.mirror(&Vec::from_iter(many.iter().map(String::as_str)), "", 0).await;
    assert_eq!(clusters.rules().len(), 1_204);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acl_that_cannot_be_copied_is_reported_and_widens_nothing() {
    let clusters = Clusters::start().await;
    let unsupported = [
        "DENY Group:interns READ TOPIC:PREFIXED:pay",
        "DENY User:bob DESCRIBE GROUP:LITERAL:* from laptop",
        "DENY User:* WRITE GROUP:LITERAL:*",
        "DENY User:* ALL DELEGATION_TOKEN:LITERAL:*",
        "ALLOW Role:reader WRITE TOPIC:LITERAL:t",
        "ALLOW User:ANONYMOUS WRITE TOPIC:LITERAL:t",
        "ALLOW User:ann WRITE TOPIC:PREFIXED:prod/",
        "ALLOW User:ann WRITE TOPIC:LITERAL:t from 127.0.0.0/8",
    ];
    let restricted = [
        "ALLOW User:ann READ TOPIC:LITERAL:payroll",
        "ALLOW User:ann ALL TOPIC:PREFIXED:p",
        "ALLOW User:ann READ TOPIC:LITERAL:*",
        "ALLOW User:bob READ GROUP:LITERAL:g",
        "ALLOW User:* READ GROUP:LITERAL:g",
    ];
    let unaffected = [
        "ALLOW User:ann WRITE TOPIC:LITERAL:payroll",
        "ALLOW User:bob READ TOPIC:LITERAL:p",
        "ALLOW User:cy ALL GROUP:LITERAL:pay",
        "DENY User:di READ TOPIC:LITERAL:payroll",
    ];
    let report = clusters.mirror(&[&unsupported[..], &restricted, &unaffected].concat(), "", 1).await;
    let skipped = report["acls"]["skipped"].as_array().unwrap().iter();
    let skipped = Vec::from_iter(skipped.map(|one| one["acl"].as_str().unwrap().trim_end_matches(" from *")));
    assert_eq!(skipped, [&unsupported[..], &restricted].concat());
    assert_eq!(clusters.rules().len(), unaffected.len());

    let later =
        clusters.mirror(&["DENY Group:interns ALL TOPIC:LITERAL:payroll", unaffected[0]], "", 1).await;
    assert!(later["acls"]["skipped"][1]["reason"].to_string().contains("mq already has this ACL"));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_copied_although_the_acls_are_not() {
    let Clusters { kafka, mqctl, broker: _broker, .. } = Clusters::start().await;
    for (code, expected) in [
        (ErrorCode::SECURITY_DISABLED, "Kafka has no authorizer"),
        (ErrorCode::CLUSTER_AUTHORIZATION_FAILED, "needs Describe on the cluster"),
        (ErrorCode::NONE, "could not create the ACLs in mq"),
    ] {
        kafka.state().acls.error_code = code;
        let error = mqctl.fails(1, &kafka.mirror("--acls")).await;
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(values(&mqctl, "t").await, "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn later_changes_of_acls_are_reported_by_every_kind_of_run() {
    let clusters = Clusters::start().await;
    let [kept, revoked, added] =
        ["ann", "bob", "cy"].map(|user| format!("ALLOW User:{user} READ TOPIC:LITERAL:t"));
    clusters.mirror(&[&kept, &revoked], "", 0).await;
    clusters.mirror(&[&kept, &revoked], "--verify", 0).await;
    clusters.mirror(&[&kept, &revoked, &added], "--verify", 1).await;
    let only_in_mq = json!([format!("{revoked} from *")]);
    assert_eq!(clusters.mirror(&[&kept], "--verify", 1).await["acls"]["only_in_mq"], only_in_mq);

    clusters.kafka.state().acls.resources = vec![acl(&kept), acl(&added)];
    let mut following = clusters.mqctl.start(&clusters.command("--follow"));
    following.said_until("mq lacks 1 of Kafka's ACLs").await;
    following.said_until(&format!("only mq has the ACL {revoked}")).await;
    following.interrupt();
    assert_eq!(following.finish().await.status.code(), Some(0));
    assert_eq!(clusters.rules().len(), 2, "a comparison changes nothing");

    assert_eq!(clusters.mirror(&[&kept, &added], "", 0).await["acls"]["only_in_mq"], only_in_mq);
    assert_eq!(clusters.rules().len(), 3);
}
