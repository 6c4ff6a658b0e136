//! Reads the ACLs of a Kafka cluster, and prints them in Kafka's terms.

use mq_client::v1::KafkaAcl;
use mq_kafka_wire::{ErrorCode, describe_acls};

use super::{Kafka, KafkaError, check, only};

/// Matches every code in a filter.
const ANY: i8 = 1;
/// The code of the first name in each list below. The lower codes mean "unknown" and "any".
const FIRST_CODE: i32 = 2;
const RESOURCE_TYPES: [&str; 6] =
    ["TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"];
const PATTERN_TYPES: [&str; 3] = ["MATCH", "LITERAL", "PREFIXED"];
const PERMISSION_TYPES: [&str; 2] = ["DENY", "ALLOW"];
const OPERATIONS: [&str; 14] = [
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
];

impl Kafka {
    /// All ACLs of the cluster.
    pub(crate) async fn acls(&self) -> Result<Vec<KafkaAcl>, KafkaError> {
        let request = describe_acls::Request {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let response = self.retry(async || self.call(&only(self.brokers())?, 3, &request).await).await?;
        let failed = |problem: &str| Err(KafkaError::Failed(problem.to_owned()));
        match response.error_code {
            ErrorCode::SECURITY_DISABLED => return failed("Kafka has no authorizer; run without --acls"),
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
                return failed("the Kafka user needs Describe on the cluster");
            }
            code => check(code, "the ACLs")?,
        }

        let mut acls = Vec::new();
        for resource in response.resources {
            for entry in resource.acls {
                let mut acl = KafkaAcl { resource_type: resource.resource_type.into(), ..Default::default() };
                acl.resource_name.clone_from(&resource.resource_name);
                acl.pattern_type = resource.pattern_type.into();
                acl.principal = entry.principal;
                acl.host = entry.host;
                acl.operation = entry.operation.into();
                acl.permission_type = entry.permission_type.into();
                acls.push(acl);
            }
        }
        Ok(acls)
    }
}

/// An ACL with the names that `kafka-acls` prints: `DENY User:bob READ TOPIC:LITERAL:orders from *`.
pub(crate) fn acl_text(acl: &KafkaAcl) -> String {
    let permission = name_of(&PERMISSION_TYPES, acl.permission_type);
    let operation = name_of(&OPERATIONS, acl.operation);
    let kind = name_of(&RESOURCE_TYPES, acl.resource_type);
    let pattern = name_of(&PATTERN_TYPES, acl.pattern_type);
    let KafkaAcl { principal, resource_name, host, .. } = acl;
    format!("{permission} {principal} {operation} {kind}:{pattern}:{resource_name} from {host}")
}

fn name_of(names: &[&str], code: i32) -> String {
    let found = (FIRST_CODE..).zip(names).find(|(known, _)| *known == code);
    found.map_or_else(|| format!("UNKNOWN({code})"), |(_, name)| (*name).to_owned())
}
